//go:build unix

package child

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/testkit/wait"
)

// Cancelling a command also stops its children, even one that ignores SIGTERM. Otherwise a job's run
// would overlap with the next.
func TestCancelStopsTheProcessGroup(t *testing.T) {
	held, alive, err := os.Pipe()
	require.NoError(t, err)
	defer held.Close()

	ctx, end := context.WithCancel(t.Context())
	c := exec.CommandContext(ctx, "sh", "-c", `sh -c 'trap "" TERM; echo up >&3; while :; do sleep 0.05; done' & wait`)
	c.ExtraFiles, c.WaitDelay = []*os.File{alive}, 100*time.Millisecond
	ended := make(chan error, 1)
	go func() { ended <- Run(c) }()
	up := make([]byte, 3)
	_, err = io.ReadFull(held, up)
	require.NoError(t, err)
	end()
	require.Error(t, <-ended)

	// Any surviving process holds the other end of the pipe.
	require.NoError(t, alive.Close())
	require.NoError(t, held.SetReadDeadline(time.Now().Add(wait.Timeout)))
	_, err = held.Read(up)
	require.ErrorIs(t, err, io.EOF)
}

func TestLimitCutsTheGracePeriodShort(t *testing.T) {
	ctx, terminate := context.WithCancel(t.Context())
	limit, kill := context.WithCancel(t.Context())
	defer kill()
	output, input := io.Pipe()
	defer output.Close()
	c := exec.CommandContext(ctx, "sh", "-c", `trap "echo term" TERM; echo up; while :; do sleep 0.05; done`)
	c.Stdout, c.WaitDelay = input, time.Hour
	ended := make(chan error, 1)
	go func() { ended <- RunUntil(limit, c) }()

	lines := bufio.NewScanner(output)
	require.True(t, lines.Scan())
	terminate()
	require.True(t, lines.Scan())
	require.Equal(t, "term", lines.Text())

	kill()
	require.Equal(t, exit.Status(128+syscall.SIGKILL), wait.Receive(t, "the command is killed", ended))
}

func TestBackgroundProcessDoesNotFailTheCommand(t *testing.T) {
	c := exec.CommandContext(t.Context(), "sh", "-c", "sleep 1 & echo begun")
	c.Stdout, c.WaitDelay = &writer{}, time.Millisecond
	require.NoError(t, Run(c))
}

// writer is no file, so that the command writes into a pipe.
type writer struct{}

func (*writer) Write(b []byte) (int, error) { return len(b), nil }
