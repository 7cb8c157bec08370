package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// onHosts returns the request for a command with one argument. Without hosts it selects all.
func onHosts(command, arg string, hosts ...string) api.DispatchRequest {
	return api.DispatchRequest{
		Selector: api.Selector{All: len(hosts) == 0, Hosts: hosts},
		Message:  api.Message{Command: command, Args: []string{arg}},
		Pacing:   api.Pacing{Timeout: operation.Duration(5 * wait.Timeout)},
	}
}

// gate is a shell script that counts its executions, and then waits for the test.
type gate struct {
	c   *cluster
	dir string
}

func (c *cluster) newGate() gate {
	dir, err := os.MkdirTemp(c.Dir, "gate")
	require.NoError(c.T, err)
	return gate{c, dir}
}

func (g gate) script() string {
	return fmt.Sprintf("cd %s; echo >>runs; while [ -e %[1]s/runs ] && [ ! -e open ]; do sleep 0.02; done; echo passed", g.dir)
}

func (g gate) open() { require.NoError(g.c.T, os.WriteFile(filepath.Join(g.dir, "open"), nil, 0o600)) }

func (g gate) runs() int {
	lines, _ := os.ReadFile(filepath.Join(g.dir, "runs"))
	return len(lines)
}

func (g gate) awaitRuns(n int) {
	g.c.T.Helper()
	g.c.Eventually(fmt.Sprintf("the script has started %d times", n), func(context.Context) error {
		if runs := g.runs(); runs != n {
			return fmt.Errorf("%d times", runs)
		}
		return nil
	})
}

// Commands are allow-listed, answered and audited.
func TestCommandResults(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.newAgent("web1")
	a.configure(defaultRules() + `
[commands.reload]
run = ["/no/such/systemctl", "reload"]
args = ["nginx"]
`)
	a.join(c.invite(api.InviteRequest{}))
	a.start()
	run := func(command, arg string) api.Result { return c.run(onHosts(command, arg))[a.name] }

	r := run("sh", "echo out; echo err >&2; exit 3")
	assert.Equal(t, []any{api.Failed, "out\n", "err\n", new(3)}, []any{r.State, r.Stdout, r.Stderr, r.ExitStatus})

	r = run("reload", "nginx")
	assert.Equal(t, []any{api.Failed, new(127)}, []any{r.State, r.ExitStatus})
	assert.Contains(t, r.Error, "no such file")

	r = run("reload", "nginx; reboot")
	assert.Equal(t, []string{api.Refused, api.CodeNotAllowed}, []string{r.State, r.Code})
	r = run("reboot", "now")
	assert.Equal(t, []string{api.Refused, api.CodeUnknownCommand}, []string{r.State, r.Code})

	id := c.dispatch(onHosts("sh", "head -c 3000000 /dev/zero; printf end; head -c 3000000 /dev/zero >&2"))
	assert.True(t, c.results(id)[a.name].More)
	output, err := c.Client.Hosts().Output(t.Context(), id, a.name)
	require.NoError(t, err)
	assert.Equal(t, []any{api.MaxOutputBytes, api.MaxOutputBytes, true}, []any{len(output.Stdout), len(output.Stderr), output.Truncated})
	assert.True(t, strings.HasSuffix(string(output.Stdout), "\x00end"))

	assert.Contains(t, c.MustNekoq("audit", "-o", "json"), "nginx; reboot")
}

// salt#13861.
func TestCommandThatLeavesADaemon(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a, daemon := c.startAgent("web1"), c.newGate()
	r := c.run(onHosts("sh", "("+daemon.script()+") & echo started"))[a.name]
	assert.Equal(t, []string{api.OK, "started\n"}, []string{r.State, r.Stdout})
	daemon.awaitRuns(1)
}

func TestHostsRunInParallelAndADeadOneDelaysNoOthers(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1")
	c.startAgent("web2")
	dead := c.startAgent("web3")
	require.NoError(t, dead.Freeze())

	g := c.newGate()
	id := c.dispatch(onHosts("sh", g.script()))
	g.awaitRuns(2)
	g.open()
	c.Eventually("the live hosts have their results", func(ctx context.Context) error {
		if command, err := c.Client.Hosts().Command(ctx, id); command.Outcomes[api.OK] != 2 {
			return fmt.Errorf("%+v: %v", command, err)
		}
		return nil
	})

	short := onHosts("echo", "x", dead.name)
	short.Timeout = operation.Duration(time.Second)
	assert.Equal(t, api.TimedOut, c.run(short)[dead.name].State)
}

