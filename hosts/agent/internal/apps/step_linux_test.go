package apps

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

func undoneTo(release uint64) func(api.InstanceReport) bool {
	return func(s api.InstanceReport) bool { return s.StepError != "" && s.Release == release && healthy(s) }
}

// Staging disturbs nothing, and a rollback needs no download.
func TestStageSwitchAndRollBack(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	second, third := r.script(2, idle), r.script(3, idle)
	old := r.deploy(2, second)

	r.apply(api.AppTask{Run: second, Step: 2, Stage: third})
	s := r.await(func(s api.InstanceReport) bool { return s.Staged == 3 })
	require.Empty(t, s.StageError)
	require.Equal(t, old.PID, s.PID)

	r.with(func() { r.away = true })
	r.apply(api.AppTask{Run: third, Step: 3})
	wait.For(t, "the old process to end", func() bool { return !alive(old.PID) })
	r.with(func() { r.away = false })
	r.await(func(s api.InstanceReport) bool { return s.Release == 3 && s.StepDone })
	kept, err := os.ReadDir(r.path(releasesDir))
	require.NoError(t, err)
	require.Len(t, kept, 2)

	rolledBack := r.deploy(4, second)
	require.EqualValues(t, 2, rolledBack.Release)
	require.NotEqual(t, rolledBack.PID, r.deploy(5, second).PID, "a new step restarts the same release")
	r.with(func() { require.Equal(t, 3, r.downloads) })
}

func TestBadReleaseLeavesTheOldOneRunning(t *testing.T) {
	r := newRig(t)
	good := r.script(1, idle)
	old := r.deploy(1, good)

	sparc := "\x7fELF\x02\x01\x01" + string(make([]byte, 9)) + "\x02\x00\x2b\x00" + string(make([]byte, 44))
	number := uint64(1)
	for want, spoil := range map[string]func(*api.HostRelease){
		"unpack the package": func(x *api.HostRelease) { x.Package = r.upload([]byte("no archive")) },
		"../run":             func(x *api.HostRelease) { x.Package = r.pack("../run", 0o755, "#!/bin/sh") },
		"does not exist":     func(x *api.HostRelease) { x.Package = r.pack("other", 0o755, "#!/bin/sh") },
		"not executable":     func(x *api.HostRelease) { x.Package = r.pack("run", 0o644, "#!/bin/sh") },
		"built for":          func(x *api.HostRelease) { x.Package = r.pack("run", 0o755, sparc) },
		"cannot find user":   func(x *api.HostRelease) { x.Spec.User = "no-such-user" },
		"no package for":     func(x *api.HostRelease) { x.Error = "no package for this platform" },
		"no space left":      func(*api.HostRelease) { r.with(func() { r.downloadErr = syscall.ENOSPC }) },
		"allow-list":         func(*api.HostRelease) { r.with(func() { r.denied = true }) },
	} {
		number++
		bad := r.script(number, idle)
		spoil(bad)

		r.apply(api.AppTask{Run: good, Step: 2*number - 3, Stage: bad})
		require.Contains(t, r.await(func(s api.InstanceReport) bool { return s.Staged == number }).StageError, want)
		r.apply(api.AppTask{Run: bad, Step: 2*number - 2, MayUndo: true})
		require.Contains(t, r.await(undoneTo(1)).StepError, want)

		r.with(func() { r.denied, r.downloadErr = false, nil })
		require.Equal(t, old.PID, r.deploy(2*number-1, good).PID)
	}

	kept, err := os.ReadDir(r.path(releasesDir))
	require.NoError(t, err)
	require.Len(t, kept, 1)
}

func TestDownloadWaitsForTheCluster(t *testing.T) {
	r := newRig(t)
	r.with(func() { r.away = true })
	release := r.script(1, idle)
	r.apply(api.AppTask{Stage: release})
	wait.For(t, "the partial release", func() bool {
		_, err := os.Stat(r.path(releasesDir, new(app).releaseDir(release)+".partial"))
		return err == nil
	})

	r.restartAgent()
	r.with(func() { r.away = false })
	s := r.await(func(s api.InstanceReport) bool { return s.Staged == 1 })
	require.Empty(t, s.StageError)
	require.Equal(t, api.InstancePending, s.State)
}

