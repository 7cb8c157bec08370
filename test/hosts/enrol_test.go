package hosts_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/operation"
	"nekoq/services/pki"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// failJoin runs a join that must fail, and returns what it prints.
func (a *agent) failJoin(token string, flags ...string) string {
	a.cluster.T.Helper()
	out, code := a.cluster.Nekoq(append([]string{"agent", "join", token, "--dir", a.dir, "--name", a.name}, flags...)...)
	require.NotZero(a.cluster.T, code, out)
	return out
}

// requireServing shows that the host executes commands.
func (a *agent) requireServing() {
	a.cluster.T.Helper()
	result := a.cluster.run(onHosts("echo", "ping", a.name))[a.name]
	require.Equal(a.cluster.T, "ping\n", result.Stdout, "%+v", result)
}

// Enrolment needs a valid name and token, and repeating it changes nothing.
func TestEnrolmentIsValidatedAndIdempotent(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.newAgent("web1")
	token := c.invite(api.InviteRequest{Labels: map[string]string{"role": "web"}})

	out, _ := c.Nekoq("agent", "--dir", a.dir)
	assert.Contains(t, out, "not enrolled")
	assert.Contains(t, a.failJoin(token[:len(token)-5]), "incomplete or damaged")
	assert.Contains(t, a.failJoin(token, "--name", "Web 1"), "lowercase letters")

	// The cluster accepts the host and spends the token, but the host cannot store the response.
	obstacle := filepath.Join(a.dir, "host.json.new")
	require.NoError(t, os.Mkdir(obstacle, 0o700))
	assert.Contains(t, a.failJoin(token), "host.json")
	first, err := c.Client.Hosts().Get(t.Context(), a.name)
	require.NoError(t, err)

	require.NoError(t, os.Remove(obstacle))
	a.join(token)
	a.start()
	host := c.awaitHost(a.name, true)
	assert.Equal(t, first.Enrolled, host.Enrolled)
	assert.Equal(t, map[string]string{"role": "web"}, host.Labels)
	a.requireServing()

	out, _ = c.Nekoq("agent", "--dir", a.dir)
	assert.Contains(t, out, "another agent is using")
	assert.Regexp(t, "used|spent|not valid", c.newAgent("web2").failJoin(token))

	a.Terminate()
	assert.Zero(t, a.ExitCode())
	assert.Contains(t, a.failJoin(token), "--force")
	require.NoError(t, filepath.WalkDir(a.dir, func(path string, entry fs.DirEntry, _ error) error {
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
			assert.Equal(t, fs.FileMode(0o600), info.Mode(), path)
		}
		return nil
	}))
}

func TestExpiredToken(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	invite, err := c.Client.Hosts().Invite(t.Context(), api.InviteRequest{TTL: operation.Duration(time.Second)})
	require.NoError(t, err)
	wait.For(t, "the token has expired", func() bool { return time.Now().After(invite.Expires.Add(time.Second)) })

	out := c.newAgent("web1").failJoin(invite.Token)
	assert.Contains(t, out, "expired")
	assert.Contains(t, out, "nekoq host invite")
}

func TestNothingIsAllowedWithoutSettings(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.newAgent("web1")
	settings := filepath.Join(a.dir, "agent.toml")
	require.NoError(t, os.Remove(settings))
	a.join(c.invite(api.InviteRequest{}))
	a.start()
	assert.Contains(t, a.Logs(), "allows no commands and no apps")
	assert.Equal(t, api.CodeUnknownCommand, c.run(onHosts("echo", "x", a.name))[a.name].Code)

	a.Terminate()
	require.NoError(t, os.WriteFile(settings, []byte(defaultRules()), 0o600))
	require.NoError(t, os.Chmod(settings, 0o666))
	out, code := c.Nekoq("agent", "--dir", a.dir)
	assert.Equal(t, 2, code)
	assert.Contains(t, out, "other users may write")
}

func TestOnlineOfflineAndMetrics(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, offlineSoon)
	a := c.startAgent("web1")
	host := c.awaitHost(a.name, true)
	assert.Len(t, host.Hardware, 64)
	assert.Equal(t, a.address, host.Facts.Address)
	assert.Equal(t, "linux", host.Facts.OS)
	assert.Positive(t, host.Facts.MemoryBytes)

	c.Eventually("heartbeats and a sample arrive", func(ctx context.Context) error {
		now, _ := c.Client.Hosts().Get(ctx, a.name)
		history, err := c.Client.Hosts().Metrics(ctx, a.name, time.Hour)
		if err != nil || len(history.Samples) == 0 || !now.LastHeartbeat.After(host.LastHeartbeat) {
			return fmt.Errorf("%+v, last heartbeat %s: %v", history, now.LastHeartbeat, err)
		}
		assert.Positive(t, history.Samples[0].MemoryUsedBytes)
		assert.Positive(t, history.Samples[0].DiskBytes)
		return nil
	})

	require.NoError(t, a.Freeze())
	c.awaitHost(a.name, false)
	require.NoError(t, a.Thaw())
	var events []string
	for _, e := range c.awaitHost(a.name, true).History {
		events = append(events, e.Event)
	}
	assert.Equal(t, []string{api.EventOnline, api.EventOffline}, events[:2])
	assert.Equal(t, api.EventEnrolled, events[len(events)-1])
}