// See salt#57357, salt#31739, ansible#7686 and ansible#12735.
func TestCommandsForAnOfflineHostExpireAndAreRetried(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, offlineSoon)
	absent := c.newAgent("web1") // enrolled, but never started
	absent.join(c.invite(api.InviteRequest{}))
	c.startAgent("web2")
	c.awaitHost(absent.name, false)

	out, code := c.Nekoq("host", "run", "echo", "x", "-l", "role=none")
	assert.NotZero(t, code, out)
	assert.Contains(t, out, "role=none")
	for _, flags := range [][]string{{"--all"}, {"--all", "--batch", "1"}} {
		out, code = c.Nekoq(append([]string{"host", "run", "echo", "x"}, flags...)...)
		assert.NotZero(t, code, out)
		assert.Regexp(t, `web1\W+offline`, out)
	}

	careful := onHosts("echo", "x")
	careful.Batch, careful.MaxFailed = "1", new(0)
	id := c.dispatch(careful)
	results := c.results(id)
	assert.Equal(t, []string{api.Offline, api.Skipped}, []string{results["web1"].State, results["web2"].State})

	expiring, waiting := onHosts("echo", "x", absent.name), onHosts("echo", "later", absent.name)
	expiring.Expire, waiting.Expire = operation.Duration(time.Second), operation.Duration(time.Hour)
	waitingID := c.dispatch(waiting)
	assert.Equal(t, api.Offline, c.run(expiring)[absent.name].State)

	// From here on, a stalled machine must not take a host offline.
	c.Nodes[0].Terminate()
	require.NoError(t, c.Nodes[0].Start("--set", "hosts.offline_after=10m"))
	absent.start()
	c.awaitHost("web2", true)
	assert.Equal(t, "later\n", c.results(waitingID)[absent.name].Stdout)

	retry, err := c.Client.Hosts().Retry(t.Context(), id)
	require.NoError(t, err)
	results = c.results(retry.ID)
	assert.Equal(t, []string{api.OK, api.OK}, []string{results["web1"].State, results["web2"].State})
}

func TestMaintenanceDrainsCommands(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a, g := c.startAgent("web1"), c.newGate()
	running := c.dispatch(onHosts("sh", g.script()))
	g.awaitRuns(1)

	c.MustNekoq("host", "maintenance", "on", a.name)
	since := time.Now()
	r := c.run(onHosts("echo", "x"))[a.name]
	assert.Equal(t, []string{api.Refused, api.CodeMaintenance}, []string{r.State, r.Code})

	g.open()
	assert.Equal(t, api.OK, c.results(running)[a.name].State)
	c.Eventually("heartbeats go on", func(ctx context.Context) error {
		if host, err := c.Client.Hosts().Get(ctx, a.name); !host.LastHeartbeat.After(since) {
			return fmt.Errorf("%+v: %v", host, err)
		}
		return nil
	})

	c.MustNekoq("host", "maintenance", "off", a.name)
	a.requireServing()
}

func TestFullDiskRejectsCommands(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a, g := c.newAgent("web1"), c.newGate()
	a.join(c.invite(api.InviteRequest{}))

	// The agent gets a mount namespace in which its journal is on a full file system.
	const script = `cd "$1" && mount -t tmpfs -o size=4k tmpfs journal && mkdir journal/other &&
		{ cat /dev/zero >journal/other/filler; exec "$0" agent --dir "$1"; }`
	args := []string{"--mount", "sh", "-c", script, bin, a.dir}
	if os.Geteuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	var err error
	a.Process, err = process.Start(c.Dir, a.name, nil, "unshare", args...)
	require.NoError(t, err)
	a.awaitLog("connected to the cluster")

	r := c.run(onHosts("sh", g.script()))[a.name]
	assert.Equal(t, api.Refused, r.State)
	assert.Contains(t, r.Error, "disk is full")
	assert.Zero(t, g.runs())
}

func TestAgentWorksOnAFullDisk(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.newAgent("web1")
	a.join(c.invite(api.InviteRequest{}))

	// The agent gets a mount namespace in which a copy of its directory is on a small file system.
	const script = `cp -a "$1" "$1.copy" && mount -t tmpfs -o size=8m tmpfs "$1" && cp -a "$1.copy/." "$1" && exec "$0" agent --dir "$1"`
	args := []string{"--mount", "sh", "-c", script, bin, a.dir}
	if os.Geteuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	var err error
	a.Process, err = process.Start(c.Dir, a.name, nil, "unshare", args...)
	require.NoError(t, err)
	a.awaitLog("connected to the cluster")

	file := filepath.Join(t.TempDir(), "shop.yaml")
	require.NoError(t, os.WriteFile(file, []byte("{name: shop, command: [/bin/sleep, '3600'], update: {healthy_for: 100ms}}"), 0o600))
	c.MustNekoq("app", "apply", "-f", file, "--follow")
	awaitStatus := func(namesDisk bool) {
		wait.For(t, "the status to change", func() bool {
			return strings.Contains(c.MustNekoq("app", "status", "shop"), "disk is full") == namesDisk
		})
	}

	filler := filepath.Join(a.dir, "filler")
	c.run(onHosts("sh", "cat /dev/zero >"+filler))
	awaitStatus(true)
	c.MustNekoq("app", "restart", "shop", "--follow")

	r := c.run(onHosts("sh", "rm "+filler))[a.name]
	require.Equal(t, api.OK, r.State, r.Error)
	awaitStatus(false)
}