// nomad#10882: an agent that is cut off undoes a failed step, and remembers that.
func TestUndoWithoutTheCluster(t *testing.T) {
	r := newRig(t)
	good, bad := r.script(1, "echo good; "+idle), r.broken(2)
	r.deploy(1, good)
	r.awaitLog(1)
	r.apply(api.AppTask{Run: good, Step: 1, Stage: bad})
	r.await(func(s api.InstanceReport) bool { return s.Staged == 2 })

	r.with(func() { r.away = true })
	failing := api.AppTask{Run: bad, Step: 2, MayUndo: true}
	r.apply(failing)
	r.awaitLog(2)
	r.with(func() { r.away = false })
	undone := r.await(undoneTo(1))
	require.Equal(t, "the process ended: exit status 3", undone.StepError)

	r.restartAgent()
	r.apply(failing)
	require.Equal(t, undone.PID, r.await(undoneTo(1)).PID)
	require.Equal(t, undone.PID, r.deploy(3, good).PID, "the cluster's rollback finds its work done")
}

func TestStepFailsAtItsDeadline(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	deaf := r.script(2, idle)
	deaf.Spec.Service = r.server(2).Spec.Service
	r.apply(api.AppTask{Stage: deaf, Run: r.script(1, idle), Step: 1})
	r.await(func(s api.InstanceReport) bool { return s.Staged == 2 })

	short := *deaf
	short.Spec.Update.Deadline = operation.Duration(100 * time.Millisecond)
	r.apply(api.AppTask{Run: &short, Step: 2, MayUndo: true})
	require.Contains(t, r.await(undoneTo(1)).StepError, "not healthy within 100ms")
}

// nomad#12940: a failed rollback keeps trying, and goes no further back.
func TestStepWithoutUndoKeepsTrying(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	r.apply(api.AppTask{Run: r.broken(2), Step: 2})

	s := r.await(func(s api.InstanceReport) bool { return s.Restarts >= 5 })
	require.EqualValues(t, 2, s.Release)
	require.NotEmpty(t, s.StepError)
}

// nomad#3052: an app that was deleted and created again does not return to its former life.
func TestNoUndoToAnotherIncarnation(t *testing.T) {
	r := newRig(t)
	old := r.deploy(1, r.script(1, idle))
	r.apply(api.AppTask{Incarnation: 9, Run: r.broken(2), Step: 1, MayUndo: true})

	s := r.await(func(s api.InstanceReport) bool { return s.Incarnation == 9 && s.Restarts >= 5 })
	require.EqualValues(t, 2, s.Release)
	require.False(t, alive(old.PID))
}

// The cluster sends the release of a blocked app with an error, and without its package and environment.
func TestBlockedReleaseKeepsRunning(t *testing.T) {
	r := newRig(t)
	release := r.script(1, idle)
	old := r.deploy(1, release)

	r.apply(api.AppTask{Run: &api.HostRelease{Number: 1, Spec: release.Spec, Error: "blocked"}, Step: 1, Stage: r.script(2, idle)})
	require.Equal(t, old.PID, r.await(func(s api.InstanceReport) bool { return s.Staged == 2 }).PID)

	r.restartAgent()
	require.NoError(t, syscall.Kill(old.PID, syscall.SIGKILL))
	require.EqualValues(t, 1, r.await(replaced(old)).Release)
}

func TestRefusedStepDoesNotBegin(t *testing.T) {
	r := newRig(t)
	good := r.script(1, idle)
	old := r.deploy(1, good)

	r.with(func() { r.refusal = "too late" })
	r.apply(api.AppTask{Run: r.script(2, idle), Step: 2, MayUndo: true})
	require.Equal(t, "too late", r.await(undoneTo(1)).StepError)
	require.Equal(t, old.PID, r.deploy(3, good).PID)
}

// A release that takes its machine down must not do so again after each boot.
func TestRebootDuringATrialUndoesIt(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	fatal := r.script(2, idle)
	fatal.Spec.Update.HealthyFor = operation.Duration(time.Hour)
	r.apply(api.AppTask{Run: fatal, Step: 2, MayUndo: true})
	pid := r.await(func(s api.InstanceReport) bool { return s.Release == 2 && s.PID != 0 }).PID

	r.m.Close()
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	_, _ = syscall.Wait4(pid, nil, 0, nil) // as init would
	r.open()
	r.await(undoneTo(1))
}
