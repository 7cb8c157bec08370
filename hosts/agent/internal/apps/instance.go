package apps

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"nekoq/hosts/agent/internal/applog"
	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/operation"
)

const (
	defaultPath    = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	socketName     = "processor.sock"
	maxSocketBytes = 107 // sun_path without its NUL
)

// record is what the next agent needs to adopt an instance.
type record struct {
	Process    supervise.Identity `json:"process"`
	Generation uint64             `json:"generation"`
	Release    uint64             `json:"release"`
	Started    time.Time          `json:"started"`
	Port       int                `json:"port,omitempty"`
	Socket     string             `json:"socket,omitempty"`
	Files      []fileVersion      `json:"files,omitempty"` // of restart.on_change, at the start
	Stop       api.StopSpec       `json:"stop,omitzero"`
	Restarts   int                `json:"restarts,omitempty"`
	Crashes    crashes            `json:"crashes,omitempty"`
	Message    string             `json:"message,omitempty"`

	Shutdown *supervise.Shutdown `json:"shutdown,omitempty"` // nil unless the processes are being stopped
}

// instance is one run of an app.
type instance struct {
	record
	process *supervise.Process // nil for an app that is only a sidecar
	urls    map[string]string  // of the sidecar, by variable

	health       string // starting, healthy or unhealthy
	healthySince time.Time
	checkError   error
	failedChecks int // in a row

	checks   chan error
	breaches chan breach
	cancel   context.CancelFunc
	monitors sync.WaitGroup
}

func (i *instance) hasExited() bool {
	return i.process != nil && wake.IsClosed(i.process.Done())
}

// adopt resumes supervising the process that the last agent left, or else clears away its remains.
func (a *app) adopt() {
	var r record
	text, err := os.ReadFile(a.path(processFile))
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.logger.Warn("cannot read the record of the app's process; restarting the app", "file", a.path(processFile), "error", err)
		r, a.message = record{}, "restarted because "+processFile+" was damaged"
	}

	current := a.Active != nil && r.Generation == a.Generation
	if current {
		a.restarts, a.crashes, a.message = r.Restarts, r.Crashes, r.Message
	} else {
		a.rewindStep()
	}
	a.telemetry.SetRelease(r.Release)
	if a.Generation > 0 {
		if err := a.openLog(); err != nil {
			a.logger.Warn("cannot open the app's log", "error", err)
		}
	}

	_ = supervise.KillStrays(a.m.ctx, a.checkTag()) // fails only after Close
	if r.Shutdown != nil && !a.resumeShutdown(r) {
		return
	}
	process, ok := supervise.Adopt(r.Process)
	if !ok {
		_ = supervise.KillStrays(a.m.ctx, a.tag) // fails only after Close
		if current && r.Process.PID != 0 {
			a.restarts, a.message = a.restarts+1, "the process ended while the agent was not running"
			a.failStep(a.message)
		}
		return
	}

	a.users.Add(process)
	a.logger.Info("adopted the process", "release", r.Release, "pid", r.Process.PID)
	a.instance = &instance{record: r, process: process, health: api.InstanceStarting}
	if !current {
		return // reconcile stops it
	}
	if err := a.m.Allow(a.ref, a.Active.Spec.User); err != nil {
		a.stop()
		return
	}
	if a.instance.urls, err = a.serveSidecar(a.Active); err != nil {
		a.restart(err.Error())
		return
	}
	if a.writesToDeletedSpool(r.Process.PID) {
		a.message = "its output is lost, because its log files were deleted; restart the app"
	}
	a.telemetry.Serve(a.Active.Env)
	a.monitor()
}

// resumeShutdown finishes the stop that the last agent has begun, and reports false if Close interrupts it too.
// A new stop would signal the processes a second time, or kill them at once because their script has ended.
func (a *app) resumeShutdown(r record) bool {
	a.instance = &instance{record: r, process: supervise.AdoptStopping(r.Process), health: api.InstanceStarting}
	a.users.Add(a.instance.process)
	if _, err := a.serveSidecar(a.Active); err != nil {
		a.logger.Warn("the app stops without its sidecar", "error", err)
	}
	a.publish() // the stop can take long

	a.end(r.Shutdown.Grace)
	return a.instance == nil
}

