package proctree

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// roleVariable makes the test binary a stand-in for a program that is no shell. Its arguments are its child.
const roleVariable = "PROCTREE_TEST_ROLE"

func TestMain(m *testing.M) {
	switch role := os.Getenv(roleVariable); role {
	case "":
	case "report":
		reportSignals()
	default:
		play(role, os.Args[1:])
	}
	os.Exit(m.Run())
}

// play starts a child, reacts to SIGTERM as its role says, and exits.
func play(role string, command []string) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	child := exec.Command(command[0], command[1:]...)
	child.Stdin, child.Stdout = os.Stdin, os.Stdout
	if err := child.Start(); err != nil {
		panic(err)
	}

	<-signals
	switch role {
	case "drain": // as Celery does
		fmt.Println("draining")
		_ = child.Wait()
	case "forward": // as tini, npm and gunicorn do
		_ = child.Process.Signal(syscall.SIGTERM)
		_ = child.Wait()
	case "abandon":
	}
	os.Exit(0)
}

const (
	drain   = `env PROCTREE_TEST_ROLE=drain "$SELF" `
	forward = `env PROCTREE_TEST_ROLE=forward "$SELF" `
	abandon = `env PROCTREE_TEST_ROLE=abandon "$SELF" `

	// task runs until its input ends. A signal would end it before it says so.
	task         = `sh -c 'echo ready; read line; echo finished'`
	pipelineTask = `sh -c '{ echo ready; read line; echo finished; } | cat'`
)

// script is a shell script in a tree of its own, whose input stays open until the test closes it.
type script struct {
	*Tree
	t      *testing.T
	input  *os.File
	output *bufio.Scanner
}

// startScript returns once the script has said that it is ready.
func startScript(t *testing.T, text string) *script {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	stdin, input, err := os.Pipe()
	require.NoError(t, err)
	defer stdin.Close()
	output, stdout, err := os.Pipe()
	require.NoError(t, err)
	defer stdout.Close()
	require.NoError(t, output.SetReadDeadline(time.Now().Add(wait.Timeout)))

	cmd := exec.Command("/bin/sh", "-c", text)
	cmd.Env = append(os.Environ(), "SELF="+self)
	cmd.Stdin, cmd.Stdout = stdin, stdout
	tree, err := Start(cmd, rand.Text())
	require.NoError(t, err)
	t.Cleanup(func() {
		Find(tree.id).Kill()
		_, _, _ = cmd.Wait(), input.Close(), output.Close()
	})

	s := &script{Tree: tree, t: t, input: input, output: bufio.NewScanner(output)}
	s.expect("ready")
	return s
}

func (s *script) expect(line string) {
	s.t.Helper()
	require.True(s.t, s.output.Scan(), "the output ends before %q: %v", line, s.output.Err())
	require.Equal(s.t, line, s.output.Text())
}

// stop stops the script in the background, with a grace period of an hour of which some has passed.
func (s *script) stop(passed time.Duration) (finish func() *Shutdown) {
	shutdown := &Shutdown{Grace: time.Hour, Began: time.Now().Add(-passed)}
	ctx := wait.Context(s.t)
	stopped := make(chan error, 1)
	go func() { stopped <- s.StopGracefully(ctx, syscall.SIGTERM, shutdown, func() {}) }()

	return func() *Shutdown {
		s.t.Helper()
		require.NoError(s.t, <-stopped)
		return shutdown
	}
}

func TestWorkerFinishesItsTask(t *testing.T) {
	shapes := map[string]struct {
		script    string
		signalled int
	}{
		"with exec":         {"exec " + drain + task, 1},
		"without exec":      {drain + task + "; exit", 2},
		"shell pipeline":    {"exec " + drain + pipelineTask, 1},
		"behind an init":    {"exec " + forward + drain + task, 1},
		"shell with a trap": {"trap : TERM; " + drain + task + "; exit", 2},

		// As under "npm start", the signal that is passed on ends only the shell.
		"shell behind a wrapper": {`export TASK="` + task + `"; exec ` + forward + `sh -c '` + drain + `sh -c "$TASK"; exit'`, 2},
	}
	for name, shape := range shapes {
		t.Run(name, func(t *testing.T) {
			s := startScript(t, shape.script)
			finish := s.stop(0)
			s.expect("draining")

			require.NoError(t, s.input.Close())
			s.expect("finished")
			require.Len(t, finish().Signalled, shape.signalled)
		})
	}
}

func TestWorkerFinishesItsTaskInACgroup(t *testing.T) {
	delegate(t, testCgroup(t))
	TestWorkerFinishesItsTask(t)
}

func TestOrphansGetTheSignal(t *testing.T) {
	s := startScript(t, "exec "+abandon+abandon+task)
	require.Len(t, s.stop(0)().Signalled, 3)
}

func TestTheRestGetTheSignalWithAFifthOfTheGraceLeft(t *testing.T) {
	s := startScript(t, "exec "+drain+task)
	finish := s.stop(48*time.Minute - 100*time.Millisecond)
	require.Len(t, finish().Signalled, 2)
}

