package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"nekoq/services/testkit/wait"
)

// RabbitMQScript is Debian's start script. Unlike the wrapper on the PATH, it does not change the user.
const RabbitMQScript = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// RabbitMQ is a cluster that listens only on its hosts, and shares nothing with other Erlang nodes.
type RabbitMQ struct {
	Addrs      []string // the AMQP address of each node
	Nodes      []*Process
	Management string // the address of the management API, if it runs

	options     RabbitMQOptions
	erlangAddrs []string
	epmds       map[Host]*Process // Erlang's name servers
	epmdAddr    string
}

// RabbitMQOptions configures a RabbitMQ cluster.
type RabbitMQOptions struct {
	Script, Dir string
	ErlangDir   string // holds erl and epmd; if empty, they come from the PATH
	Nodes       int
	Hosts       Hosts
	TLS         bool     // clients must use TLS; Config names the certificate
	Config      []string // additional lines of rabbitmq.conf
	ErlangFlags string

	env        []string
	management string
	// realTime schedules the nodes before other processes, where that is permitted. A start waits over 100,000 times
	// for another thread, which takes minutes if each has to queue behind compilers and other tests.
	realTime bool
}

// StartRabbitMQ starts a cluster that keeps its files in dir. The nodes get env as additional variables.
func StartRabbitMQ(ctx context.Context, script, dir string, nodes int, env ...string) (*RabbitMQ, error) {
	return RabbitMQOptions{Script: script, Dir: dir, Nodes: nodes, env: env, realTime: true}.Start(ctx)
}

// StartManagedRabbitMQ starts one node with the management plug-in.
func StartManagedRabbitMQ(ctx context.Context, dir string, env ...string) (*RabbitMQ, error) {
	addrs, err := FreePorts(1)
	if err != nil {
		return nil, err
	}
	env = append(env, "RABBITMQ_ENABLED_PLUGINS=rabbitmq_management")
	return RabbitMQOptions{Script: RabbitMQScript, Dir: dir, Nodes: 1, env: env, management: addrs[0], realTime: true}.Start(ctx)
}

// Start starts the cluster, and waits until all nodes accept connections.
func (o RabbitMQOptions) Start(ctx context.Context) (*RabbitMQ, error) {
	if _, err := exec.LookPath(o.Script); err != nil {
		return nil, fmt.Errorf("%w: install rabbitmq-server with .ci/deps", err)
	}
	addrs, err := FreePorts(2*o.Nodes + 1)
	if err != nil {
		return nil, err
	}
	r := &RabbitMQ{
		Nodes: make([]*Process, o.Nodes), Management: o.management,
		options: o, erlangAddrs: addrs[o.Nodes : 2*o.Nodes], epmds: map[Host]*Process{}, epmdAddr: addrs[2*o.Nodes],
	}
	for i := range o.Nodes {
		r.Addrs = append(r.Addrs, o.Hosts.Of(i).Addr(addrs[i]))
	}

	if err := os.WriteFile(filepath.Join(o.Dir, ".erlang.cookie"), []byte(rand.Text()), 0o400); err != nil {
		return nil, err
	}
	if err := r.startNodes(ctx); err != nil {
		r.Kill()
		return nil, err
	}
	return r, nil
}

func (r *RabbitMQ) startNodes(ctx context.Context) error {
	// A node that finds no name server starts one as a daemon, which would outlive the cluster.
	for i := range r.Nodes {
		host := r.options.Hosts.Of(i)
		if r.epmds[host] != nil {
			continue
		}
		epmd, err := host.Start(r.options.Dir, fmt.Sprintf("epmd%d", i+1), nil,
			filepath.Join(r.options.ErlangDir, "epmd"), "-address", host.ip(), "-port", portOf(r.epmdAddr))
		if err != nil {
			return err
		}
		r.epmds[host] = epmd
		if err := epmd.waitForListener(ctx, host.Addr(r.epmdAddr)); err != nil {
			return err
		}
	}

	if err := r.StartNode(ctx, 0); err != nil {
		return err
	}
	var joining errgroup.Group
	for i := 1; i < len(r.Nodes); i++ {
		joining.Go(func() error { return r.StartNode(ctx, i) })
	}
	return joining.Wait()
}

