package binary_test

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/testkit/wait"
)

// unit is the text of a systemd unit.
type unit string

func (u unit) values(name string) (values []string) {
	for _, match := range regexp.MustCompile(`(?m)^`+name+`=(.*)`).FindAllStringSubmatch(string(u), -1) {
		values = append(values, strings.Fields(match[1])...)
	}
	return values
}

func readUnit(t *testing.T, path string) unit {
	text, err := os.ReadFile(filepath.Join("..", "..", path))
	require.NoError(t, err)
	return unit(text)
}

// service is a process that runs with the environment of a unit, and with the test in the place of systemd.
type service struct {
	*exec.Cmd
	t      *testing.T
	notify net.PacketConn
}

func (u unit) start(t *testing.T, args ...string) *service {
	socket := "@" + t.TempDir()
	notify, err := net.ListenPacket("unixgram", socket[:min(len(socket), 100)])
	require.NoError(t, err)

	cmd := exec.Command(bin, args...)
	cmd.Env = append(u.values("Environment"), "NOTIFY_SOCKET="+notify.LocalAddr().String(), "NEKOQ_MQ__AMQP__LISTEN=")
	var log bytes.Buffer
	cmd.Stderr = &log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = notify.Close()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	return &service{Cmd: cmd, t: t, notify: notify}
}

func (s *service) awaitReady() {
	require.NoError(s.t, s.notify.SetReadDeadline(time.Now().Add(wait.Timeout)))
	message := make([]byte, 100)
	for {
		n, _, err := s.notify.ReadFrom(message)
		require.NoError(s.t, err)
		if string(message[:n]) == "READY=1" {
			return
		}
	}
}

func (s *service) awaitExit() string {
	require.Error(s.t, s.Wait())
	return strconv.Itoa(s.ProcessState.ExitCode())
}

func TestUnitsRestartAfterACrashButNotForInvalidSettings(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 0)
	server := prepareCluster(t, 0).Nodes[0].Args()
	agentDir := filepath.Join(c.Dir, "agent")
	hostToken := regexp.MustCompile(`nqa1\.\S+`).FindString(c.MustNekoq("host", "invite"))
	c.MustNekoq("agent", "join", hostToken, "--dir", agentDir, "--name", "web1")
	agent := []string{"agent", "--dir", agentDir}
	connect := []string{"connect", "--endpoints", c.Nodes[0].Native}

	for name, u := range map[string]struct {
		unit
		valid, invalid []string
	}{
		"server":  {readUnit(t, "deploy/systemd/nekoq.service"), server, []string{"--set", "telemetry.log_level=loud"}},
		"agent":   {unit(c.MustNekoq("agent", "unit", "--dir", agentDir)), agent, []string{"--config", filepath.Join(c.Dir, "none")}},
		"connect": {readUnit(t, "docs/build/pipelines.md"), connect, []string{"--dir", filepath.Join(c.Dir, "none")}},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, []string{"notify"}, u.values("Type"))
			assert.Equal(t, []string{"continue"}, u.values("OOMPolicy"))
			assert.Subset(t, []string{"on-failure", "always"}, u.values("Restart"))
			prevented := u.values("RestartPreventExitStatus")

			invalid := append(u.valid, u.invalid...)
			assert.Contains(t, prevented, u.start(t, invalid...).awaitExit())
			assert.Equal(t, "2", unit("").start(t, invalid...).awaitExit(), "without the unit's variable")

			s := u.start(t, u.valid...)
			s.awaitReady()
			require.NoError(t, s.Process.Signal(syscall.SIGSEGV)) // Go exits as it does after a panic
			assert.NotContains(t, prevented, s.awaitExit())
		})
	}
}

func TestStartEndsOnceTheNodeListensWithoutAQuorum(t *testing.T) {
	t.Parallel()
	n := prepareCluster(t, 3).Nodes[0]
	readUnit(t, "deploy/systemd/nekoq.service").start(t, n.Args()...).awaitReady()

	for _, address := range []string{n.HTTP, n.Native, n.Cluster} {
		conn, err := net.Dial("tcp", address)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}
}

func TestRuntimeStartsWhileItsClusterIsDown(t *testing.T) {
	t.Parallel()
	stopped := prepareCluster(t, 0).Nodes[0]
	readUnit(t, "docs/build/pipelines.md").start(t, "connect", "--endpoints", stopped.Native).awaitReady()
}

func TestChildrenDoNotInheritTheVariablesOfTheUnit(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 0)
	script := filepath.Join(c.Dir, "keys")
	writeScript(t, script, "#!/bin/sh\nexport -p >\"$0.env\"\necho nqk_"+strings.Repeat("A", 43)+"\n")
	args := append(c.Nodes[0].Args(), "--set", "secrets.key_command="+script)
	readUnit(t, "deploy/systemd/nekoq.service").start(t, args...).awaitReady()

	inherited, err := os.ReadFile(script + ".env")
	require.NoError(t, err)
	assert.Contains(t, string(inherited), "NEKOQ_MQ__AMQP__LISTEN")
	assert.NotRegexp(t, "NOTIFY_SOCKET|EXIT_CODE", string(inherited))
}

func TestReloadOfTheUnitReportsTheOutcome(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 0)
	file := filepath.Join(c.Dir, "nekoq.toml")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	cert, key := tlstest.New(t, time.Now()).Intermediate()
	certFile := tlstest.File(t, cert)

	u := readUnit(t, "deploy/systemd/nekoq.service")
	s := u.start(t, append(c.Nodes[0].Args(), "--config", file,
		"--set", "tls.http=optional", "--set", "tls.cert_file="+certFile, "--set", "tls.key_file="+tlstest.File(t, key))...)
	s.awaitReady()
	reload := func(pid int, settings string) (string, error) {
		require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
		args := strings.ReplaceAll(strings.Join(u.values("ExecReload")[1:], " "), "$MAINPID", strconv.Itoa(pid))
		out, err := exec.Command(bin, strings.Fields(args)...).CombinedOutput()
		return string(out), err
	}

	out, err := reload(s.Process.Pid, "[telemetry]\nlog_level = \"loud\"\n")
	assert.Error(t, err)
	assert.Contains(t, out, "nothing was changed: telemetry.log_level")

	out, err = reload(s.Process.Pid, "[state]\nflush_bytes = 1048576\n")
	assert.NoError(t, err)
	assert.Contains(t, out, "need a restart: state.flush_bytes")

	require.NoError(t, os.WriteFile(certFile, []byte("damaged"), 0o600))
	out, err = reload(s.Process.Pid, "")
	assert.Error(t, err)
	assert.Contains(t, out, "tls.cert_file")

	// After an upgrade of the package, the process is still that of the release before.
	earlier := exec.CommandContext(t.Context(), "sleep", "600")
	startWithDefaultHangup(t, earlier)
	out, err = reload(earlier.Process.Pid, "")
	assert.NoError(t, err)
	assert.Contains(t, out, "got SIGHUP")
	assert.EqualError(t, earlier.Wait(), "signal: hangup")
}

// startWithDefaultHangup starts a command that SIGHUP ends, even if the tests run under nohup. A child inherits
// that a signal is ignored, but gets the default action for one that its parent handles.
func startWithDefaultHangup(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	require.NoError(t, cmd.Start())
}
