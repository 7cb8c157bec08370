package apps

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// A killed process is restarted every time, and other apps are unaffected.
func TestRestartAfterEveryKill(t *testing.T) {
	r := newRig(t)
	release := r.script(1, idle)
	release.Spec.Handles = []string{"resize"}
	r.m.Apply(&api.AppSet{Apps: []api.AppTask{
		{AppRef: api.AppRef{Name: "other"}, Run: r.script(1, idle), Step: 1},
		{AppRef: shop, Run: release, Step: 1},
	}})

	s := r.await(healthy)
	for n := 1; n <= 4; n++ {
		require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
		s = r.await(replaced(s))
		require.Equal(t, n, s.Restarts)
		require.Equal(t, "the process ended: signal 9 (killed)", s.Message)
		_, _, running := r.m.Processor("resize")
		require.True(t, running)
	}

	var other api.InstanceReport
	wait.For(t, "the other app to be healthy", func() bool {
		r.with(func() { other = r.reports[len(r.reports)-1].Instances[0] })
		return healthy(other)
	})
	require.Equal(t, "other", other.Name)
	require.Zero(t, other.Restarts)
}

// supervisor#1101: the children of a killed wrapper end before the restart.
func TestChildrenEndBeforeTheRestart(t *testing.T) {
	r := newRig(t)
	s := r.deploy(1, r.script(1, "sleep 600 & echo $!; wait"))
	child := r.awaitLog(1)[0]

	require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
	r.await(replaced(s))
	require.False(t, alive(child))
}

// supervisor#487: the agent never gives up, and the backoff has a limit.
func TestRunsOnceTheCauseIsGone(t *testing.T) {
	r := newRig(t)
	r.apply(api.AppTask{Step: 1, Run: r.script(1, `test -e "$NEKOQ_DATA_DIR/fixed" && `+idle)})
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceCrashing && s.Restarts >= 20 })

	r.touch(dataDir, "fixed")
	r.await(func(s api.InstanceReport) bool { return healthy(s) && s.StepDone && s.StepError == "" })

	for failures, want := range map[int]time.Duration{1: 100 * time.Millisecond, 2: 200 * time.Millisecond, 7: 5 * time.Second, 1e6: 5 * time.Second} {
		require.Equal(t, want, defaultTimings.backoff(failures))
	}
}

func TestCrashLoopAndUnchangedStateAreNotReported(t *testing.T) {
	r := newRig(t, func(t *timings) { t.crashReports = time.Hour })
	release := r.script(1, "echo start; exit 1")
	release.Spec.Update.HealthyFor = operation.Duration(time.Hour)
	task := api.AppTask{Step: 1, Run: release}
	r.apply(task)
	r.await(func(s api.InstanceReport) bool { return s.StepError != "" })

	r.apply(task)
	r.awaitLog(20)
	var before int
	r.with(func() { before = len(r.reports) })
	require.LessOrEqual(t, before, 6, "pending, the first two runs and the failed step")

	r.m.Reconnected()
	r.await(func(s api.InstanceReport) bool { return s.Restarts >= 10 }) // the status can lag behind the output
}

func TestRecentCrashesMakeARunningAppCrashing(t *testing.T) {
	r := newRig(t, func(t *timings) { t.stableAfter = 0 }) // every run is long enough to reset the backoff
	s := r.deploy(1, r.script(1, idle))

	// The last agent has seen two crashes, minutes apart.
	r.m.Close()
	var stored record
	text, err := os.ReadFile(r.path(processFile))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &stored))
	stored.Crashes = crashes{time.Now().Add(-4 * time.Minute), time.Now().Add(-2 * time.Minute)}
	text, _ = json.Marshal(&stored)
	require.NoError(t, os.WriteFile(r.path(processFile), text, 0o600))
	r.open()
	r.await(healthy)

	require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
	s = r.await(func(next api.InstanceReport) bool { return next.PID != 0 && next.PID != s.PID })
	require.Equal(t, api.InstanceCrashing, s.State)

	r.deploy(2, r.script(2, idle)) // a new release starts with a clean record
}

func TestNextAgentReportsThatOutputIsLostWithTheDeletedLogs(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, idle))
	require.NoError(t, os.RemoveAll(r.path(logsDir)))

	r.restartAgent()
	require.Contains(t, r.await(healthy).Message, "its output is lost")
	require.Empty(t, r.deploy(2, r.script(1, idle)).Message)
}

func TestFailedStartsCountAsRestarts(t *testing.T) {
	r := newRig(t)
	release := r.script(1, idle)
	s := r.deploy(1, release)

	programs, err := filepath.Glob(r.path(releasesDir, "*", "run"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(programs[0]))
	require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceCrashing && s.Restarts >= loopCrashes })
}