func (r *RabbitMQ) nodeName(i int) string {
	return fmt.Sprintf("rabbit%d@%s", i+1, cmp.Or(r.options.Hosts.Of(i).IP, "localhost"))
}

// config returns the rabbitmq.conf of node i.
func (r *RabbitMQ) config(i int) []byte {
	config := append([]string{"queue_leader_locator = client-local"}, r.options.Config...)
	if r.options.TLS {
		config = append(config, "listeners.tcp = none", "listeners.ssl.1 = "+r.Addrs[i])
	} else {
		config = append(config, "listeners.tcp.1 = "+r.Addrs[i])
	}
	if r.options.Hosts != nil {
		config = append(config, "loopback_users = none")
	}
	if host, port, err := net.SplitHostPort(r.Management); err == nil {
		config = append(config, "management.tcp.ip = "+host, "management.tcp.port = "+port)
	}
	if i > 0 {
		config = append(config, "cluster_formation.peer_discovery_backend = classic_config",
			"cluster_formation.classic_config.nodes.1 = "+r.nodeName(0), "cluster_formation.classic_config.nodes.2 = "+r.nodeName(i))
	}
	return []byte(strings.Join(config, "\n") + "\n")
}

// StartNode starts node i and waits until it accepts connections. Later nodes join the first.
func (r *RabbitMQ) StartNode(ctx context.Context, i int) (err error) {
	o, host, name := r.options, r.options.Hosts.Of(i), fmt.Sprintf("rabbit%d", i+1)
	base := filepath.Join(o.Dir, name)
	if err := os.WriteFile(base+".conf", r.config(i), 0o600); err != nil {
		return err
	}

	command := []string{o.Script}
	if o.realTime && exec.Command("chrt", "--rr", "1", "true").Run() == nil {
		command = []string{"chrt", "--rr", "1", o.Script} // it does not fork
	}
	path := os.Getenv("PATH")
	if o.ErlangDir != "" {
		path = o.ErlangDir + ":" + path
	}
	r.Nodes[i], err = host.Start(o.Dir, name, append([]string{
		"PATH=" + path, "HOME=" + o.Dir, "ERL_EPMD_ADDRESS=" + host.ip(), "ERL_EPMD_PORT=" + portOf(r.epmdAddr), "ERL_CRASH_DUMP_SECONDS=0",
		"RABBITMQ_NODENAME=" + r.nodeName(i), "RABBITMQ_USE_LONGNAME=" + strconv.FormatBool(host.IP != ""), "RABBITMQ_DIST_PORT=" + portOf(r.erlangAddrs[i]),
		"RABBITMQ_CONFIG_FILE=" + base + ".conf", "RABBITMQ_CONF_ENV_FILE=" + base + ".env", "RABBITMQ_ENABLED_PLUGINS_FILE=" + base + ".plugins",
		"RABBITMQ_MNESIA_BASE=" + base, "RABBITMQ_LOG_BASE=" + base, "RABBITMQ_LOGS=-",
		"RABBITMQ_SCHEDULER_BIND_TYPE=u", // by default, all nodes of a machine bind their first scheduler to the same core
		// This makes the script exec the server instead of forking it, so that the server can be measured and killed.
		"RABBITMQ_ALLOW_INPUT=1",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-noinput -kernel inet_dist_use_interface {" + strings.ReplaceAll(host.ip(), ".", ",") + "} " + o.ErlangFlags,
	}, o.env...), command[0], command[1:]...)
	if err != nil {
		return err
	}
	return r.Nodes[i].waitForListener(ctx, r.Addrs[i])
}

// Kill ends all processes of the cluster.
func (r *RabbitMQ) Kill() {
	for _, node := range r.Nodes {
		if node != nil {
			node.Kill()
		}
	}
	for _, epmd := range r.epmds {
		epmd.Kill()
	}
}

func (p *Process) waitForListener(ctx context.Context, addr string) error {
	err := Until(ctx, 3*wait.Timeout, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", p.name, err, p.Logs())
	}
	return nil
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
