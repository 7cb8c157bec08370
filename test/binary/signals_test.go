package binary_test

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// SIGHUP reloads the settings without closing connections. Invalid settings are reported and not applied.
func TestSIGHUPReloadsSettings(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 0)
	n, file := c.Nodes[0], filepath.Join(c.Dir, "nekoq.toml")
	write := func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o600)) }
	write("")
	require.NoError(t, n.Start("--config", file))
	c.WaitReady()

	polled := make(chan int, 1)
	go func() {
		res, err := http.Get("http://" + n.HTTP + "/v1/warehouse/kv/none?wait=60s")
		if err != nil {
			polled <- 0
			return
		}
		res.Body.Close()
		polled <- res.StatusCode
	}()
	for _, step := range []struct{ settings, told string }{
		{"[telemetry]\nlog_level = \"loud\"\n", "SIGHUP: invalid settings, nothing was changed: telemetry.log_level"},
		{"[numgen]\nmax_batch = 7\n[state]\nflush_bytes = 1048576\n", `taken_over="[numgen.max_batch = 7]" need_a_restart=[state.flush_bytes]`},
	} {
		write(step.settings)
		require.NoError(t, n.Signal(syscall.SIGHUP))
		wait.For(t, step.told, func() bool { return strings.Contains(n.Logs(), step.told) })
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.HTTP+"/v1/warehouse/kv/none", strings.NewReader("now"))
	require.NoError(t, err)
	res, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	res.Body.Close()
	require.Equal(t, http.StatusOK, wait.Receive(t, "the long poll returns", polled))
}

func TestServerSurvivesClosedLogPipe(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 0, "http.access_log=all")
	n := c.Nodes[0]
	r, w, err := os.Pipe()
	require.NoError(t, err)
	cmd := exec.Command(bin, n.Args()...)
	cmd.Stderr = w
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	require.NoError(t, w.Close())
	ready := func() bool { _, err := n.Get(t.Context(), "/readyz"); return err == nil }
	wait.For(t, "the server is ready", ready)

	require.NoError(t, r.Close())
	require.NoError(t, cmd.Process.Signal(syscall.SIGHUP)) // writes a line at once
	for range 20 {
		require.True(t, ready())
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
}

// A command that runs under a lock must exit when the nekoq process that holds the lock is killed.
// Otherwise it would overlap with the next holder's command.
func TestCommandUnderALockEndsWithItsHolder(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 0)
	n := c.Nodes[0]
	require.NoError(t, n.Start())
	c.WaitReady()

	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	holder := exec.Command(bin, "lock", "job", "--endpoints", n.Native, "--timeout", wait.Timeout.String(), "--", "sh", "-c", "echo running; exec sleep 600")
	holder.Stdout = w
	holder.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, holder.Start())
	require.NoError(t, w.Close())
	_, err = io.ReadFull(r, make([]byte, len("running\n")))
	require.NoError(t, err)

	require.NoError(t, holder.Process.Kill())
	require.Error(t, holder.Wait())
	require.NoError(t, r.SetReadDeadline(time.Now().Add(wait.Timeout)))
	_, err = r.Read(make([]byte, 1)) // the pipe ends when the last process that writes to it has ended
	require.ErrorIs(t, err, io.EOF)
}
