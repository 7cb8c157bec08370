package supervise

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func TestKillGroupNeedsProofOfOrigin(t *testing.T) {
	t.Parallel()
	output, writer, err := os.Pipe()
	require.NoError(t, err)
	defer output.Close()
	cmd := exec.Command("/bin/sh", "-c", "(echo; while echo; do sleep 0.05; done) & wait")
	cmd.Env, cmd.Stdout, cmd.SysProcAttr = append(os.Environ(), "ORIGIN=1"), writer, &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, cmd.Start())
	require.NoError(t, writer.Close())
	_, err = output.Read(make([]byte, 1))
	require.NoError(t, err)

	leader, err := Identify(cmd.Process.Pid)
	require.NoError(t, err)
	reused, rebooted := leader, leader
	reused.StartTicks--
	rebooted.Boot = "another"
	require.False(t, KillGroup(reused, "ORIGIN=1"))
	require.False(t, KillGroup(rebooted, "ORIGIN=1"))

	require.NoError(t, cmd.Process.Kill())
	require.Error(t, cmd.Wait())
	require.False(t, KillGroup(leader, "ORIGIN=2"))
	require.True(t, KillGroup(leader, "ORIGIN=1"))

	require.NoError(t, output.SetReadDeadline(time.Now().Add(wait.Timeout)))
	_, err = io.ReadAll(output)
	require.NoError(t, err, "the child has closed the pipe")
}
