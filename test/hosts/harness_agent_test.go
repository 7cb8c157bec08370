package hosts_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// agent is a host with a directory, a machine ID and a loopback address of its own.
type agent struct {
	*process.Process // of the last start

	cluster *cluster
	name    string
	dir     string
	address string
	env     []string // added at the next start
	starts  int
}

// startAgent enrols a host in the default area and waits until it is connected. Labels are NAME=VALUE.
func (c *cluster) startAgent(name string, labels ...string) *agent {
	c.T.Helper()
	invite := api.InviteRequest{Labels: map[string]string{}}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		invite.Labels[key] = value
	}

	a := c.newAgent(name)
	a.join(c.invite(invite))
	a.start()
	return a
}

// newAgent prepares the directory of a host. Its agent.toml allows all apps and the commands of defaultRules.
func (c *cluster) newAgent(name string) *agent {
	c.T.Helper()
	a := &agent{cluster: c, name: name, dir: filepath.Join(c.Dir, name), address: fmt.Sprintf("127.0.0.%d", len(c.agents)+2)}
	c.agents = append(c.agents, a)

	require.NoError(c.T, os.Mkdir(a.dir, 0o711))
	require.NoError(c.T, os.WriteFile(a.dir+".machine-id", []byte(a.dir), 0o600))
	a.configure(defaultRules())
	return a
}

// defaultRules allow every app, and the commands "echo TEXT" and "sh SCRIPT".
func defaultRules() string {
	me, _ := user.Current()
	return fmt.Sprintf(`
[apps]
allow = ["*"]
users = [%q]

[commands.echo]
run = ["/bin/echo"]
args = [".*"]

[commands.sh]
run = ["/bin/sh", "-c"]
args = ["(?s).*"]
`, me.Username)
}

// configure replaces the rules in agent.toml, for the next start.
func (a *agent) configure(rules string) {
	text := fmt.Sprintf("address = %q\nmachine_id_file = %q\n%s", a.address, a.dir+".machine-id", rules)
	require.NoError(a.cluster.T, os.WriteFile(filepath.Join(a.dir, "agent.toml"), []byte(text), 0o600))
}

func (a *agent) join(token string) {
	a.cluster.T.Helper()
	a.cluster.MustNekoq("agent", "join", token, "--dir", a.dir, "--name", a.name)
}

// start runs the agent and waits until it is connected. Stop, Kill and Freeze leave its apps running.
func (a *agent) start() {
	a.cluster.T.Helper()
	a.launch()
	a.awaitLog("connected to the cluster")
}

// launch runs the agent without waiting, as when the cluster is down.
func (a *agent) launch() {
	a.cluster.T.Helper()
	a.starts++
	p, err := process.Start(a.cluster.Dir, fmt.Sprintf("%s.%d", a.name, a.starts), a.env, bin, "agent", "--dir", a.dir)
	require.NoError(a.cluster.T, err)
	a.Process = p
}

// awaitLog waits for a text in the log of the last start.
func (a *agent) awaitLog(text string) {
	a.cluster.T.Helper()
	a.cluster.Eventually(a.name+" logs "+strconv.Quote(text), func(context.Context) error {
		if logs := a.Logs(); !strings.Contains(logs, text) {
			return errors.New(logs)
		}
		return nil
	})
}

// appProcesses returns the live processes of this host's apps, recognised by their data directory.
func (a *agent) appProcesses() (pids []int) {
	paths, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, path := range paths {
		if env, _ := os.ReadFile(path); bytes.Contains(env, []byte("NEKOQ_DATA_DIR="+a.dir+"/")) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// killApps kills the apps of this host. Together with Kill it imitates a power failure.
func (a *agent) killApps() {
	wait.For(a.cluster.T, "the apps have exited", func() bool {
		pids := a.appProcesses()
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		return len(pids) == 0
	})
}
