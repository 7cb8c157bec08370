package apps

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/datafile"
	"nekoq/services/operation"
)

// A process is stopped as its own release says, also by the next agent.
func TestStopSignalAndGracePeriod(t *testing.T) {
	r := newRig(t, func(t *timings) { t.grace = 0 })
	polite := r.script(1, `exec 2>&-; trap 'sleep 0.1; echo drained; exit' USR1; echo ready; while :; do sleep 0.05; done`)
	polite.Spec.Stop = api.StopSpec{Signal: "usr1", Grace: operation.Duration(time.Hour)}
	stubborn := r.script(2, `trap '' TERM; echo ready; exec sleep 600`)
	stubborn.Spec.Stop.Grace = operation.Duration(time.Millisecond)

	r.deploy(1, polite)
	r.awaitLog(1)
	r.restartAgent()
	s := r.deploy(2, stubborn)
	require.Equal(t, []string{"ready", "drained", "ready"}, r.awaitLog(3))

	r.timings.grace = time.Hour
	r.restartAgent()
	r.deploy(3, r.script(3, idle))
	require.False(t, alive(s.PID))
}

// The script ends at the signal, and its worker, which reports each signal, is still draining when the agent restarts.
func TestNextAgentContinuesAStop(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, `exec 2>&-
		sh -c 'trap "echo signalled" TERM; echo ready; until [ -e "$NEKOQ_DATA_DIR/done" ]; do sleep 0.05; done; echo drained'
		exit`))
	r.awaitLog(1)
	r.apply(api.AppTask{Step: 2})
	r.awaitLog(2)

	r.restartAgent()
	r.await(func(s api.InstanceReport) bool { return s.Release == 1 })
	r.touch(dataDir, "done")
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceStopped })
	require.Equal(t, []string{"ready", "signalled", "drained"}, r.awaitLog(3))
}

// withPool is the rest of a script whose child reports SIGTERM. The child prints its PID once it is ready.
const withPool = `exec 2>&-
	sh -c 'trap "echo child signalled; exit" TERM; echo $$; while :; do sleep 0.05; done' &
	while :; do wait; done`

func TestMainFirstSignalsTheOthersOnceTheMainProcessHasEnded(t *testing.T) {
	r := newRig(t)
	release := r.script(1, "trap 'sleep 0.3; echo main drained; exit' TERM; "+withPool)
	release.Spec.Stop.MainFirst = true
	r.deploy(1, release)
	r.awaitLog(1)

	r.restartAgent()
	r.deploy(2, r.script(2, idle))
	require.Equal(t, []string{"main drained", "child signalled"}, r.awaitLog(3)[1:])
}

func TestMainFirstKillsAllAtTheEndOfTheGracePeriod(t *testing.T) {
	r := newRig(t)
	release := r.script(1, "trap : TERM; "+withPool)
	release.Spec.Stop = api.StopSpec{MainFirst: true, Grace: operation.Duration(300 * time.Millisecond)}
	main := r.deploy(1, release)
	child := r.awaitLog(1)[0]

	r.deploy(2, r.script(2, "echo next; "+idle))
	require.False(t, alive(main.PID))
	require.False(t, alive(child))
	require.Equal(t, []string{child, "next"}, r.awaitLog(2))
}

// An agent of protocol 1 saves a release that it rejects, but without stop.main_first.
func TestUpgradedAgentRunsNoReleaseThatItsPredecessorRejected(t *testing.T) {
	r := newRig(t)
	release := r.script(1, idle)
	release.Protocol, release.Error = 2, "the agent is too old"

	r.m.Close()
	require.NoError(t, os.MkdirAll(r.path(), 0o711))
	require.NoError(t, datafile.SaveJSON(r.path(stateFile), &state{Task: api.AppTask{AppRef: shop, Step: 1, Run: release}}))
	r.open()
	s := r.await(func(s api.InstanceReport) bool { return s.StepError != "" || s.PID != 0 })
	require.Equal(t, release.Error, s.StepError)

	release.Spec.Stop.MainFirst = true
	r.deploy(1, release)
}

func TestFaultIsReportedDuringTheGracePeriod(t *testing.T) {
	r := newRig(t)
	release := r.script(1, "trap '' TERM; dd if=/dev/zero bs=32M count=1 | sleep 600")
	release.Spec.Restart.Memory, release.Spec.Stop.Grace = "16MiB", operation.Duration(time.Hour)
	r.apply(api.AppTask{Step: 1, Run: release})

	s := r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceUnhealthy })
	require.Contains(t, s.Message, "more than the limit")
	require.True(t, alive(s.PID))
}

func TestStopAllIsNoCrash(t *testing.T) {
	r := newRig(t)
	polite := r.script(1, `exec 2>&-; trap 'sleep 0.1; echo drained; exit' USR1; echo ready; while :; do sleep 0.05; done`)
	polite.Spec.Stop = api.StopSpec{Signal: "usr1", Grace: operation.Duration(time.Hour)}
	first := r.deploy(1, polite)
	r.awaitLog(1)

	r.m.StopAll()
	require.False(t, alive(first.PID))

	r.restartAgent()
	second := r.await(replaced(first))
	require.Zero(t, second.Restarts)
	require.Empty(t, second.Message)
	require.Equal(t, []string{"ready", "drained", "ready"}, r.awaitLog(3))
}

func TestStopAllDuringATrialUndoesIt(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	fatal := r.script(2, idle)
	fatal.Spec.Update.HealthyFor = operation.Duration(time.Hour)
	r.apply(api.AppTask{Run: fatal, Step: 2, MayUndo: true})
	r.await(func(s api.InstanceReport) bool { return s.Release == 2 && s.PID != 0 })

	r.m.StopAll()
	r.restartAgent()
	r.await(undoneTo(1))
}
