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
	"sync"
	"testing"
	"time"

	"nekoq/services/testkit/wait"
)

// Nekoq is a node that runs as a process of the built binary. It keeps its addresses and data directory
// across restarts.
type Nekoq struct {
	ID                               string
	HTTP, Native, Cluster, Dir, Etcd string
	NATS, DNS, Routes                string
	AMQP                             string // in use only with the setting WithAMQP
	GRPC                             string // in use only with the setting WithGRPC
	MQTT, WebSocket                  string // in use only with the setting WithMQTT
	bin                              string
	args, settings                   []string
	starts                           int
	host                             Host
	*Process

	// TLS and Token are what clients need for a node of a secure cluster; see Enter.
	TLS   *tls.Config
	Token string
}

// Options configures a cluster of NekoQ processes.
type Options struct {
	Bin   string   // the built binary
	Dir   string   // holds the logs, and a data directory for each node
	Nodes int      // 1, 3 or 5; 0 selects one LocalSwitch node
	Set   []string // additional key=value settings for every node
	Hosts Hosts    // where the nodes of NewNekoq run
}

// WithAMQP is a setting that makes each node listen on its AMQP address. It is optional, because earlier
// releases reject it.
const WithAMQP = "mq.amqp.listen=ADDRESS"

// WithMQTT is a setting that makes each node listen on its MQTT and WebSocket addresses.
const WithMQTT = "mq.mqtt.listen=ADDRESS"

// WithGRPC is the setting that opens the gRPC listener for CloudEvents, at Nekoq.GRPC.
const WithGRPC = "mq.grpc.listen=ADDRESS"

// StableLeader returns the given settings and Raft timeouts with which a stall of a few seconds starts no
// election. A failover takes that much longer.
func StableLeader(settings ...string) []string {
	return append([]string{"cluster.heartbeat_timeout=4s", "cluster.election_timeout=4s", "cluster.leader_lease_timeout=4s"}, settings...)
}

