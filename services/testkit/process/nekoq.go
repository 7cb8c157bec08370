package process

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nekoq/services/testkit/wait"
)

// Nekoq is one node run from the built binary. Its addresses and folder stay the
// same over restarts.
type Nekoq struct {
	ID                               string
	HTTP, Native, Cluster, Dir, Etcd string
	NATS, DNS, Routes                string
	bin                              string
	args, set                        []string
	starts                           int
	*Process

	// TLS and Token are what clients need for a node of a secure cluster; see Enter.
	TLS   *tls.Config
	Token string
}

// Options of a NekoQ cluster of processes.
type Options struct {
	Bin   string   // the built binary
	Dir   string   // holds a folder a node and the logs
	Nodes int      // 1, 3 or 5; with 0 one LocalSwitch
	Set   []string // more --set key=value for every node
}

// StableLeader returns the given settings and Raft timeouts with which a stall of a few seconds starts no
// election. A failover takes that much longer.
func StableLeader(settings ...string) []string {
	return append([]string{"cluster.heartbeat_timeout=4s", "cluster.election_timeout=4s", "cluster.leader_lease_timeout=4s"}, settings...)
}

// NewNekoq prepares the nodes without starting them. Their ports are reserved on loopback.
func NewNekoq(o Options) ([]*Nekoq, error) {
	n := max(o.Nodes, 1)
	addrs, err := FreePorts(portsOfNode * n)
	if err != nil {
		return nil, err
	}

	var nodes []*Nekoq
	var peers []string
	for i := range n {
		id := fmt.Sprintf("n%d", i+1)
		nodes = append(nodes, &Nekoq{
			ID: id, bin: o.Bin, set: o.Set, Dir: filepath.Join(o.Dir, id),
		})
		nodes[i].takePorts(addrs[portsOfNode*i:])
		peers = append(peers, fmt.Sprintf("%q", id+"="+nodes[i].Cluster))
	}

	for _, node := range nodes {
		node.args = []string{
			"serve", "--data-dir", node.Dir, "--node-id", node.ID,
		}
		node.args = append(node.args, node.listens()...)
		if o.Nodes > 0 {
			node.args = append(
				node.args, "--mode", "cluster", "--insecure",
				"--set", "cluster.listen="+node.Cluster,
				"--set", "cluster.peers=["+strings.Join(peers, ",")+"]",
			)
		}
		for _, s := range o.Set {
			node.args = append(node.args, "--set", s)
		}
	}
	return nodes, nil
}

// JoinNekoq prepares one more node that joins through the members given.
func JoinNekoq(o Options, id string, members []*Nekoq) (*Nekoq, error) {
	addrs, err := FreePorts(portsOfNode)
	if err != nil {
		return nil, err
	}
	node := &Nekoq{ID: id, bin: o.Bin, set: o.Set, Dir: filepath.Join(o.Dir, id)}
	node.takePorts(addrs)

	var join []string
	for _, m := range members {
		join = append(join, fmt.Sprintf("%q", m.Cluster))
	}
	node.args = []string{
		"serve", "--data-dir", node.Dir, "--node-id", id, "--mode", "cluster", "--insecure",
		"--set", "cluster.listen=" + node.Cluster, "--set", "cluster.join=[" + strings.Join(join, ",") + "]",
	}
	node.args = append(node.args, node.listens()...)
	for _, s := range o.Set {
		node.args = append(node.args, "--set", s)
	}
	return node, nil
}

// portsOfNode is how many ports a node of a cluster has.
const portsOfNode = 7

func (n *Nekoq) takePorts(addrs []string) {
	n.HTTP, n.Native, n.Cluster, n.Etcd, n.NATS, n.Routes, n.DNS = addrs[0], addrs[1], addrs[2], addrs[3], addrs[4], addrs[5], addrs[6]
}

// listens are the settings of the doors, but for that of the cluster.
func (n *Nekoq) listens() []string {
	return []string{
		"--set", "http.listen=" + n.HTTP, "--set", "native.listen=" + n.Native, "--set", "warehouse.etcd.listen=" + n.Etcd,
		"--set", "mq.nats.listen=" + n.NATS, "--set", "mq.nats.routes.listen=" + n.Routes, "--set", "naming.dns.listen=" + n.DNS,
	}
}