// nomad#1240.
func TestClonedDiskIsRejected(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	original, clone := c.startAgent("web1"), c.newAgent("web2")
	key, err := os.ReadFile(filepath.Join(original.dir, "host.json"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(clone.dir, "host.json"), key, 0o600))

	clone.launch()
	clone.awaitLog("enrolled on another machine")
	assert.Contains(t, clone.Logs(), "host=web1")
	original.requireServing()
	assert.NotContains(t, clone.Logs(), "connected to the cluster")

	clone.Terminate()
	c.MustNekoq("agent", "join", c.invite(api.InviteRequest{}), "--dir", clone.dir, "--name", clone.name, "--force")
	clone.start()
	clone.requireServing()
	original.requireServing()
}

func TestRevokedHostKeepsItsApps(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a := c.startAgent("web1")
	_, err := c.Client.Apps().Apply(t.Context(), api.AppRef{Name: "shop"}, api.AppSpec{Command: program("web"), Service: &api.ServiceSpec{}})
	require.NoError(t, err)
	c.Eventually("the app runs", func(ctx context.Context) error {
		if app, err := c.Client.Apps().Get(ctx, api.AppRef{Name: "shop"}); app.Healthy != 1 {
			return fmt.Errorf("%+v: %v", app, err)
		}
		return nil
	})
	pids := a.appProcesses()
	require.Len(t, pids, 1)

	require.NoError(t, c.Client.Hosts().Remove(t.Context(), a.name))
	a.awaitLog("its key was revoked")

	// The old key does not work for a new host of the same name either.
	successor := c.newAgent("successor")
	successor.name = a.name
	successor.join(c.invite(api.InviteRequest{}))
	a.Terminate()
	a.launch()
	a.awaitLog("its key was revoked")
	assert.Equal(t, pids, a.appProcesses())
}

func TestJoinOverTLS(t *testing.T) {
	t.Parallel()
	company := tlstest.New(t, time.Now())
	leaf, key := company.Sign("localhost", x509.ExtKeyUsageServerAuth)

	for name, certificate := range map[string][]byte{"own CA": nil, "certificate alone": leaf, "certificate and CA": append(leaf, company.PEM()...)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := []string{"tls.native=optional"}
			if certificate != nil {
				settings = append(settings, "tls.cert_file="+tlstest.File(t, certificate), "tls.key_file="+tlstest.File(t, key))
			}
			c := startLocalSwitch(t, settings...)
			a, text := c.newAgent("web1"), c.invite(api.InviteRequest{})

			token, err := pki.ParseHostToken(text)
			require.NoError(t, err)
			require.False(t, token.Authority.IsZero())
			token.Authority[0]++
			foreign, err := token.FormatForHost()
			require.NoError(t, err)
			assert.Contains(t, a.failJoin(foreign), "does not have the CA")

			a.join(text)
			a.start()
			a.requireServing()
		})
	}
}

func TestAgentOutlastsItsServer(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	a, node := c.startAgent("web1"), c.Nodes[0]

	node.Kill()
	c.Restart(node)
	a.requireServing()

	// The server returns on another port, and requires TLS.
	ports, err := process.FreePorts(1)
	require.NoError(t, err)
	node.Terminate()
	require.NoError(t, node.Start("--set", "native.listen="+ports[0], "--set", "tls.native=required"))
	node.WaitReady(t)
	a.awaitLog("no connection to the cluster")

	// Its settings lead the agent there.
	a.Terminate()
	a.configure(fmt.Sprintf("endpoints = [%q]\nca_file = %q\n", ports[0], filepath.Join(node.Dir, "tls", tlsdoor.OwnFile)))
	a.start()
}

var connectedTo = regexp.MustCompile(`connected to the cluster" node=(\S+)`)

// node returns the node that the agent connected to last.
func (a *agent) node() *process.Nekoq {
	matches := connectedTo.FindAllStringSubmatch(a.Logs(), -1)
	for _, n := range a.cluster.Nodes {
		if n.Native == matches[len(matches)-1][1] {
			return n
		}
	}
	require.FailNow(a.cluster.T, "the agent is connected to an unknown address", a.Logs())
	return nil
}

func TestAgentFollowsTheCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	a, named := c.newAgent("web1"), c.Nodes[1]
	a.join(c.invite(api.InviteRequest{Addresses: []string{named.Native}}))

	// It needs no node that the token names.
	named.Kill()
	a.start()
	a.requireServing()
	c.Restart(named)

	// It leaves a node that is silent.
	silent := a.node()
	require.NoError(t, silent.Freeze())
	c.Eventually("the agent moves", func(context.Context) error {
		if a.node() == silent {
			return errors.New(a.Logs())
		}
		return nil
	})
	require.NoError(t, silent.Thaw())
	a.requireServing()

	// It learns the next CA while the old one still signs the listeners.
	c.Eventually("the CA is rotated", func(context.Context) error {
		if out, code := c.Nekoq("cluster", "ca", "rotate"); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	a.Terminate()
	a.start()
	c.Eventually("the agent stores both CAs", func(context.Context) error {
		if stored, _ := os.ReadFile(filepath.Join(a.dir, "host.json")); strings.Count(string(stored), "BEGIN CERTIFICATE") < 2 {
			return errors.New("it has one")
		}
		return nil
	})
	c.startAgent("web2").requireServing()
}

func TestUnit(t *testing.T) {
	t.Parallel()
	unit := startLocalSwitch(t).MustNekoq("agent", "unit", "--dir", "/srv/100% agent")
	for _, line := range []string{"ExecStart=" + bin + ` agent --dir "/srv/100%% agent"`, "KillMode=process", "Delegate=yes"} {
		assert.Contains(t, unit, "\n"+line+"\n")
	}
}
