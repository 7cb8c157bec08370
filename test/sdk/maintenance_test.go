package sdk_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	jobs "nekoq/scheduling/api"
	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

const (
	killPhase = "kill of the leader"
	// stall is the length of a freeze that no application may notice.
	stall = 3 * time.Second
)

// With default settings, applications notice neither a rolling restart, nor the leader's death, nor a short stall.
// The test is not parallel, because the load of other tests would add stalls of its own.
func TestMaintenanceIsInvisible(t *testing.T) {
	c := harness.Prepare(t, bin, 3)
	c.Start()
	w := startWorkload(c)

	for _, event := range []struct {
		name string
		play func()
	}{
		{"rolling restart", w.restartOneByOne},
		{killPhase, w.killLeader},
		{"freeze of the leader", func() { freeze(t, c.Leader()) }},
		{"freeze of all nodes", func() { freeze(t, c.Nodes...) }},
	} {
		w.awaitEveryKind("is under way", 0, func(a attempt) bool { return a.outcome == "" })
		t.Log(event.name)
		w.journal.beginPhase(event.name)
		event.play()
		w.awaitRecovery()
	}

	w.finish()
	for _, fault := range w.journal.faults(killPhase) {
		t.Error(fault)
	}
	w.checkRuns()
}

func (w *workload) restartOneByOne() {
	for _, n := range w.Nodes {
		n.Terminate()
		require.Zero(w.T, n.ExitCode(), "exit code of %s", n.ID)
		w.Restart(n)
	}
}

func (w *workload) killLeader() {
	leader := w.Leader()
	running := w.listRuns(jobs.ListRunsRequest{States: []string{jobs.Running}})
	leader.Kill()

	// The leader sends all webhook requests, but any node sends those of HTTP jobs.
	w.journal.noteKilledSender(func(t task) bool {
		isSentByOther := func(r jobs.Run) bool { return r.ID == t.id && !strings.Contains(r.Worker, leader.ID) }
		return t.kind == webhookKind || (t.kind == httpJobKind && !slices.ContainsFunc(running, isSentByOther))
	})

	w.Leader() // the others elect one before the node is back
	w.Restart(leader)
}

func freeze(t *testing.T, nodes ...*process.Nekoq) {
	for _, n := range nodes {
		require.NoError(t, n.Freeze())
	}
	time.Sleep(stall)
	for _, n := range nodes {
		require.NoError(t, n.Thaw())
	}
}

// awaitEveryKind waits until each kind of work has a matching attempt, at the given index of the journal or later.
func (w *workload) awaitEveryKind(what string, from int, matches func(attempt) bool) {
	w.Eventually("every kind of work "+what, func(context.Context) error {
		attempts := w.journal.list()[from:]
		for _, kind := range w.kinds {
			if !slices.ContainsFunc(attempts, func(a attempt) bool { return a.kind == kind && matches(a) }) {
				return fmt.Errorf("no %s %s", kind, what)
			}
		}
		return nil
	})
}

// awaitRecovery waits until the handlers that met an event have ended, and every kind of work has begun again.
func (w *workload) awaitRecovery() {
	met := len(w.journal.list())
	w.Eventually("the handlers that met the event have ended", func(context.Context) error {
		for _, a := range w.journal.list()[:met] {
			if a.outcome == "" {
				return fmt.Errorf("%s %s still runs", a.kind, a.id)
			}
		}
		return nil
	})
	w.awaitEveryKind("has begun again", met, func(attempt) bool { return true })
}

// checkRuns requires that every run has succeeded, and that a handler has done its work.
func (w *workload) checkRuns() {
	for job, kind := range w.jobKinds {
		runs := w.listRuns(jobs.ListRunsRequest{Job: job})
		assert.NotEmpty(w.T, runs, "runs of %s", job)
		for _, run := range runs {
			if assert.Equal(w.T, jobs.Succeeded, run.State, "run %s of %s: %s", run.ID, job, run.Reason) {
				assert.True(w.T, w.journal.hasFinished(task{kind, run.ID}), "no handler has finished run %s of %s", run.ID, job)
			}
		}
	}
}

func (w *workload) listRuns(req jobs.ListRunsRequest) []jobs.Run {
	list, err := client.Call(w.T.Context(), w.Client, &jobs.ListRuns, &req)
	require.NoError(w.T, err)
	return list.Runs
}