// writesToDeletedSpool reports whether a process has a spool that only the last agent could still read.
func (a *app) writesToDeletedSpool(pid int) bool {
	output, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/1", pid)) // empty if it is unknown
	return strings.HasSuffix(output, filepath.Join(filepath.Base(a.dir), logsDir, applog.SpoolName)+" (deleted)")
}

func (a *app) openLog() error {
	if a.log != nil {
		return nil
	}
	log, err := applog.Open(a.path(logsDir), &a.m.spools, a.logger)
	if err == nil {
		a.telemetry.ShipLogs(log, a.path(logsDir, shippedFile))
	}

	a.m.mu.Lock()
	defer a.m.mu.Unlock()
	a.log = log
	return err
}

// start starts the active release.
func (a *app) start() {
	if _, err := os.Stat(a.workDir(a.Active)); hasDir(a.Active) && errors.Is(err, fs.ErrNotExist) {
		a.logger.Warn("the directory of the release is missing; preparing it again", "release", a.Active.Number)
		a.missing, a.message = true, "the directory of the release was deleted"
		return
	}

	i := &instance{health: api.InstanceStarting}
	i.record = record{Generation: a.Generation, Release: a.Active.Number, Started: time.Now(), Restarts: a.restarts, Message: a.message}
	i.Crashes = a.crashes
	i.Stop = a.Active.Spec.Stop
	if err := a.launch(i); err != nil {
		i.removeSocket()
		if a.m.ctx.Err() == nil { // Close is no fault of the release
			a.failed(err.Error(), 0)
		}
		return
	}

	a.instance = i
	a.monitor()
	if i.process == nil {
		return
	}
	a.logger.Info("started the process", "release", i.Release, "pid", i.Process.PID)
	a.saveRecord()
}

// saveRecord stores the record of the instance. Without one, the next agent finds the process by its tag and restarts it.
func (a *app) saveRecord() {
	text, _ := json.Marshal(&a.instance.record)
	if err := a.m.Reserve.Lend(func() error { return os.WriteFile(a.path(processFile), text, 0o600) }); err != nil {
		a.logger.Warn("cannot record the process", "error", err)
	}
}

func (a *app) launch(i *instance) (err error) {
	spec := &a.Active.Spec
	if err := a.m.Allow(a.ref, spec.User); err != nil {
		return err
	}
	if err := a.users.SetNamed(spec.User); err != nil {
		return err
	}
	if i.urls, err = a.serveSidecar(a.Active); err != nil {
		return err
	}
	a.telemetry.SetRelease(i.Release)
	if i.Port, err = a.servicePort(); err != nil || len(spec.Command) == 0 {
		return err
	}
	if err := a.awaitFreePort(i.Port); err != nil {
		return err
	}

	user, err := supervise.LookupUser(spec.User)
	if err != nil {
		return err
	}
	if err := makePrivate(a.path(dataDir), user); err != nil {
		return err
	}
	if len(spec.Handles) > 0 {
		if i.Socket, err = a.makeSocketPath(user); err != nil {
			return err
		}
	}

	if err := a.openLog(); err != nil {
		return err
	}
	output, err := a.log.Output(user.UID)
	if err != nil {
		return err
	}
	defer output.Close()

	i.Files = fileVersions(spec.Restart.OnChange)
	i.process, err = supervise.Start(supervise.Spec{
		Path: a.program(a.Active, spec.Command), Args: spec.Command, Env: a.environment(a.Active, i, user, i.urls),
		Dir: a.workDir(a.Active), User: user, Output: output, Tag: a.tag, Users: &a.users,
	})
	if err == nil {
		i.Process = i.process.Identity()
	}
	return err
}

