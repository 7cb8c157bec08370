package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/sleep"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/seal"
)

func (a *app) clusterInvite() *cobra.Command {
	var req api.InviteRequest
	cmd := &cobra.Command{
		Use: "invite [ID]", Short: "Invite a node and print its join command", Args: cobra.MaximumNArgs(1),
		Long: `Invite a node and print its join command. ID defaults to the next free one of n1, n2 and so on. The
join token is single-use and shown only once. It replaces any earlier invitation for the node.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) > 0 {
				req.ID = args[0]
			}

			invitation, err := client.Call(ctx, c, &api.Invite, &req)
			if err == nil && invitation.Replica != req.Replica {
				return errs.New(errs.VersionTooOld, "--replica: the server does not support read replicas; upgrade all nodes first")
			}
			return a.PrintResponse(err, invitation, func(*output.Table) {
				kind := "node"
				if invitation.Replica {
					kind = "read replica"
				}
				fmt.Fprintf(a.Stdout, "Run this on the machine of the new %s %s", kind, invitation.ID)
				if invitation.Token != "" {
					fmt.Fprintf(a.Stdout, " before %s, and then `nekoq serve`", output.UTC(invitation.Expires))
				} else if req.Host == "" {
					fmt.Fprint(a.Stdout, ", replacing HOST with its address")
				}
				fmt.Fprintf(a.Stdout, ":\n\n  %s\n", invitation.Line)
			})
		}),
	}

	cmd.Flags().BoolVar(&req.Replica, "replica", false, "invite a read replica, which serves clients but does not vote")
	cmd.Flags().StringVar(&req.Host, "host", "", "host name or IP address of the new node, if it cannot detect its own")
	syntax.DurationFlag(cmd.Flags(), &req.TTL, "ttl", "lifetime of the join token (default 24h)")
	return cmd
}

// changeSecurityAndWait starts a change and polls the security status until done returns true. Meanwhile
// it prints what the change is waiting for.
func (a *app) changeSecurityAndWait(ctx context.Context, c *client.Client, req *api.SecurityRequest, done func(*api.Security) bool) error {
	s, err := client.Call(ctx, c, &api.ChangeSecurity, req)
	lastStatus := ""
	for ; err == nil; s, err = client.Call(ctx, c, &api.GetSecurity, &operation.Empty{}) {
		if done(s) {
			return a.Print(s, func(t *output.Table) { printSecurity(t, s) })
		}
		if status := "waiting for " + s.WaitsFor; s.WaitsFor != "" && status != lastStatus {
			lastStatus = status
			fmt.Fprintln(a.Stderr, "nekoq: "+status)
		}
		if !sleep.For(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
	return err
}

// isSettled reports whether no node is behind, and the change is complete or waits only for manually
// signed certificates.
func isSettled(s *api.Security) bool {
	isBehind := func(n api.NodeCertificate) bool { return n.Behind }
	return (s.WaitsFor == "" || s.Authorities[len(s.Authorities)-1].ByHand) && !slices.ContainsFunc(s.Nodes, isBehind)
}

func printSecurity(t *output.Table, s *api.Security) {
	t.Row("phase", s.Phase)
	t.OptionalRow("waiting for", s.WaitsFor)
	t.OptionalRow("cluster key", s.Key)

	for _, authority := range s.Authorities {
		note := "until " + authority.Until.UTC().Format(time.DateOnly)
		if authority.Signs {
			note += ", signing"
		}
		if authority.ByHand {
			note += ", offline key"
		}
		if !authority.Leaves.IsZero() {
			note += ", retires on " + authority.Leaves.UTC().Format(time.DateOnly)
		}
		t.Row("ca", authority.Pin, note, authority.Subject)
	}
	for _, n := range s.Nodes {
		t.Row("node", n.ID, fmt.Sprintf("until %s, signed by %.8s", n.Until.UTC().Format(time.DateOnly), n.Authority))
	}

	for _, invitation := range s.Invitations {
		note := "until " + output.UTC(invitation.Expires)
		if invitation.Used {
			note = "joined"
		}
		t.Row("invitation", invitation.ID, note)
	}
}

func (a *app) clusterSecure() *cobra.Command {
	return &cobra.Command{
		Use: "secure", Short: "Enable TLS between the nodes of an insecure cluster, without downtime", Args: cobra.NoArgs,
		Long: `Secure an insecure cluster without downtime: the nodes receive certificates, switch to TLS, and then
reject plaintext from each other. Each step waits for all nodes, so all must be up. Afterwards,
remove "insecure" from the settings. Enable authentication separately with "nekoq auth enable".`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			err := a.changeSecurityAndWait(ctx, c, &api.SecurityRequest{Change: "secure"}, func(s *api.Security) bool { return s.Phase == "secure" })
			if err == nil {
				a.Notef("the client listeners are unchanged; `nekoq cluster attention` lists the remaining steps")
			}
			return err
		}),
	}
}

// caFlags holds the flags that specify a CA issued by the user's organisation.
type caFlags struct {
	certificate, key string
	byHand           bool
}

func (f *caFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.certificate, "ca-cert", "",
		"PEM file with a CA certificate that your organisation issued for this cluster, followed by its chain")
	cmd.Flags().StringVar(&f.key, "ca-key", "",
		"PEM file with the private key of the CA; every node stores it, encrypted with the cluster key")
	cmd.Flags().BoolVar(&f.byHand, "sign-by-hand", false,
		"keep the CA key offline, and sign and renew certificates with \"nekoq cluster sign\"")
}

// load returns the CA for a cluster to use, or nil if no flag is set. With --sign-by-hand, the CA has no private key.
func (f *caFlags) load() (*pki.Authority, error) {
	if *f == (caFlags{}) {
		return nil, nil
	}
	if f.certificate == "" || f.byHand == (f.key != "") {
		return nil, errs.New(errs.InvalidArgument, "--ca-cert requires either --ca-key, which the nodes store, or --sign-by-hand")
	}

	certificates, key, err := f.read()
	if err != nil {
		return nil, err
	}
	if f.byHand {
		return trust.OutsideAuthority(string(certificates), time.Now())
	}
	return trust.ImportAuthority(string(certificates), string(key), time.Now())
}

// loadSigner returns the CA with its private key, for "nekoq cluster sign".
func (f *caFlags) loadSigner() (*pki.Authority, error) {
	if f.certificate == "" || f.key == "" {
		return nil, errs.New(errs.InvalidArgument, "both --ca-cert and --ca-key are required")
	}
	certificates, key, err := f.read()
	if err != nil {
		return nil, err
	}

	authority, err := pki.ReadSigner(certificates, key, time.Now())
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "cannot use the CA: %v; to replace an expired CA, see docs/run/runbooks-security.md#expired-certificate", err)
	}
	return authority, nil
}

func (f *caFlags) read() (certificates, key []byte, err error) {
	if certificates, err = os.ReadFile(f.certificate); err != nil {
		return nil, nil, errs.New(errs.InvalidArgument, "--ca-cert: %v", err)
	}
	if f.key == "" {
		return certificates, nil, nil
	}
	if key, err = os.ReadFile(f.key); err != nil {
		return nil, nil, errs.New(errs.InvalidArgument, "--ca-key: %v", err)
	}
	return certificates, key, nil
}

// addTo adds the CA to req, if the flags specify one.
func (f *caFlags) addTo(req *api.SecurityRequest) error {
	authority, err := f.load()
	if authority == nil {
		return err
	}
	req.Certificate, req.ByHand = string(pki.EncodeCertificates(authority.Chain...)), f.byHand
	if f.byHand {
		return nil
	}

	key, err := authority.Key()
	req.Key = string(key)
	return err
}

func (a *app) clusterCA() *cobra.Command {
	cmd := &cobra.Command{Use: "ca", Short: "Manage the certificate authority (CA) of the cluster", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	pem := false
	show := &cobra.Command{
		Use: "show", Short: "Show the CAs, node certificates and any rotation in progress", Args: cobra.NoArgs,
		Example: "  nekoq cluster ca show --pem > nekoq-ca.pem      # for clients",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
			if err != nil || !pem {
				return a.PrintResponse(err, s, func(t *output.Table) { printSecurity(t, s) })
			}
			if len(s.Authorities) == 0 {
				return errs.New(errs.FailedPrecond, "this cluster has no certificates; secure it with `nekoq cluster secure`")
			}
			for _, authority := range s.Authorities {
				fmt.Fprint(a.Stdout, authority.Certificate)
			}
			return nil
		}),
	}
	show.Flags().BoolVar(&pem, "pem", false, "print the CA certificates in PEM format, for clients")

	var ca caFlags
	req := api.SecurityRequest{Change: "authority"}
	rotate := &cobra.Command{
		Use: "rotate", Short: "Rotate the CA without downtime", Args: cobra.NoArgs,
		Long: `Rotate the CA without downtime: all nodes first trust both CAs, then the new one starts signing.
Before the old CA is retired, clients need the new CA certificate ("nekoq cluster ca show --pem"),
and client certificates must be reissued.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := ca.addTo(&req); err != nil {
				return err
			}

			err := a.changeSecurityAndWait(ctx, c, &req, func(s *api.Security) bool {
				last := len(s.Authorities) - 1
				return last >= 0 && s.Authorities[last].Signs && isSettled(s)
			})
			if err == nil && req.ByHand {
				a.Notef("if clients trust only another organisation's root CA, give them the new root first. Then install the certificates of each node:\n\n%s", signSteps)
			}
			return err
		}),
	}
	syntax.DurationFlag(rotate.Flags(), &req.KeepOld, "after",
		"how long the old CA stays trusted after the nodes have switched (default 720h)")
	ca.register(rotate)
	rotate.Flags().BoolVar(&req.SelfSigned, "self-signed", false,
		"generate a self-signed CA, even though your organisation issued the current one")
	cmd.AddCommand(show, rotate)
	return cmd
}

