package binary_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// workstation is one user's machine. Its nodes have the default ports on loopback addresses of their own.
type workstation struct {
	t       *testing.T
	home    string
	network string
}

func newWorkstation(t *testing.T) *workstation {
	return &workstation{t: t, home: t.TempDir(), network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), 1+rand.IntN(250))}
}

func (w *workstation) env() []string { return []string{"XDG_CONFIG_HOME=" + w.home} }

// try runs a command in a directory without a node, and returns its standard output.
func (w *workstation) try(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(w.t.Context(), bin, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = w.home, append(os.Environ(), w.env()...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("nekoq %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

// run repeats a command until it succeeds and prints want.
func (w *workstation) run(want string, args ...string) (out string) {
	w.t.Helper()
	wait.NoError(w.t, "the command prints the text", func() (err error) {
		if out, err = w.try(args...); err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%q does not contain %q", out, want)
		}
		return err
	})
	return out
}

// serve starts a node, and waits until its log has started.
func (w *workstation) serve(name, started string, args ...string) *process.Process {
	p, err := process.Start(w.home, name, w.env(), bin, append([]string{"serve", "--data-dir", filepath.Join(w.home, name)}, args...)...)
	require.NoError(w.t, err)
	w.t.Cleanup(p.Kill)
	wait.NoError(w.t, name+" starts", func() error {
		if log := p.Logs(); !strings.Contains(log, started) {
			return fmt.Errorf("%s has not started: %s", name, log)
		}
		return nil
	})
	return p
}

// formCluster creates a secure cluster with the context name, adding its nodes one after another.
func (w *workstation) formCluster(name string, hosts ...string) (nodes []*process.Process) {
	var created struct{ Join []struct{ Token string } }
	out := w.run("", "cluster", "init", "-o", "json", "--context", name, "--nodes", fmt.Sprint(len(hosts)), "--advertise", w.network+hosts[0], "--data-dir", name+hosts[0])
	require.NoError(w.t, json.Unmarshal([]byte(out), &created))

	var flags []string
	for _, setting := range process.StableLeader("telemetry.log_format=json") {
		flags = append(flags, "--set", setting)
	}
	for i, host := range hosts {
		if i > 0 {
			w.run("", "cluster", "join", created.Join[i-1].Token, "--advertise", w.network+host, "--data-dir", name+host)
		}
		nodes = append(nodes, w.serve(name+host, `"msg":"started"`, flags...))
	}

	wait.NoError(w.t, "all nodes are ready voters", func() error {
		var status peerapi.Cluster
		out := w.run("", "cluster", "status", "-o", "json")
		require.NoError(w.t, json.Unmarshal([]byte(out), &status))
		ready := 0
		for _, n := range status.Nodes {
			if n.Ready {
				ready++
			}
		}
		if status.Quorum.Voters != len(hosts) || ready != len(hosts) {
			return fmt.Errorf("not all nodes are ready voters: %s", out)
		}
		return nil
	})
	return nodes
}

func TestFirstStartOfLocalSwitchPrintsABanner(t *testing.T) {
	t.Parallel()
	w := newWorkstation(t)
	var args []string
	for i, listener := range []string{"http", "native", "warehouse.etcd", "mq.nats", "naming.dns", "mq.amqp"} {
		args = append(args, "--set", fmt.Sprintf("%s.listen=%s1:%d", listener, w.network, 9310+i))
	}
	log := w.serve("local", "Authentication", args...).Logs()

	for _, line := range []string{
		`NekoQ \S+ \(LocalSwitch\)`, `Portal +http://\S+:9310/portal/`, `HTTP API +\S+:9310`, `Client port +\S+:9311`, `etcd +\S+:9312`,
		`NATS +\S+:9313`, `DNS +\S+:9314`, `AMQP +\S+:9315`, `Data directory +\S+/local`, `Authentication +disabled`,
	} {
		require.Regexp(t, `(?m)^ *`+line+`$`, log)
	}
	require.NotRegexp(t, `level=(WARN|ERROR)|msg=component|Consul|MQTT`, log)
	require.Less(t, strings.Count(log, "\n"), 20, log)
}

// With the default Raft timeouts a stall causes true warnings, so test/simulation covers those timeouts.
func TestFirstStartOfSecureClustersLogsNoWarning(t *testing.T) {
	t.Parallel()
	w := newWorkstation(t)
	nodes := append(w.formCluster("single", "9"), w.formCluster("triple", "1", "2", "3")...)
	checkContexts(w)

	for _, node := range nodes {
		assert.Empty(t, warningsIn(t, node.Logs()))
	}
}

// warningsIn returns the warnings and errors of a log, which must be JSON throughout.
func warningsIn(t *testing.T, log string) (warnings []string) {
	for line := range strings.Lines(log[:strings.LastIndexByte(log, '\n')+1]) {
		var entry struct{ Level, Msg, Authentication string }
		require.NoError(t, json.Unmarshal([]byte(line), &entry), line)
		if entry.Msg == "started" {
			require.Equal(t, "enabled", entry.Authentication)
		}
		if entry.Level != "INFO" {
			warnings = append(warnings, line)
		}
	}
	return warnings
}

// checkContexts uses two clusters through the contexts that init has saved.
func checkContexts(w *workstation) {
	w.run("", "kv", "put", "name", "in triple")
	w.run("", "kv", "put", "name", "in single", "--context", "single")
	w.run("in triple", "kv", "get", "name")
	w.run("in triple", "kv", "get", "name", "--context", "triple", "--endpoints", w.network+"3:9313")
	w.run("", "context", "use", "single")
	w.run("in single", "kv", "get", "name")
}