// environment returns the variables of a process. None is inherited from the agent.
func (a *app) environment(release *api.HostRelease, i *instance, user supervise.User, urls map[string]string) []string {
	env := map[string]string{"PATH": defaultPath, "HOME": user.Home, "USER": user.Name, "LOGNAME": user.Name}
	maps.Copy(env, a.telemetry.Serve(release.Env))
	maps.Copy(env, release.Env)
	maps.Copy(env, urls)
	maps.Copy(env, map[string]string{
		"NEKOQ_HOST": a.m.Host, "NEKOQ_HOST_ADDRESS": a.m.Address, "NEKOQ_APP": a.ref.Name,
		"NEKOQ_RELEASE": strconv.FormatUint(release.Number, 10), "NEKOQ_DATA_DIR": a.path(dataDir),
	})
	if i.Port != 0 {
		env["PORT"] = strconv.Itoa(i.Port)
	}
	if i.Socket != "" {
		env["NEKOQ_PROCESSOR_SOCKET"] = i.Socket
	}

	list := make([]string, 0, len(env))
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list
}

// servicePort returns the port of the app's service. One that the agent picked stays while it is free.
func (a *app) servicePort() (int, error) {
	switch service := a.Active.Spec.Service; {
	case service == nil:
		return 0, nil
	case service.Port != 0:
		return service.Port, nil
	}

	port, err := freePort(a.Port)
	if err != nil {
		port, err = freePort(0)
	}
	if err != nil {
		return 0, fmt.Errorf("pick a port: %w", err)
	}
	a.Port = port
	return port, nil
}

// awaitFreePort fails if another process keeps accepting connections on the port of the service,
// because that process would pass the health check in the app's place.
func (a *app) awaitFreePort(port int) error {
	check := api.CheckSpec{Timeout: operation.Duration(time.Second)}
	for deadline := time.Now().Add(a.m.portWait); port != 0; {
		expired := time.Now().After(deadline)
		if probe(a.m.ctx, a.checkAddress(port), check) != nil {
			break
		}
		if expired || !sleep.For(a.m.ctx, a.m.minBackoff) {
			return fmt.Errorf("port %d is in use by another process, such as another app or a daemon that an earlier start left behind; "+
				"stop that process, or change service.port", port)
		}
	}
	return a.m.ctx.Err()
}

// freePort binds a port, or any for zero, and releases it again without ever listening.
func freePort(port int) (int, error) {
	syscall.ForkLock.RLock() // a child forked now would keep the port
	defer syscall.ForkLock.RUnlock()

	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, err
	}
	defer syscall.Close(fd)

	if port != 0 { // connections of the last process may be in TIME_WAIT
		_ = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: port}); err != nil {
		return 0, err
	}
	address, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, err
	}
	return address.(*syscall.SockaddrInet4).Port, nil
}

// makeSocketPath returns an unused path for the processor's socket, in a directory of its user.
func (a *app) makeSocketPath(user supervise.User) (socket string, err error) {
	dir := a.path(runDir)
	if len(filepath.Join(dir, socketName)) > maxSocketBytes {
		dir, err = os.MkdirTemp("/tmp", "nekoq-")
	} else {
		err = removeAll(dir)
	}
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, socketName), makePrivate(dir, user)
}

func (i *instance) removeSocket() {
	if i.Socket != "" {
		_ = removeAll(filepath.Dir(i.Socket))
	}
}

// stop takes the instance out of discovery, lets its callers notice, and ends its processes.
func (a *app) stop() {
	a.instance.stopMonitors()
	if a.listing.want != (endpoint{}) {
		a.list(endpoint{})
		a.awaitListing()
		sleep.For(a.m.ctx, a.m.drain)
	}
	a.end(cmp.Or(time.Duration(a.instance.Stop.Grace), a.m.grace))
}

// stopForShutdown stops the instance so that the next agent does not take its end for a crash. A release on trial
// is the exception, because it may be what shuts the machine down.
func (a *app) stopForShutdown() {
	if a.instance == nil {
		return
	}
	a.stop()
	if !a.onTrial() {
		_ = os.Remove(a.path(processFile)) // if it stays, the next agent only counts a restart
	}
	a.logger.Info("stopped the app")
}

