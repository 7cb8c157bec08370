package proctree

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

const report = `env PROCTREE_TEST_ROLE=report "$SELF"`

// reportSignals prints the signals that it gets, until SIGUSR1 ends it.
func reportSignals() {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGUSR1)
	fmt.Println("ready")

	for {
		select {
		case received := <-signals:
			fmt.Println(received)
		case <-end:
			signal.Stop(signals) // waits for the signals that are on their way
			for len(signals) > 0 {
				fmt.Println(<-signals)
			}
			os.Exit(0)
		}
	}
}

// expectOneSignal waits until the reporting program has had a signal, and the trap has said that it is done.
// It then ends the program, which must have had no other signal.
func (s *script) expectOneSignal(signal syscall.Signal, trapOutput ...string) {
	s.t.Helper()
	var lines []string
	for len(lines) < 1+len(trapOutput) && s.output.Scan() {
		lines = append(lines, s.output.Text())
	}

	members := Find(s.id).members()
	i := slices.IndexFunc(members, func(p process) bool {
		arguments, _ := readProc(p.pid, "cmdline")
		return strings.Contains(arguments, ".test") && !p.isShell()
	})
	require.GreaterOrEqual(s.t, i, 0, "the program has ended, after the output %q", lines)
	members[i].signal(syscall.SIGUSR1)

	for s.output.Scan() {
		lines = append(lines, s.output.Text())
	}
	require.NoError(s.t, s.output.Err())
	require.ElementsMatch(s.t, append(trapOutput, signal.String()), lines)
}

func TestProgramOfAScriptWithATrapGetsOneSignal(t *testing.T) {
	const background = "; " + report + " & p=$!; wait"
	const forwarder = `trap 'kill $p; echo done; wait $p' TERM` + background
	done := []string{"done"}
	scripts := map[string]struct {
		text       string
		trapOutput []string
	}{
		"forwards and waits":       {forwarder, done},
		"forwards and exits":       {`trap 'kill $p; echo done' TERM` + background, done},
		"forwards after a command": {`trap 'sleep 0.05; kill $p; echo done; wait $p' TERM` + background, done},
		"forwards at its exit":     {`trap exit TERM; trap 'sleep 0.05; kill $p; echo done' EXIT` + background, done},
		"forwards and polls":       {`trap 'kill $p; echo done; while kill -0 $p; do sleep 0.01; done' TERM` + background, done},
		"forwards to a forwarder":  {`trap 'kill $p; wait $p' TERM; (` + forwarder + `) & p=$!; wait`, done},
		"forwards to a subshell":   {`trap 'kill $p; echo done; wait $p' TERM; (` + report + `; exit) & p=$!; wait`, done},

		"only cleans up":            {`trap 'sleep 0.05; echo done; exit' TERM` + background, done},
		"only waits":                {`trap 'echo done; wait $p' TERM` + background, done},
		"has only a trap for exit":  {`trap : EXIT; ` + report + `; exit`, nil},
		"runs it in the foreground": {`trap exit TERM; ` + report + `; exit`, nil},
		"has job control":           {`set -m; trap 'exit' TERM` + background, nil},
	}

	for _, shell := range []string{"sh", "bash"} {
		for name, script := range scripts {
			t.Run(shell+" "+name, func(t *testing.T) {
				if _, err := exec.LookPath(shell); err != nil {
					t.Skip(err)
				}
				t.Setenv("SCRIPT", script.text)
				s := startScript(t, "exec "+shell+` -c "$SCRIPT"`)

				finish := s.stop(0)
				s.expectOneSignal(syscall.SIGTERM, script.trapOutput...)
				finish()
			})
		}
	}
}

func TestTrapThatWaitsForAForegroundCommandMayForward(t *testing.T) {
	for _, shell := range []string{"sh", "bash"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			t.Setenv("SCRIPT", `trap 'kill $p; echo done; wait $p; exit' TERM; `+report+` & p=$!; while kill -0 $p; do sleep 1000; done`)
			s := startScript(t, "exec "+shell+` -c "$SCRIPT"`)
			isSleep := func(p process) bool { return p.program() == "sleep" }
			wait.For(t, "the loop", func() bool { return slices.ContainsFunc(Find(s.id).members(), isSleep) })

			finish := s.stop(0)
			s.expectOneSignal(syscall.SIGTERM, "done")
			finish()
		})
	}
}

func TestTrapMaySendAnotherSignalInPlaceOfOurs(t *testing.T) {
	s := startScript(t, `trap 'kill -INT $p; echo done; wait $p' TERM; `+report+` & p=$!; wait`)
	finish := s.stop(0)
	s.expectOneSignal(syscall.SIGINT, "done")
	finish()
}

func TestLongTrapDoesNotKeepTheSignalFromTheProgram(t *testing.T) {
	s := startScript(t, `trap 'sh -c "read line"; exit' TERM; `+report+` & wait`)
	finish := s.stop(0)
	s.expect(syscall.SIGTERM.String())

	require.NoError(t, s.input.Close())
	Find(s.id).Kill()
	finish()
}

func TestProgramThatAnEarlierRunLeftPausedContinues(t *testing.T) {
	s := startScript(t, `trap 'kill $p; echo done' TERM; `+report+` & p=$!; wait`)
	members := s.members()
	pauseBelowTraps(wait.Context(t), members, syscall.SIGTERM)
	require.True(t, members[0].signal(syscall.SIGTERM))
	s.expect("done")

	finish := s.stop(time.Second)
	s.expectOneSignal(syscall.SIGTERM)
	finish()
}

func TestSignalToAShellIsSavedBeforeItsCommandsContinue(t *testing.T) {
	s := startScript(t, `trap 'kill $p; wait $p' TERM; `+report+` & p=$!; wait`)
	members := s.members()
	shutdown := &Shutdown{Began: time.Now(), Grace: time.Hour}

	var saved []map[int]uint64
	save := func() { saved = append(saved, maps.Clone(shutdown.Signalled)) }
	shutdown.signalOnce(wait.Context(t), members, nil, syscall.SIGTERM, save)
	require.Equal(t, []map[int]uint64{{s.id.PID: s.id.StartTicks}}, saved)
	s.expectOneSignal(syscall.SIGTERM)
}