func TestRestartForTooMuchMemory(t *testing.T) {
	r := newRig(t, func(t *timings) { t.grace = time.Second }) // a child that is forked during the stop gets no SIGTERM
	release := r.script(1, `mkdir "$NEKOQ_DATA_DIR/once" || `+idle+"\ndd if=/dev/zero bs=32M count=1 | sleep 600")
	release.Spec.Restart.Memory = "16MiB"
	r.apply(api.AppTask{Step: 1, Run: release})

	s := r.await(func(s api.InstanceReport) bool { return healthy(s) && s.Restarts == 1 })
	require.Contains(t, s.Message, "more than the limit of 16MiB")
}

// The file may also change while the agent is not running.
func TestRestartForAChangedFile(t *testing.T) {
	r := newRig(t)
	file := filepath.Join(r.dir, "shop.conf")
	release := r.script(1, idle)
	release.Spec.Restart.OnChange = []string{file}
	s := r.deploy(1, release)

	require.NoError(t, os.WriteFile(file, nil, 0o600))
	s = r.await(replaced(s))
	require.Equal(t, file+" changed", s.Message)

	r.m.Close()
	require.NoError(t, os.WriteFile(file, []byte("more"), 0o600))
	r.open()
	require.Equal(t, 2, r.await(replaced(s)).Restarts)
}

func TestRestartForFailedChecks(t *testing.T) {
	r := newRig(t)
	release := r.server(1)
	release.Spec.Restart.Unhealthy = 3
	old := r.deploy(1, release)

	r.touch(dataDir, "sick")
	s := r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceStarting })
	require.Equal(t, "3 health checks failed in a row: GET /health: status 503", s.Message)
	require.False(t, alive(old.PID))

	require.NoError(t, os.Remove(r.path(dataDir, "sick")))
	require.Equal(t, s.PID, r.await(healthy).PID, "checks of a starting app do not count")
}

func TestListedOnlyWhileHealthyAndNotInMaintenance(t *testing.T) {
	r := newRig(t)
	s := r.deploy(1, r.server(1))
	entry := r.awaitListed(true)
	require.Equal(t, []any{"web1", []string{"127.0.0.1"}, s.Port}, []any{entry.ID, entry.Addresses, entry.Port})

	r.touch(dataDir, "sick")
	r.awaitListed(false)
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceUnhealthy })
	require.NoError(t, os.Remove(r.path(dataDir, "sick")))
	r.awaitListed(true)

	r.m.SetMaintenance(true)
	r.awaitListed(false)
	r.restartAgent()
	r.await(healthy)
	r.with(func() { require.Empty(t, r.listed) })
	r.m.SetMaintenance(false)
	r.awaitListed(true)
	require.Equal(t, s.PID, r.await(healthy).PID)
}

func TestDeregistersBeforeTheStop(t *testing.T) {
	r := newRig(t, func(t *timings) { t.drain = 100 * time.Millisecond })
	s := r.deploy(1, r.server(1))
	r.awaitListed(true)
	aliveThen := make(chan bool, 1)
	r.with(func() { r.onDelist = func() { aliveThen <- alive(s.PID) } })

	r.apply(api.AppTask{Step: 2})
	require.True(t, <-aliveThen)
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceStopped })
	require.False(t, alive(s.PID))
}

// The process is the same after a restart of the agent, and is gone after a stop (nomad#5593).
func TestAdoptThenRemove(t *testing.T) {
	r := newRig(t)
	release := r.script(1, `echo kept >"$NEKOQ_DATA_DIR/file"; sleep 600 & echo $!; wait`)
	release.Spec.Uses = []string{"orders"}
	before := r.deploy(1, release)
	child := r.awaitLog(1)[0]
	var sequence int64
	r.with(func() { sequence = r.reports[len(r.reports)-1].Sequence })

	r.restartAgent()
	after := r.await(healthy)
	require.True(t, before.Started.Equal(after.Started))
	after.Started = before.Started
	require.Equal(t, before, after)
	r.with(func() {
		require.Greater(t, r.reports[0].Sequence, sequence)
		require.Equal(t, []string{"orders"}, r.served[shop])
	})

	r.m.Apply(&api.AppSet{})
	r.await(func(s api.InstanceReport) bool { return s.Name == "" })
	require.False(t, alive(before.PID) || alive(child))
	left, err := filepath.Glob(r.path("*"))
	require.NoError(t, err)
	require.Equal(t, []string{r.path(dataDir)}, left)
	r.with(func() { require.Empty(t, r.served) })
}