// NewNekoq prepares the nodes without starting them. Their ports are reserved on loopback.
func NewNekoq(o Options) ([]*Nekoq, error) {
	n := max(o.Nodes, 1)
	addrs, err := FreePorts(portsPerNode * n)
	if err != nil {
		return nil, err
	}

	var nodes []*Nekoq
	var peers []string
	for i := range n {
		id := fmt.Sprintf("n%d", i+1)
		nodes = append(nodes, &Nekoq{
			ID: id, bin: o.Bin, settings: o.Set, Dir: filepath.Join(o.Dir, id), host: o.Hosts.Of(i),
		})
		nodes[i].assignPorts(addrs[portsPerNode*i:])
		nodes[i].UseHost(nodes[i].host.ip())
		peers = append(peers, fmt.Sprintf("%q", id+"="+nodes[i].Cluster))
	}

	for _, node := range nodes {
		node.args = []string{
			"serve", "--data-dir", node.Dir, "--node-id", node.ID,
		}
		node.args = append(node.args, node.listenFlags()...)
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

// JoinNekoq prepares an additional node that joins through the given members.
func JoinNekoq(o Options, id string, members []*Nekoq) (*Nekoq, error) {
	addrs, err := FreePorts(portsPerNode)
	if err != nil {
		return nil, err
	}
	node := &Nekoq{ID: id, bin: o.Bin, settings: o.Set, Dir: filepath.Join(o.Dir, id)}
	node.assignPorts(addrs)

	var join []string
	for _, m := range members {
		join = append(join, fmt.Sprintf("%q", m.Cluster))
	}
	node.args = []string{
		"serve", "--data-dir", node.Dir, "--node-id", id, "--mode", "cluster", "--insecure",
		"--set", "cluster.listen=" + node.Cluster, "--set", "cluster.join=[" + strings.Join(join, ",") + "]",
	}
	node.args = append(node.args, node.listenFlags()...)
	for _, s := range o.Set {
		node.args = append(node.args, "--set", s)
	}
	return node, nil
}

const portsPerNode = 11

func (n *Nekoq) assignPorts(addrs []string) {
	n.HTTP, n.Native, n.Cluster, n.Etcd, n.NATS, n.Routes, n.DNS = addrs[0], addrs[1], addrs[2], addrs[3], addrs[4], addrs[5], addrs[6]
	n.AMQP, n.MQTT, n.WebSocket = addrs[7], addrs[8], addrs[9]
	n.GRPC = addrs[10]
}

// listenFlags returns the flags that set the addresses of all listeners except the cluster port.
func (n *Nekoq) listenFlags() []string {
	return []string{
		"--set", "http.listen=" + n.HTTP, "--set", "native.listen=" + n.Native, "--set", "warehouse.etcd.listen=" + n.Etcd,
		"--set", "mq.nats.listen=" + n.NATS, "--set", "mq.nats.routes.listen=" + n.Routes, "--set", "naming.dns.listen=" + n.DNS,
	}
}

// Enter enrolls the node in a secure cluster before its first start. It runs `nekoq cluster` with
// command, which is "init" or "join" and its arguments, and returns the JSON output. For "promote", it runs `nekoq standby`.
func (n *Nekoq) Enter(ctx context.Context, command ...string) ([]byte, error) {
	group := "cluster"
	if command[0] == "promote" {
		group = "standby"
	}
	nodeFlags := []string{"-o", "json", "--data-dir", n.Dir, "--advertise", n.Host(), "--set", "cluster.listen=" + n.Cluster}
	cmd := exec.CommandContext(ctx, n.bin, slices.Concat([]string{group}, command, nodeFlags, n.listenFlags())...)
	cmd.Env = []string{} // without HOME, init saves no login
	var stderr strings.Builder
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %s %s: %w: %s%s", n.ID, group, command[0], err, out, &stderr)
	}
	n.args = []string{"serve", "--data-dir", n.Dir}
	for _, s := range n.settings {
		n.args = append(n.args, "--set", s)
	}
	return out, nil
}

// Args returns the node's command-line arguments.
func (n *Nekoq) Args() []string {
	args := slices.Clone(n.args)
	if i := slices.Index(args, WithAMQP); i >= 0 {
		args[i] = "mq.amqp.listen=" + n.AMQP
	}
	if i := slices.Index(args, WithGRPC); i >= 0 {
		args[i] = "mq.grpc.listen=" + n.GRPC
	}
	if i := slices.Index(args, WithMQTT); i >= 0 {
		args = slices.Replace(args, i, i+1, "mq.mqtt.listen="+n.MQTT, "--set", "mq.websocket.listen="+n.WebSocket)
	}
	return args
}

// UseBinary makes the next Start run another build.
func (n *Nekoq) UseBinary(bin string) { n.bin = bin }

// Host returns the IP address on which the node listens.
func (n *Nekoq) Host() string {
	host, _, _ := net.SplitHostPort(n.Cluster)
	return host
}

// UseHost moves all ports to another IP address. Call it before Enter.
func (n *Nekoq) UseHost(host string) {
	for _, addr := range []*string{&n.HTTP, &n.Native, &n.Cluster, &n.Etcd, &n.NATS, &n.Routes, &n.DNS, &n.AMQP, &n.MQTT, &n.WebSocket, &n.GRPC} {
		_, port, _ := net.SplitHostPort(*addr)
		*addr = net.JoinHostPort(host, port)
	}
}

// Start starts the node's process.
func (n *Nekoq) Start(extraArgs ...string) error {
	n.starts++
	p, err := n.host.Start(filepath.Dir(n.Dir), fmt.Sprintf("%s.%d", n.ID, n.starts),
		defaultEnv(n.bin), n.bin, append(n.Args(), extraArgs...)...)
	if err == nil {
		n.Process = p
	}
	return err
}

var defaultEnvs sync.Map // results of defaultEnv

// defaultEnv returns the environment that keeps a LocalSwitch off port 5672, and shortens the wait for
// discovery after all nodes have restarted. It omits the settings that a release would reject.
func defaultEnv(bin string) (env []string) {
	if known, ok := defaultEnvs.Load(bin); ok {
		return known.([]string)
	}

	settings, _ := exec.Command(bin, "settings", "print").Output()
	if strings.Contains(string(settings), "[mq.amqp]") {
		env = append(env, "NEKOQ_MQ__AMQP__LISTEN=")
	}
	if strings.Contains(string(settings), "\nready_after =") {
		env = append(env, "NEKOQ_NAMING__READY_AFTER=1s")
	}
	defaultEnvs.Store(bin, env)
	return env
}

// Ready waits up to d until /readyz returns 200. It fails immediately if the process exits.
func (n *Nekoq) Ready(ctx context.Context, d time.Duration) error {
	return n.waitForOK(ctx, d, "/readyz", "ready")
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

// Alive is like Ready, but polls /healthz. It is for a node that is not expected to become ready.
func (n *Nekoq) Alive(ctx context.Context, d time.Duration) error {
	return n.waitForOK(ctx, d, "/healthz", "alive")
}

func (n *Nekoq) waitForOK(ctx context.Context, d time.Duration, path, state string) error {
	var exitErr error
	err := Until(ctx, d, func(ctx context.Context) error {
		select {
		case <-n.Done():
			exitErr = fmt.Errorf("%s ended with code %d:\n%s", n.ID, n.ExitCode(), n.Logs())
			return nil
		default:
		}
		_, err := n.Get(ctx, path)
		return err
	})
	if exitErr != nil {
		return exitErr
	}
	if err != nil {
		return fmt.Errorf("%s is not %s: %w\n%s", n.ID, state, err, n.Logs())
	}
	return nil
}

// URL returns the URL of a path on the node's HTTP listener.
func (n *Nekoq) URL(path string) string {
	if n.TLS != nil {
		return "https://" + n.HTTP + path
	}
	return "http://" + n.HTTP + path
}

// Do sends an HTTP request to the node. It adds the node's token unless the request has an Authorization header.
func (n *Nekoq) Do(req *http.Request) (*http.Response, error) {
	if (n.TLS != nil || n.Token != "") && req.Header.Get("Authorization") == "" {
		req.Header.Set("Authorization", "Bearer "+n.Token)
	}
	if n.TLS == nil {
		return http.DefaultClient.Do(req)
	}
	return (&http.Transport{TLSClientConfig: n.TLS, DisableKeepAlives: true}).RoundTrip(req)
}

// Get returns the response body for a path. Any status but 200 is an error.
func (n *Nekoq) Get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL(path), nil)
	if err != nil {
		return nil, err
	}
	resp, err := n.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status + ": " + strings.TrimSpace(string(b)))
	}
	return b, err
}

// Endpoints returns the addresses of the nodes' client ports.
func Endpoints(nodes []*Nekoq) []string {
	var e []string
	for _, n := range nodes {
		e = append(e, n.Native)
	}
	return e
}