func (a *app) clusterKey() *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Manage the cluster key, which encrypts secrets", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	var node serve.DirFlags
	export := &cobra.Command{
		Use: "export", Short: "Print the cluster keys of the local node", Args: cobra.NoArgs,
		Long: `Print the cluster keys of the local node. The secrets in a backup cannot be decrypted without them.
Export them when you take the first backup, and store them separately.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.Offline = true
			dir, err := a.keyDir(cmd, &node)
			if err != nil {
				return err
			}
			if err := a.EnterDataDir(dir); err != nil {
				return err
			}

			path := filepath.Join(dir, trust.Folder, seal.FileName)
			text, err := os.ReadFile(path)
			if err != nil {
				return errs.DataFile(path, err, "specify the data directory of a node with --data-dir")
			}
			keys := strings.Fields(string(text))
			return a.Print(map[string][]string{"keys": keys}, func(*output.Table) { fmt.Fprint(a.Stdout, string(text)) })
		},
	}
	node.Add(export, "data directory of the node")
	export.Flag("data-dir").Usage = "data directory of the node (default: that of the context, of nekoq serve, or of the systemd service)"

	rotate := &cobra.Command{
		Use: "rotate", Short: "Rotate the cluster key; old keys still decrypt existing data", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error { return a.rotateKey(ctx, c) }),
	}
	cmd.AddCommand(export, rotate)
	return cmd
}

// keyDir returns the data directory to export keys from. It follows the context in use, because exporting
// another cluster's key would go unnoticed until a restore fails.
func (a *app) keyDir(cmd *cobra.Command, node *serve.DirFlags) (string, error) {
	if node.IsGiven(cmd) {
		return node.Find(a.State, cmd)
	}

	conn, err := a.Connection()
	switch {
	case err != nil:
		return "", err
	case conn.Name == "":
		return node.Find(a.State, cmd)
	case conn.DataDir != "":
		return conn.DataDir, nil
	case cmd.Flag("context").Changed:
		return "", errs.New(errs.InvalidArgument,
			"context %q has no data directory on this machine; run this command on a node, with --data-dir", conn.Name)
	}

	dir, err := node.Find(a.State, cmd)
	if err != nil {
		return "", err
	}
	a.Notef("these are the keys in %s, which may belong to another cluster than context %q; choose a node with --data-dir", dir, conn.Name)
	return dir, nil
}

func (a *app) rotateKey(ctx context.Context, c *client.Client) error {
	before, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
	if err != nil {
		return err
	}
	err = a.changeSecurityAndWait(ctx, c, &api.SecurityRequest{Change: "key"}, func(s *api.Security) bool {
		return s.Key != before.Key && isSettled(s)
	})
	if err == nil {
		a.Notef("new backups need the new key: run `nekoq cluster key export` again, and update the key file of each standby")
	}
	return err
}

// replaceSecrets rotates the keys that a stolen data directory exposes. The cluster key comes first,
// because it encrypts the others. The token signing key is next, which ends all sessions. The CA comes
// last, because this client cannot reconnect afterwards.
func (a *app) replaceSecrets(ctx context.Context, c *client.Client) error {
	if err := a.rotateKey(ctx, c); err != nil {
		a.Notef("the stolen data directory can still sign. Run `nekoq cluster key rotate`, `nekoq auth rotate --now` and `nekoq cluster ca rotate --after 1s`")
		return err
	}

	_, signingKeyErr := client.Call(ctx, c, &access.RotateSigningKey, &access.RotateRequest{Now: true})
	if signingKeyErr != nil {
		a.Notef("the stolen data directory can still sign sessions. As root, run `nekoq auth rotate --now`")
	}
	a.Notef("the data directory also contains service account keys and all secrets; replace those manually")
	return cmp.Or(a.replaceCA(ctx, c), signingKeyErr)
}

// replaceCA rotates to a new self-signed CA, and retires the old ones as soon as the nodes have switched.
// If all CA keys are offline, it only warns.
func (a *app) replaceCA(ctx context.Context, c *client.Client) error {
	s, err := client.Call(ctx, c, &api.GetSecurity, &operation.Empty{})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Authorities, func(authority api.Authority) bool { return !authority.ByHand }) {
		a.Notef("the CA is unchanged, because no node has its key. Clients and new nodes accept the removed node's certificates until they expire; " +
			"switch to another CA with `nekoq cluster ca rotate`, and have this one revoked")
		return nil
	}

	immediately := operation.Duration(time.Nanosecond)
	return a.changeSecurityAndWait(ctx, c,
		&api.SecurityRequest{Change: "authority", KeepOld: immediately, SelfSigned: true}, func(s *api.Security) bool {
			return len(s.Authorities) == 1 && s.Authorities[0].Signs && s.WaitsFor == ""
		})
}
