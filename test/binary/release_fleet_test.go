package binary_test

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// fleet is the programs around a cluster: an agent, a runtime and a parent cluster. They start at the release.
type fleet struct {
	c *cluster
	s *scripts

	parent   *process.Nekoq
	commands [][]string // the arguments of the agent and the runtime
	running  []*process.Process
}

const agentRules = `address = "127.0.0.1"
machine_id_file = %q

[apps]
allow = ["default/*"]
users = [%q]

[commands.count]
run = ["/usr/bin/seq"]
args = ["[0-9]+"]
`

// startFleet starts the programs of the release. Cluster version 1 has none, so its fleet does nothing.
func startFleet(c *cluster, s *scripts) *fleet {
	f := &fleet{c: c, s: s}
	if f.isEmpty() {
		return f
	}

	f.enrolAgent()
	f.authoriseRuntime()
	f.start(s.cli, "released")
	f.attachToParent()
	return f
}

func (f *fleet) isEmpty() bool { return f.s.version == 1 }

// nekoq runs the released command line against a node.
func (f *fleet) nekoq(n *process.Nekoq, args ...string) string {
	f.c.T.Helper()
	out, err := runCLI(f.c.T, f.s.cli, n, args...)
	require.NoError(f.c.T, err, out)
	return out
}

// token returns the token that a POST request creates.
func (f *fleet) token(n *process.Nekoq, path, body string) string {
	_, created := harness.Call(f.c.T, n, "POST", path, body)
	return jsonField(f.c.T, created, "token")
}

func (f *fleet) enrolAgent() {
	t, n := f.c.T, f.c.Nodes[0]
	me, err := user.Current()
	require.NoError(t, err)
	dir, machineID := filepath.Join(f.c.Dir, "web1"), filepath.Join(f.c.Dir, "machine-id")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(machineID, []byte(dir), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "agent.toml"), fmt.Appendf(nil, agentRules, machineID, me.Username), 0o600))

	f.nekoq(n, "agent", "join", f.token(n, "/v1/hosts/invites", `{"labels":{"role":"web"}}`), "--dir", dir, "--name", "web1")
	f.commands = append(f.commands, []string{"agent", "--dir", dir})
}

func (f *fleet) authoriseRuntime() {
	n := f.c.Nodes[0]
	f.c.write(n, "PUT", "/v1/auth/users/runtimes", `{"roles":["system:runtime"]}`)
	args := []string{
		"connect", "--name", "runtime1", "--label", "fleet=yes", "--dir", f.s.files,
		"--endpoints", strings.Join(process.Endpoints(f.c.Nodes), ","),
		"--token", f.token(n, "/v1/auth/tokens", `{"name":"runtime","user":"runtimes"}`),
	}
	if f.c.Secure {
		args = append(args, "--ca", filepath.Join(n.Dir, trust.Folder, trust.AuthorityFile))
	}
	f.commands = append(f.commands, args)
}

func (f *fleet) attachToParent() {
	f.parent = prepareCluster(f.c.T, 0).Nodes[0]
	startAll(f.c.T, f.s.cli, f.parent)

	n := f.c.Nodes[0]
	f.c.write(n, "PUT", "/v1/auth/roles/parent", `{"rules":["allow write command/count","allow write host/*"]}`)
	f.c.write(n, "PUT", "/v1/auth/users/parent", `{"roles":["parent"]}`)
	f.nekoq(n, "cluster", "attach", f.token(f.parent, "/v1/hosts/invites", `{}`), "--name", "child")
}

// start runs the agent and the runtime of a binary, and waits for the agent. label names their logs.
func (f *fleet) start(binary, label string) {
	f.running = nil
	for _, args := range f.commands {
		p, err := process.Start(f.c.Dir, args[0]+"."+label, nil, binary, args...)
		require.NoError(f.c.T, err)
		f.c.T.Cleanup(p.Kill)
		f.running = append(f.running, p)
	}
	wait.For(f.c.T, "the agent connects", func() bool { return strings.Contains(f.running[0].Logs(), "connected to the cluster") })
}

// upgrade restarts the agent and the runtime with the current build. The command line and the parent stay at
// their release if that is supported.
func (f *fleet) upgrade() {
	f.s.cli = f.s.supportedCLI()
	if f.isEmpty() {
		return
	}

	if !f.s.isSupported() {
		f.parent.Terminate()
		startAll(f.c.T, bin, f.parent)
	}
	for _, p := range f.running {
		p.Terminate()
	}
	f.start(bin, "current")
}

// requireWork requires all stored work to run, the apps to have their first processes, and a command
// of the parent to reach the agent. id must differ at each call.
func (f *fleet) requireWork(n *process.Nekoq, id string) {
	if f.isEmpty() {
		return
	}

	f.s.vars["id"] = id
	f.s.run(f.c.T, n, "work.txt")
	require.Contains(f.c.T, f.nekoq(f.parent, "host", "run", "count", "3", "--all", "--deep", "--expire", "1h"), "child/web1 | 3")
}