// end ends all processes of the instance. If Close interrupts it, the next agent adopts them.
func (a *app) end(grace time.Duration) {
	i := a.instance
	a.m.mu.Lock()
	a.socket = ""
	a.m.mu.Unlock()

	if a.stopProcesses(grace) != nil {
		return
	}
	i.removeSocket()
	a.instance = nil
}

// stopProcesses stops the processes as the release that started them says. It fails only after Close.
func (a *app) stopProcesses(grace time.Duration) error {
	i := a.instance
	if i.process == nil {
		return nil
	}

	if i.Shutdown == nil {
		i.Shutdown = &supervise.Shutdown{Began: time.Now(), Grace: grace, LeaderFirst: i.Stop.MainFirst}
	}
	if err := i.process.StopGracefully(a.m.ctx, i.Stop.SignalName(), i.Shutdown, a.saveRecord); err != nil {
		return err
	}

	if wasSaved := len(i.Shutdown.Signalled) > 0; wasSaved {
		i.Shutdown = nil
		a.saveRecord()
	}
	return nil
}

// exited handles the end of the main process.
func (a *app) exited() {
	i := a.instance
	i.stopMonitors()
	a.list(endpoint{})

	reason, uptime := "the process ended: "+i.process.Exit(), time.Since(i.Started)
	if i.process.Succeeded() && uptime < a.m.stableAfter {
		reason += "; an app must stay in the foreground, so turn off its daemon mode"
	}
	if !i.process.Succeeded() || uptime < a.m.stableAfter { // some workers end on purpose after a number of tasks
		a.crashes = a.crashes.with(time.Now())
	}
	a.failed(reason, uptime)
	a.end(0)
}

// restart stops the instance for a fault, and has it started again.
func (a *app) restart(reason string) {
	uptime := time.Since(a.instance.Started)
	a.instance.health, a.message = api.InstanceUnhealthy, reason
	a.publish() // the stop can take long

	a.stop()
	a.crashes = a.crashes.with(time.Now())
	a.failed(reason, uptime)
}

// breached restarts the instance. A changed file is no fault of the release, and needs no backoff.
func (a *app) breached(b breach) {
	if b.fault {
		a.restart(b.reason)
		return
	}
	a.logger.Info("restarting the app", "reason", b.reason)
	a.stop()
	a.restarts, a.message = a.restarts+1, b.reason
}

// failed schedules the next start after a failure.
func (a *app) failed(reason string, uptime time.Duration) {
	if a.m.Reserve.IsDiskFull() {
		reason = a.withFullDisk(reason)
	}
	a.restarts++ // also if no process could be started, or that would never count as a crash loop

	if uptime >= a.m.stableAfter {
		a.failures = 0
	}
	a.failures++
	delay := a.m.backoff(a.failures)
	if delay < a.m.maxBackoff || reason != a.message {
		a.logger.Warn("restarting the app", "reason", reason, "delay", delay)
	}

	a.message, a.startAt = reason, time.Now().Add(delay)
	a.failStep(reason)
}

// withFullDisk adds the full disk to a message. Most programs crash when they cannot print, and the reason is lost
// with their output.
func (a *app) withFullDisk(message string) string {
	note := "the host's disk is full, so the app cannot write its output; free some space for " + filepath.Dir(a.m.Dir)
	switch {
	case message == "":
		return note
	case strings.Contains(message, note):
		return message
	}
	return message + "; " + note
}

// checked handles the result of a health check.
func (a *app) checked(err error) {
	i, spec := a.instance, &a.Active.Spec
	i.checkError = err
	if errors.As(err, new(notReadyError)) {
		return
	}
	if err == nil {
		if i.health != api.InstanceHealthy {
			i.health, i.healthySince = api.InstanceHealthy, time.Now()
		}
		i.failedChecks = 0
		return
	}

	if i.health != api.InstanceUnhealthy {
		i.health, a.message = api.InstanceUnhealthy, "the health check failed: "+err.Error()
	}
	if i.failedChecks++; i.failedChecks == spec.Restart.Unhealthy {
		a.restart(fmt.Sprintf("%d health checks failed in a row: %v", i.failedChecks, err))
	}
}
