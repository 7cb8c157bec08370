package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/cmd/nekoq/internal/kube"
	"nekoq/internal/backup/recovery"
	"nekoq/internal/sleep"
	"nekoq/internal/storedtoken"
	accessapi "nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// The pods of the Helm chart share one Secret. The chart writes only its annotations and the pods only
// its data, so rendering the chart again changes no credential.
const (
	votersAnnotation    = "nekoq/voters"    // the voters' client addresses, separated by commas
	bootstrapAnnotation = "nekoq/bootstrap" // "true" permits a new cluster

	caKey           = "ca.pem" // once it is set, no pod creates a cluster
	rootTokenKey    = "root-token"
	metricsTokenKey = "metrics-token"
	emptyKeyPrefix  = "empty." // followed by the name of a pod that has no data
)

// pendingTokenFile holds root's token in the data directory until the Secret has it.
const pendingTokenFile = "pending-root-token"

// stateFile exists before the directory is a node's only if data was restored into it.
const stateFile = "state.db"

// pod is a node that the Helm chart runs.
type pod struct {
	*app
	name, secret string
	replica      bool
}

func (a *app) clusterPod() *cobra.Command {
	p := &pod{app: a}
	setup := &cobra.Command{
		Use: "setup POD SECRET", Short: "Create or join the cluster if the volume is empty", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			p.name = args[0]
			p.secret = args[1]
			return p.retry(cmd.Context(), p.setUp)
		},
	}
	setup.Flags().BoolVar(&p.replica, "replica", false, "join as a read replica")
	publish := &cobra.Command{
		Use: "publish POD SECRET", Short: "Keep the CA and a token for metrics in the Secret", Args: cobra.ExactArgs(2),
		Run: func(cmd *cobra.Command, args []string) {
			p.name = args[0]
			p.secret = args[1]
			for p.retry(cmd.Context(), p.publish) == nil && sleep.For(cmd.Context(), 10*time.Second) {
			}
		},
	}

	cmd := &cobra.Command{Use: "pod", Short: "Run a container of the Helm chart", Hidden: true, Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	cmd.AddCommand(setup, publish, p.stopCommand())
	return cmd
}

// retry repeats a step until it succeeds or ctx ends, and logs each new reason for waiting.
func (p *pod) retry(ctx context.Context, step func(context.Context) error) error {
	var reported string
	var reportedAt time.Time
	for {
		attempt, cancel := context.WithTimeout(ctx, 2*joinTimeout)
		err := step(attempt)
		cancel()
		if err == nil || !sleep.For(ctx, time.Second) {
			return err
		}

		// The cause lists the endpoints in another order at each attempt.
		isNewReason := withoutCause(err.Error()) != withoutCause(reported)
		isNewCause := err.Error() != reported && time.Since(reportedAt) >= time.Minute
		if isNewReason || isNewCause {
			reported = err.Error()
			reportedAt = time.Now()
			p.Notef("waiting: %s", reported)
		}
	}
}

// setUp makes the volume a node's data directory. It may be killed and repeated at any point.
func (p *pod) setUp(ctx context.Context) error {
	isNode := (&trust.Founder{DataDir: p.DataDir()}).Check() != nil
	if isNode && !exists(p.path(pendingTokenFile)) {
		return nil // a restart does not depend on the Kubernetes API
	}

	s, err := p.getSecret(ctx)
	if err != nil {
		return err
	}
	if isNode {
		return p.commitBootstrap(ctx, s)
	}
	if err := p.checkNoStandby(); err != nil {
		return err
	}
	if len(s.Data[caKey]) == 0 {
		return p.bootstrap(ctx, s)
	}

	if exists(p.path(stateFile)) {
		return fmt.Errorf("this pod's volume has restored data, but the Secret %s records a cluster. "+
			"To use the data, %s. To join that cluster, delete this pod's volume", p.secret, p.resetSteps())
	}
	return p.withRoot(s, s.Data[caKey], func(c *client.Client) error { return p.enrol(ctx, c) })
}

