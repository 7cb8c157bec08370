package apps

import (
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/leader"
	"nekoq/internal/sleep"
)

const (
	maxMessageBytes = 1024
	trimDelay       = 2 * time.Second
)

// trimMemory returns the garbage of a rollout to the system once reports have paused for trimDelay.
// An idle agent allocates so little that the runtime would keep it for minutes.
var trimMemory = sync.OnceValue(func() *time.Timer { return time.AfterFunc(trimDelay, debug.FreeOSMemory) })

// clip makes a message fit into a report.
func clip(message string) string {
	return strings.ToValidUTF8(message[:min(len(message), maxMessageBytes)], "")
}

// reporter sends the state of all apps after a change. Each report is a replicated write, so changes
// are coalesced, and those of a crash loop wait for timings.crashReports.
type reporter struct {
	m        *Manager
	changed  leader.Signal
	sequence int64

	mu      sync.Mutex
	reports map[string]*api.InstanceReport // nil until the app has found out its state
	dirty   bool
	urgent  bool
}

// expect holds reports back until the app has published its state, since they list all apps.
func (r *reporter) expect(app api.AppRef) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reports[app.String()] = nil
}

func (r *reporter) publish(next api.InstanceReport, crashLoop bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	last := r.reports[next.AppRef.String()]
	if last != nil && *last == next {
		return
	}
	r.reports[next.AppRef.String()] = &next
	r.mark(!crashLoop || last == nil || progressOf(*last) != progressOf(next))
}

// progressOf returns the part of a report that rollouts wait for.
func progressOf(r api.InstanceReport) api.InstanceReport {
	r.InstanceState = api.InstanceState{}
	return r
}

func (r *reporter) forget(app api.AppRef) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.reports, app.String())
	r.mark(true)
}

func (r *reporter) repeat() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mark(true)
}

func (r *reporter) mark(urgent bool) {
	r.dirty, r.urgent = true, r.urgent || urgent
	r.changed.Notify()
}

func (r *reporter) run() {
	m := r.m
	var quietUntil time.Time
	var reminder <-chan time.Time
	for failures := 0; ; {
		select {
		case <-r.changed:
		case <-reminder:
		case <-m.ctx.Done():
			return
		}
		if !sleep.For(m.ctx, m.coalesce) {
			return
		}

		quiet := time.Until(quietUntil)
		reports := r.take(quiet > 0)
		if reports == nil {
			if quiet > 0 {
				reminder = time.After(quiet)
			}
			continue
		}

		err := m.cluster.Report(m.ctx, reports)
		if err == nil {
			trimMemory().Reset(trimDelay)
			failures, quietUntil = 0, time.Now().Add(m.crashReports)
			continue
		}
		if failures++; failures == 1 && m.ctx.Err() == nil {
			m.Logger.Warn("cannot report the state of the apps; retrying", "error", err)
		}
		sleep.For(m.ctx, m.backoff(failures))
		r.repeat()
	}
}

// take returns the next report, or nil if none is due.
func (r *reporter) take(onlyUrgent bool) *api.InstanceReports {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.dirty || (onlyUrgent && !r.urgent) {
		return nil
	}

	all := make([]api.InstanceReport, 0, len(r.reports))
	for _, name := range slices.Sorted(maps.Keys(r.reports)) {
		if r.reports[name] == nil {
			return nil
		}
		all = append(all, *r.reports[name])
	}
	r.dirty, r.urgent = false, false
	r.sequence++
	return &api.InstanceReports{Sequence: r.sequence, Instances: all}
}