// nomad#23969: after a reboot the app starts from disk, and the new owner of its PID is left alone.
func TestRebootWithAReusedPID(t *testing.T) {
	r := newRig(t)
	old := r.deploy(1, r.script(1, idle))
	r.m.Close()
	require.NoError(t, syscall.Kill(old.PID, syscall.SIGKILL))

	unrelated := exec.Command("sleep", "600")
	unrelated.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, unrelated.Start())
	defer func() { _, _ = unrelated.Process.Kill(), unrelated.Wait() }()

	var saved record
	text, err := os.ReadFile(r.path(processFile))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &saved))
	saved.Process.PID, saved.Process.Boot = unrelated.Process.Pid, "the last boot"
	text, _ = json.Marshal(saved)
	require.NoError(t, os.WriteFile(r.path(processFile), text, 0o600))

	r.open()
	require.NotEqual(t, unrelated.Process.Pid, r.await(replaced(old)).PID)
	r.m.Apply(&api.AppSet{})
	r.await(func(s api.InstanceReport) bool { return s.Name == "" })
	require.True(t, alive(unrelated.Process.Pid))
}

func TestUnrecordedProcessDoesNotRunTwice(t *testing.T) {
	r := newRig(t)
	old := r.deploy(1, r.script(1, "echo ready; sleep 600"))
	r.awaitLog(1)
	r.m.Close()
	require.NoError(t, os.Remove(r.path(processFile)))

	r.open()
	r.await(replaced(old))
	require.False(t, alive(old.PID))
}

// nomad#17974, nomad#4151: losing the cluster restarts nothing, and supervision goes on without it.
func TestClusterAway(t *testing.T) {
	r := newRig(t)
	release := r.server(1)
	s := r.deploy(1, release)

	r.with(func() { r.away = true })
	r.restartAgent()
	r.with(func() { r.away = false })
	r.m.Reconnected()
	r.apply(api.AppTask{Run: release, Step: 1})
	r.awaitListed(true)
	require.Equal(t, s.PID, r.await(healthy).PID)

	r.with(func() { r.away = true })
	require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))
	wait.For(t, "the process to end", func() bool { return !alive(s.PID) })
	wait.For(t, "the check to pass", func() bool {
		return probe(t.Context(), "127.0.0.1:"+strconv.Itoa(s.Port), release.Spec.Service.Check) == nil
	})
	r.with(func() { r.away = false })
	require.Equal(t, 1, r.await(replaced(s)).Restarts)
}

// nomad#11278: an app that writes much while no agent runs does not block.
func TestOutputWithoutAnAgent(t *testing.T) {
	r := newRig(t)
	r.deploy(1, r.script(1, `cd "$NEKOQ_DATA_DIR"; until [ -e go ]; do sleep 0.02; done; seq 300000; touch written; `+idle))
	r.m.Close()

	r.touch(dataDir, "go")
	wait.For(t, "the file that the app writes", func() bool { _, err := os.Stat(r.path(dataDir, "written")); return err == nil })
	r.open()
	require.Equal(t, "300000", r.awaitLog(1000)[999])
	require.Contains(t, r.m.ReadLog(&api.LogQuery{AppRef: api.AppRef{Name: "nope"}}).Error, "not on this host")
}

func TestEnvironment(t *testing.T) {
	r := newRig(t)
	release := r.script(7, `echo "$DB $ORDERS_URL $NEKOQ_APP $NEKOQ_HOST $NEKOQ_RELEASE $NEKOQ_DATA_DIR"; tr '\0' '\n' </proc/$$/environ | wc -l; `+idle)
	release.Env, release.Spec.Uses = map[string]string{"DB": "secret"}, []string{"orders"}
	r.deploy(1, release)
	require.Equal(t, []string{"secret http://orders shop web1 7 " + r.path(dataDir), "16"}, r.awaitLog(2))
}

func TestAppThatIsOnlyASidecar(t *testing.T) {
	r := newRig(t)
	release := r.script(1, "")
	release.Package, release.Spec.Command, release.Spec.Uses = nil, nil, []string{"orders"}
	require.Zero(t, r.deploy(1, release).PID)

	r.restartAgent()
	r.await(healthy)
	r.with(func() { require.Equal(t, []string{"orders"}, r.served[shop]) })
}

func TestProcessorSocketFitsItsLimit(t *testing.T) {
	r := newRig(t)
	r.m.Close()
	r.dir = filepath.Join(r.dir, strings.Repeat("d", 100))
	r.open()
	release := r.script(1, "echo $NEKOQ_PROCESSOR_SOCKET; "+idle)
	release.Spec.Handles = []string{"resize"}
	r.deploy(1, release)

	socket, known, running := r.m.Processor("resize")
	require.True(t, known && running)
	require.Equal(t, r.awaitLog(1)[0], socket)
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	require.NoError(t, listener.Close())
	_, known, _ = r.m.Processor("crop")
	require.False(t, known)

	r.apply(api.AppTask{Step: 2})
	r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceStopped })
	require.NoDirExists(t, filepath.Dir(socket))
}