// The steps of a command at which a process can die.
const (
	stepSent     = "sent"
	stepRunning  = "running"
	stepFinished = "finished but not reported"
	stepReported = "reported"
)

func TestCrashAtEachStepOfACommand(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	a := c.startAgent("web1")

	for _, victim := range []string{"agent", "leader"} {
		for _, step := range []string{stepSent, stepRunning, stepFinished, stepReported} {
			t.Logf("killing the %s when the command is %s", victim, step)
			g, leader := c.newGate(), c.Leader()
			id, resume := advanceCommand(c, a, g, step)

			if victim == "agent" {
				a.Kill()
				resume()
				a.start()
			} else {
				leader.Kill()
				resume()
				c.Restart(leader)
			}
			g.open()

			result := c.results(id)[a.name]
			if victim == "agent" && step == stepRunning {
				require.Equal(t, api.Lost, result.State, "%+v", result)
			} else {
				require.Equal(t, []string{api.OK, "passed\n"}, []string{result.State, result.Stdout}, "%+v", result)
			}

			// The agent has read all that its new stream repeats when a later command has run.
			a.requireServing()
			require.Equal(t, 1, g.runs())
			require.Equal(t, result, c.results(id)[a.name])
		}
	}
}

// advanceCommand dispatches the gate's script and holds it at a step until resume is called.
func advanceCommand(c *cluster, a *agent, g gate, step string) (id uint64, resume func()) {
	var frozen []*process.Process
	freeze := func(p *process.Process) {
		require.NoError(c.T, p.Freeze())
		frozen = append(frozen, p)
	}
	resume = func() {
		for _, p := range frozen {
			_ = p.Thaw() // fails for the one that was killed
		}
	}

	if step == stepSent {
		freeze(a.Process)
		return c.dispatch(onHosts("sh", g.script())), resume
	}
	id = c.dispatch(onHosts("sh", g.script()))
	g.awaitRuns(1)

	switch step {
	case stepFinished:
		for _, n := range c.Nodes {
			freeze(n.Process)
		}
		g.open()
		a.awaitLog(`"command finished" id=` + strconv.FormatUint(id, 10) + " ")
	case stepReported:
		g.open()
		c.results(id)
	}
	return id, resume
}

// The processor is the Python example.
func TestProcessorHandlesCallsAndIsRestarted(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.startAgent("web1")
	call := func(input string) api.Result {
		return c.run(api.DispatchRequest{Selector: api.Selector{All: true}, Message: api.Message{Type: "words", Input: []byte(input)}})[a.name]
	}
	awaitReply := func() {
		c.Eventually("the processor replies", func(context.Context) error {
			r := call("to be or not to be")
			if r.State != api.OK {
				require.Equal(t, api.CodeProcessorDown, r.Code, "%+v", r)
				return errors.New(r.Error)
			}
			assert.JSONEq(t, `{"host": "web1", "words": 6}`, r.Stdout)
			return nil
		})
	}
	assert.Equal(t, api.CodeUnknownType, call("").Code)

	c.MustNekoq("app", "apply", "-f", "../../examples/processor/app.yaml", "--follow")
	awaitReply()
	assert.Contains(t, c.MustNekoq("host", "call", "words", "one two", "--all"), `"words": 2`)
	r := call("\xff")
	assert.Equal(t, api.Failed, r.State)
	assert.Contains(t, r.Stdout, "not UTF-8")

	for range 3 {
		pids := a.appProcesses()
		require.Len(t, pids, 1)
		victim, err := os.FindProcess(pids[0])
		require.NoError(t, err)
		require.NoError(t, victim.Kill())

		a.requireServing()
		awaitReply()
		assert.NotEqual(t, pids, a.appProcesses())
	}

	c.MustNekoq("app", "stop", "words")
	c.Eventually("the processor is down", func(context.Context) error {
		if r := call(""); r.State != api.Refused {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}