// Enter makes the node one of a secure cluster before its first start. command is "init" or "join" of
// `nekoq cluster` with its arguments, and the answer is its JSON.
func (n *Nekoq) Enter(ctx context.Context, command ...string) ([]byte, error) {
	own := []string{"-o", "json", "--data-dir", n.Dir, "--advertise", n.Host(), "--set", "cluster.listen=" + n.Cluster}
	cmd := exec.CommandContext(ctx, n.bin, slices.Concat([]string{"cluster"}, command, own, n.listens())...)
	cmd.Env = []string{} // without a home, init keeps no log-in
	var said strings.Builder
	cmd.Stderr = &said

	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: cluster %s: %w: %s%s", n.ID, command[0], err, out, &said)
	}
	n.args = []string{"serve", "--data-dir", n.Dir}
	for _, s := range n.set {
		n.args = append(n.args, "--set", s)
	}
	return out, nil
}

// Args is the command line of the node.
func (n *Nekoq) Args() []string { return append([]string{}, n.args...) }

// UseBinary makes the next Start run another build.
func (n *Nekoq) UseBinary(bin string) { n.bin = bin }

// Host is the address of the node's ports.
func (n *Nekoq) Host() string {
	host, _, _ := net.SplitHostPort(n.Cluster)
	return host
}

// UseHost moves all ports to another address, before Enter.
func (n *Nekoq) UseHost(host string) {
	for _, addr := range []*string{&n.HTTP, &n.Native, &n.Cluster, &n.Etcd, &n.NATS, &n.Routes, &n.DNS} {
		_, port, _ := net.SplitHostPort(*addr)
		*addr = net.JoinHostPort(host, port)
	}
}

// Start runs the node, with further arguments if any.
func (n *Nekoq) Start(more ...string) error {
	n.starts++
	p, err := Start(filepath.Dir(n.Dir), fmt.Sprintf("%s.%d", n.ID, n.starts), nil, n.bin, append(append([]string{}, n.args...), more...)...)
	if err == nil {
		n.Process = p
	}
	return err
}

// Ready waits until /readyz answers 200, and fails at once if the process ends.
func (n *Nekoq) Ready(ctx context.Context, d time.Duration) error {
	return n.answers(ctx, d, "/readyz", "ready")
}

// WaitReady is Ready for tests.
func (n *Nekoq) WaitReady(t testing.TB) {
	t.Helper()
	wait.NoError(t, n.ID+" is ready", func() error {
		select {
		case <-n.Done():
			t.Fatalf("%s ended with code %d:\n%s", n.ID, n.ExitCode(), n.Logs())
		default:
		}
		_, err := n.Get(t.Context(), "/readyz")
		return err
	})
}

// Alive is Ready for a node that may have no reason to be: it waits for /healthz.
func (n *Nekoq) Alive(ctx context.Context, d time.Duration) error {
	return n.answers(ctx, d, "/healthz", "alive")
}

func (n *Nekoq) answers(ctx context.Context, d time.Duration, path, state string) error {
	var ended error
	err := Until(ctx, d, func(ctx context.Context) error {
		select {
		case <-n.Done():
			ended = fmt.Errorf("%s ended with code %d:\n%s", n.ID, n.ExitCode(), n.Logs())
			return nil
		default:
		}
		_, err := n.Get(ctx, path)
		return err
	})
	if ended != nil {
		return ended
	}
	if err != nil {
		return fmt.Errorf("%s is not %s: %w\n%s", n.ID, state, err, n.Logs())
	}
	return nil
}

// URL is that of a path at the node's HTTP door.
func (n *Nekoq) URL(path string) string {
	if n.TLS != nil {
		return "https://" + n.HTTP + path
	}
	return "http://" + n.HTTP + path
}

// Do sends a request to the node's HTTP door, with its token if it has one.
func (n *Nekoq) Do(req *http.Request) (*http.Response, error) {
	if (n.TLS != nil || n.Token != "") && req.Header.Get("Authorization") == "" {
		req.Header.Set("Authorization", "Bearer "+n.Token)
	}
	if n.TLS == nil {
		return http.DefaultClient.Do(req)
	}
	return (&http.Transport{TLSClientConfig: n.TLS, DisableKeepAlives: true}).RoundTrip(req)
}

// Get asks the node's HTTP door and wants 200.
func (n *Nekoq) Get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL(path), nil)
	if err != nil {
		return nil, err
	}
	res, err := n.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = errors.New(res.Status + ": " + strings.TrimSpace(string(b)))
	}
	return b, err
}

// Endpoints are the native doors.
func Endpoints(nodes []*Nekoq) []string {
	var e []string
	for _, n := range nodes {
		e = append(e, n.Native)
	}
	return e
}