func TestCommandsOfATrapGetNoSignal(t *testing.T) {
	s := startScript(t, `trap "sleep 0.1; sleep 0.1 && echo cleaned; exit" TERM; `+task)
	finish := s.stop(0)
	s.expect("cleaned")
	require.Len(t, finish().Signalled, 2)
}

func TestCleanupGetsNoSignal(t *testing.T) {
	const cleanup = "echo cleaning; sleep 0.2 && echo cleaned"
	traps := map[string]string{
		"in the foreground": cleanup + "; exit",
		"in the background": "(" + cleanup + ") & exit",
	}
	for name, trap := range traps {
		text := `trap "` + trap + `" TERM; ` + task

		for _, passed := range []time.Duration{0, 50 * time.Minute} {
			t.Run(fmt.Sprint(name, " after ", passed), func(t *testing.T) {
				s := startScript(t, text)
				finish := s.stop(passed)
				s.expect("cleaning")
				s.expect("cleaned")
				require.Len(t, finish().Signalled, 2)
			})
		}

		t.Run(name+" after a restart", func(t *testing.T) {
			s := startScript(t, text)
			ctx, interrupt := context.WithCancel(t.Context())
			first := &Shutdown{Grace: time.Hour, Began: time.Now()}
			require.ErrorIs(t, s.StopGracefully(ctx, syscall.SIGTERM, first, interrupt), context.Canceled)
			s.expect("cleaning")

			stored, err := json.Marshal(first)
			require.NoError(t, err)
			var next Shutdown
			require.NoError(t, json.Unmarshal(stored, &next))
			next.Began = next.Began.Add(-50 * time.Minute)
			require.NoError(t, Find(s.id).StopGracefully(wait.Context(t), syscall.SIGTERM, &next, func() {}))
			s.expect("cleaned")
		})
	}
}

func TestCommandThatStartsJustBeforeTheSignalGetsIt(t *testing.T) {
	for name, trap := range map[string]string{"without a trap": "", "with a trap": "trap exit TERM; "} {
		t.Run(name, func(t *testing.T) {
			s := startScript(t, trap+`echo ready; read line; sh -c 'echo started; read line'; exit`)
			scanned := s.members()
			_, err := fmt.Fprintln(s.input)
			require.NoError(t, err)
			s.expect("started")

			shutdown := &Shutdown{Grace: time.Hour, Began: time.Now()}
			require.True(t, shutdown.signalOnce(t.Context(), scanned, nil, syscall.SIGTERM, func() {}))
			require.Equal(t, trap != "", shutdown.CleanupTicks != 0, "only a trap can start a cleanup")
			require.NoError(t, s.StopGracefully(wait.Context(t), syscall.SIGTERM, shutdown, func() {}))
			require.Len(t, shutdown.Signalled, 2)
		})
	}
}

func TestScriptThatKeepsStartingCommandsEnds(t *testing.T) {
	s := startScript(t, `echo ready; for i in $(seq 200); do sleep 3600 & done; wait`)
	s.stop(0)()
	require.False(t, s.output.Scan())
	require.NoError(t, s.output.Err(), "a command still holds the output")
}

func TestReaderOfAPipeOutlivesTheWriter(t *testing.T) {
	// The reader says that the script is ready, so that both ends of the pipe are in place.
	const reader = `{ read line; echo $line; cat; }`
	s := startScript(t, drain+task+" | "+reader)
	finish := s.stop(0)
	s.expect("draining")

	require.NoError(t, s.input.Close())
	s.expect("finished")
	finish()
}

func TestReaderThatIgnoresTheEndOfItsInputGetsTheSignal(t *testing.T) {
	s := startScript(t, task+` | { read line; echo $line; exec sleep 3600; }`)
	require.Len(t, s.stop(0)().Signalled, 3)
}

func TestNoProcessGetsTheSignalTwice(t *testing.T) {
	s := startScript(t, "exec "+drain+task)
	shutdown := &Shutdown{Grace: time.Hour, Began: time.Now()}
	ctx, interrupt := context.WithCancel(t.Context())
	require.ErrorIs(t, s.StopGracefully(ctx, syscall.SIGTERM, shutdown, interrupt), context.Canceled)
	s.expect("draining")

	// The next run leaves the worker alone, also when all processes are due.
	running := Find(s.id).members()
	require.Len(t, running, 2)
	require.False(t, shutdown.signalOnce(t.Context(), shutdown.topmost(running, nil), nil, syscall.SIGTERM, func() {}))
	require.False(t, shutdown.signalOnce(t.Context(), running[:1], nil, syscall.SIGTERM, func() {}))
	require.True(t, shutdown.signalOnce(t.Context(), running, nil, syscall.SIGTERM, func() {}))
	require.False(t, shutdown.signalOnce(t.Context(), running, nil, syscall.SIGTERM, func() {}))
}
