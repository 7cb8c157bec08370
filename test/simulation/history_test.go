package simulation

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"nekoq/services/testkit/virtual"
)

type eventKind int

const (
	detail    eventKind = iota
	progress            // an operation succeeded
	injection           // a fault began or ended
	violation           // a check failed
)

type event struct {
	at     time.Duration
	source string // a workload, a node or the schedule
	kind   eventKind
	text   string
}

// now returns the virtual time since the start of the run.
func now() time.Duration { return time.Since(virtual.Start) }

// eventLog is the history of a run in the order of time: faults, completed operations and the nodes' logs.
type eventLog struct {
	mu     sync.Mutex
	events []event
}

func (l *eventLog) add(e event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.at = now()
	l.events = append(l.events, e)
}

func (l *eventLog) since(start time.Duration) []event {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, _ := slices.BinarySearchFunc(l.events, start, func(e event, at time.Duration) int { return cmp.Compare(e.at, at) })
	return l.events[first:]
}

// successes returns the times at which a workload has made progress since start.
func (l *eventLog) successes(workload string, start time.Duration) (times []time.Duration) {
	for _, e := range l.since(start) {
		if e.source == workload && e.kind == progress {
			times = append(times, e.at)
		}
	}
	return times
}

func (l *eventLog) summary(workloads []string) string {
	text := fmt.Sprintf("successful operations in %s:", now().Round(time.Second))
	for _, name := range workloads {
		text += fmt.Sprintf(" %s=%d", name, len(l.successes(name, 0)))
	}
	all := l.format(func(e event) bool { return e.kind == detail })
	return fmt.Sprintf("%s; snapshots installed: %d", text, strings.Count(all, "Installed remote snapshot"))
}

// print logs the history of the workloads that failed and the faults, and saves all events to a file.
func (l *eventLog) print(t *testing.T) {
	failed := map[string]bool{}
	for _, e := range l.since(0) {
		failed[e.source] = failed[e.source] || e.kind == violation
	}
	t.Log("History:\n" + l.format(func(e event) bool { return e.kind == injection || failed[e.source] }))
	t.Log("Faults:\n" + l.format(func(e event) bool { return e.kind == injection }))

	path := filepath.Join(os.TempDir(), fmt.Sprintf("simulation-%d.log", time.Now().UnixNano()))
	if assert.NoError(t, os.WriteFile(path, []byte(l.format(func(event) bool { return true })), 0o600)) {
		t.Log("The history of all workloads, with the logs of the nodes, is in", path)
	}
}

func (l *eventLog) format(include func(event) bool) string {
	var text strings.Builder
	for _, e := range l.since(0) {
		if include(e) {
			fmt.Fprintf(&text, "%8.3fs %-9s %s\n", e.at.Seconds(), e.source, e.text)
		}
	}
	return text.String()
}

// nodeLog adds a node's log lines to the history.
type nodeLog struct {
	history *eventLog
	node    string
}

func (l nodeLog) Write(line []byte) (int, error) {
	l.history.add(event{source: l.node, text: strings.TrimSpace(string(line))})
	return len(line), nil
}