func TestRunsAsItsUserAndReachesOnlyItsOwnFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing users needs root")
	}
	r := newRig(t)
	r.deploy(1, r.script(1, `echo first >"$NEKOQ_DATA_DIR/file"; echo ready; `+idle))
	r.awaitLog(1)

	release := r.script(2, `
		cd "$NEKOQ_DATA_DIR"
		echo "$(id -un)" $(echo second >>file; cat file) $(
			for f in ../state.json ../logs ../releases .. ../../host.json ../releases/$OLD; do test -r $f && echo $f; done)
		`+idle)
	old, err := os.ReadDir(r.path(releasesDir))
	require.NoError(t, err)
	release.Spec.User, release.Env = "nobody", map[string]string{"OLD": old[0].Name()}
	r.deploy(2, release)
	require.Equal(t, "nobody first second", r.awaitLog(2)[1])

	require.NoError(t, os.Chmod(r.dir, 0o700))
	r.apply(api.AppTask{Run: release, Step: 2, Stage: release})
	require.Contains(t, r.await(func(s api.InstanceReport) bool { return s.Staged == 2 }).StageError, "user nobody cannot enter "+r.dir)
}

func TestAppIsStoppedWhenTheAllowListNoLongerHasIt(t *testing.T) {
	r := newRig(t)
	old := r.deploy(1, r.script(1, idle))

	r.m.Close()
	r.with(func() { r.denied = true })
	r.open()
	s := r.await(func(s api.InstanceReport) bool { return s.State == api.InstanceCrashing })
	require.Equal(t, "not in the allow-list", s.Message)
	require.False(t, alive(old.PID))
}

func TestAnotherProcessOnThePortDoesNotPassTheCheck(t *testing.T) {
	r := newRig(t)
	other, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer other.Close()

	release := r.script(1, idle)
	release.Spec.Service = &api.ServiceSpec{Port: other.Addr().(*net.TCPAddr).Port}
	release.Spec = release.Spec.WithDefaults()
	r.apply(api.AppTask{Step: 1, Run: release})
	s := r.await(func(s api.InstanceReport) bool { return s.StepError != "" || s.StepDone })
	require.Contains(t, s.StepError, "is in use by another process")
	require.Zero(t, s.PID)

	require.NoError(t, other.Close())
	r.await(func(s api.InstanceReport) bool { return s.PID != 0 })
}

func TestDaemonIsToldToStayInTheForeground(t *testing.T) {
	r := newRig(t)
	r.apply(api.AppTask{Step: 1, Run: r.script(1, "exit 0")})
	require.Contains(t, r.await(func(s api.InstanceReport) bool { return s.Restarts > 0 }).Message, "stay in the foreground")
}

func TestDeletedReleaseIsPreparedAgain(t *testing.T) {
	r := newRig(t)
	s := r.deploy(1, r.script(1, "echo ready; "+idle))
	r.awaitLog(1)
	r.with(func() {
		r.downloadErr = &os.PathError{Op: "write", Path: r.path(releasesDir, "x.partial"), Err: syscall.ENOSPC}
	})
	require.NoError(t, os.RemoveAll(r.path(releasesDir)))
	require.NoError(t, syscall.Kill(s.PID, syscall.SIGKILL))

	failed := r.await(func(s api.InstanceReport) bool { return strings.HasPrefix(s.Message, "download") })
	require.Equal(t, "download the package: cannot write to "+r.path()+": no space left on device; free some disk space", failed.Message)
	r.with(func() { r.downloadErr = nil })
	r.await(replaced(s))
	r.awaitLog(2)
}

func TestDamagedRecordIsReported(t *testing.T) {
	r := newRig(t)
	old := r.deploy(1, r.script(1, "echo ready; sleep 600"))
	r.awaitLog(1)
	r.m.Close()
	r.touch(processFile)

	r.open()
	require.Contains(t, r.await(replaced(old)).Message, "process.json was damaged")
}

func TestStoppedProcessorKeepsItsTypes(t *testing.T) {
	r := newRig(t)
	release := r.script(1, idle)
	release.Spec.Handles = []string{"resize"}
	r.deploy(1, release)
	stopped := func(s api.InstanceReport) bool { return s.State == api.InstanceStopped }
	r.apply(api.AppTask{Step: 2})
	r.await(stopped)

	r.restartAgent()
	r.await(stopped)
	_, known, running := r.m.Processor("resize")
	require.True(t, known && !running)
}