// checkNoStandby keeps a standby from becoming a node without a promotion, which would not stop the old site.
func (p *pod) checkNoStandby() error {
	_, err := recovery.ReadStandby(p.DataDir())
	if errs.Has(err, errs.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.New("this pod's volume belongs to a standby; promote it as in " + standbySteps)
}

// bootstrap creates the cluster on the first pod, once every voter has reported an empty volume. A silent
// pod may hold a cluster whose Secret was lost, so there is no timeout.
func (p *pod) bootstrap(ctx context.Context, s *kube.Secret) error {
	if first := podOf(voters(s)[0]); p.name != first && exists(p.path(stateFile)) {
		return p.rejectMisplacedData(ctx, s, first)
	}
	if err := s.Update(ctx, map[string][]byte{emptyKeyPrefix + p.name: []byte("true")}); err != nil {
		return err
	}
	if s.Metadata.Annotations[bootstrapAnnotation] != "true" {
		return errors.New("there is no cluster, and the chart's value bootstrap is false; restore a backup as in " + restoreSteps)
	}
	var pods []string
	for _, address := range voters(s) {
		name := podOf(address)
		if s.Data[emptyKeyPrefix+name] == nil {
			return fmt.Errorf("pod %s has not reported an empty volume", name)
		}
		pods = append(pods, name)
	}
	if p.name != pods[0] {
		return fmt.Errorf("pod %s has not created the cluster", pods[0])
	}

	f := Founding{id: p.name, nodes: len(pods)}
	if err := f.Prepare(p.State); err != nil {
		return err
	}
	token, id, hash := credentials.NewToken()
	f.founder.RootToken = id
	f.founder.RootHash = hash
	f.founder.Others = pods[1:]
	f.founder.Now = time.Now()

	if err := saveSettings(f.settings, "The first node of a cluster, created by the Helm chart."); err != nil {
		return err
	}
	if err := datafile.Replace(p.path(pendingTokenFile), []byte(token)); err != nil {
		return err
	}
	if _, _, err := f.founder.Found(); err != nil {
		return err
	}
	return p.commitBootstrap(ctx, s)
}

// rejectMisplacedData withdraws this pod's report of an empty volume, so that the first pod creates no empty
// cluster beside a backup that was restored here.
func (p *pod) rejectMisplacedData(ctx context.Context, s *kube.Secret, first string) error {
	if err := s.Update(ctx, map[string][]byte{emptyKeyPrefix + p.name: nil}); err != nil {
		return err
	}
	return fmt.Errorf("this pod's volume has restored data, but only pod %s can create the cluster; delete this volume, and restore there", first)
}

// commitBootstrap records the new cluster in the Secret. Its first node starts only after that.
func (p *pod) commitBootstrap(ctx context.Context, s *kube.Secret) error {
	token, err := os.ReadFile(p.path(pendingTokenFile))
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(p.path(trust.Folder, trust.AuthorityFile))
	if err != nil {
		return err
	}
	if len(s.Data[caKey]) > 0 && !bytes.Equal(s.Data[rootTokenKey], token) {
		return fmt.Errorf("the Secret %s belongs to another cluster; delete this pod's volume to join it", p.secret)
	}

	if err := recordCluster(ctx, s, map[string][]byte{caKey: ca, rootTokenKey: token, metricsTokenKey: nil}); err != nil {
		return err
	}
	return os.Remove(p.path(pendingTokenFile))
}

// enrol joins the cluster, in place of any node that this pod was before.
func (p *pod) enrol(ctx context.Context, c *client.Client) error {
	status, err := c.ClusterStatus(ctx)
	if err != nil {
		return p.explainNoStatus(err)
	}
	if status.Quorum.State == api.QuorumLost {
		return explainLostQuorum(status.Quorum)
	}

	if old := p.nodeIn(status); old.Alive {
		return fmt.Errorf("node %s is still alive at this pod's address", old.ID)
	} else if old.ID != "" {
		if _, err := c.RemoveMember(ctx, old.ID, false /* force */); err != nil {
			return p.explainRejection(err)
		}
	}

	invitation, err := client.Call(ctx, c, &api.Invite, &api.InviteRequest{ID: p.name, Replica: p.replica})
	if err != nil {
		return p.explainRejection(err)
	}
	return p.joinWithNewKey(ctx, invitation.Token)
}

// joinWithNewKey joins after it has discarded what an interrupted attempt has left, since the cluster rejects the key
// of a removed node.
func (p *pod) joinWithNewKey(ctx context.Context, joinToken string) error {
	token, err := pki.ParseJoinToken(joinToken)
	if err != nil {
		return err
	}

	if err := os.RemoveAll(p.path(trust.Folder, "node.key")); err != nil {
		return err
	}
	if err := os.RemoveAll(p.path(pendingTokenFile)); err != nil {
		return err
	}

	_, err = p.join(ctx, &newNodeFlags{}, token)
	return err
}

// publish brings the Secret up to date, and tells the server about its tokens.
func (p *pod) publish(ctx context.Context) error {
	ca, err := os.ReadFile(p.path(trust.Folder, trust.AuthorityFile))
	if err != nil {
		return err
	}
	s, err := p.getSecret(ctx)
	if errs.Has(err, errs.NotFound) {
		return errors.Join(err, p.reportTokens(&kube.Secret{}))
	}
	if err != nil {
		return err
	}

	// Neither step may hold up the other.
	return errors.Join(p.reportTokens(s), p.updateSecret(ctx, s, ca))
}

func (p *pod) reportTokens(s *kube.Secret) error {
	if !exists(filepath.Dir(storedtoken.Path)) {
		return nil // the chart of an earlier release has no such volume
	}
	return storedtoken.Write(storedtoken.Path, p.describeTokens(s))
}

// describeTokens returns what the server needs to report a token of the Secret that has stopped working.
func (p *pod) describeTokens(s *kube.Secret) []storedtoken.Token {
	describe := func(key, remedy string) storedtoken.Token {
		t := storedtoken.Token{Place: "key " + key + " of the Secret " + p.secret, Remedy: remedy}
		if id, secret, ok := credentials.SplitToken(strings.TrimSpace(string(s.Data[key]))); ok {
			t.ID = id
			t.Hash = credentials.HashSecret(secret)
		}
		return t
	}

	root := describe(rootTokenKey, "Without it, no pod can join or replace a lost volume. Store an API token of root without an expiry, as in "+credentialSteps)
	root.NeedsRoot = true
	if len(s.Data[metricsTokenKey]) == 0 {
		return []storedtoken.Token{root} // the leader creates the other
	}
	return []storedtoken.Token{root, describe(metricsTokenKey, "Delete that key, and the leader stores a new token")}
}

// updateSecret stores the CA and a token for metrics. Only the leader replaces the CA, because another node's may be stale.
func (p *pod) updateSecret(ctx context.Context, s *kube.Secret, ca []byte) error {
	isCurrent := bytes.Equal(s.Data[caKey], ca) && len(s.Data[metricsTokenKey]) > 0
	if isCurrent {
		return nil
	}

	data := map[string][]byte{caKey: ca}
	if len(s.Data[caKey]) == 0 {
		return recordCluster(ctx, s, data)
	}

	return p.withRoot(s, ca, func(c *client.Client) error {
		status, err := c.ClusterStatus(ctx)
		if err != nil || !p.nodeIn(status).Leader {
			return p.explainRejection(err)
		}
		// Updating first also keeps a pod that may not do so from creating a token at every attempt.
		if err := s.Update(ctx, data); err != nil || len(s.Data[metricsTokenKey]) > 0 {
			return err
		}
		req := accessapi.CreateTokenRequest{Name: "metrics", Rules: []string{"allow read system/metrics"}}
		token, err := client.Call(ctx, c, &accessapi.CreateToken, &req)
		if err != nil {
			return err
		}
		return s.Update(ctx, map[string][]byte{metricsTokenKey: []byte(token.Text)})
	})
}

func (p *pod) getSecret(ctx context.Context) (*kube.Secret, error) {
	return kube.GetSecret(ctx, net.JoinHostPort(p.Getenv("KUBERNETES_SERVICE_HOST", ""), p.Getenv("KUBERNETES_SERVICE_PORT", "")), p.secret)
}

func (p *pod) withRoot(s *kube.Secret, ca []byte, fn func(*client.Client) error) error {
	token := strings.TrimSpace(string(s.Data[rootTokenKey]))
	if token == "" {
		return fmt.Errorf("the Secret %s lacks the key %s; set it to an API token of root, as in %s", p.secret, rootTokenKey, credentialSteps)
	}
	c, err := p.Connect(client.Config{Endpoints: voters(s), TLS: kube.Trusting(ca), Token: token, Timeout: joinTimeout, FailFast: true})
	if err != nil {
		return err
	}
	defer c.Close()
	return fn(c)
}

// nodeIn returns the node at this pod's address, or the zero value. One that joined by hand may have any ID.
func (p *pod) nodeIn(status api.Cluster) api.Node {
	for _, n := range status.Nodes {
		if podOf(n.Address) == p.name {
			return n
		}
	}
	return api.Node{}
}

func (p *pod) path(names ...string) string {
	return filepath.Join(p.DataDir(), filepath.Join(names...))
}

// recordCluster writes data to the Secret, and drops the reports of empty volumes, which would become stale.
func recordCluster(ctx context.Context, s *kube.Secret, data map[string][]byte) error {
	for key := range s.Data {
		if strings.HasPrefix(key, emptyKeyPrefix) {
			data[key] = nil
		}
	}
	return s.Update(ctx, data)
}

func voters(s *kube.Secret) []string {
	return strings.Split(s.Metadata.Annotations[votersAnnotation], ",")
}

func podOf(address string) string { return strings.Split(address, ".")[0] }
