package reaper

import (
	"bytes"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { os.Exit(Run(m.Run)) }

func TestReapsOnlyOrphans(t *testing.T) {
	if os.Getpid() != 1 {
		runAsFirstProcess(t)
		return
	}

	own := exec.Command("/bin/sh", "-c", "exit 7")
	require.NoError(t, own.Start())
	wait.NoError(t, "the child to become a zombie", func() error {
		return unix.Waitid(unix.P_PID, own.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
	})

	orphans, err := exec.Command("/bin/sh", "-c", "for n in 1 2 3; do sleep 600 >&- 2>&- & echo $!; done").Output()
	require.NoError(t, err)
	for orphan := range strings.FieldsSeq(string(orphans)) {
		pid, err := strconv.Atoi(orphan)
		require.NoError(t, err)
		wait.For(t, "the orphan to be reaped", func() bool { return unix.Kill(pid, unix.SIGKILL) == unix.ESRCH })
	}
	require.EqualError(t, own.Wait(), "exit status 7")
}

func runAsFirstProcess(t *testing.T) {
	var output bytes.Buffer
	cmd := exec.Command(os.Args[0], "-test.run="+t.Name())
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &output, &output, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	if err := cmd.Start(); err != nil {
		t.Skip("cannot create a PID namespace:", err)
	}
	require.NoError(t, cmd.Wait(), "%s", &output)
}
