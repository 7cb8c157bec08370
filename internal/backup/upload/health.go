package upload

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The activities that can fail.
const (
	listing           = api.StepListing
	uploadingLog      = api.StepLog
	takingFull        = api.StepFull
	readingBack       = api.StepReadBack
	uploadingPackages = api.StepPackages
	pruning           = api.StepPruning
	watchingStandby   = api.StepMarker
)

type activityText struct{ activity, text string }

// activityTexts describes the activities, the most important first.
var activityTexts = []activityText{
	{uploadingLog, "uploading the log"},
	{listing, "listing and checking the store"},
	{readingBack, "reading an upload back"},
	{takingFull, "uploading a full backup"},
	{uploadingPackages, "uploading packages"},
	{pruning, "pruning expired backups"},
	{watchingStandby, "checking for a promoted standby"},
}

func textOf(activity string) string {
	return activityTexts[slices.IndexFunc(activityTexts, func(a activityText) bool { return a.activity == activity })].text
}

// errNotTried is the result of a step that had to wait for another. Its last outcome stays.
var errNotTried = errors.New("not tried")

// readBackError is the failure of an upload that the store has accepted.
type readBackError struct{ error }

func (e readBackError) Unwrap() error { return e.error }

// outcome is the result of the last attempt of an activity.
type outcome struct {
	err   error
	since time.Time // when it began to fail
}

// health is what a node knows about how well the uploads go. It is safe for concurrent use.
type health struct {
	logger *slog.Logger

	mu          sync.Mutex
	behindSince time.Time          // zero while the upload of the log keeps up
	outcomes    map[string]outcome // by activity
	inherited   []api.Failure      // of the previous leader; each holds until this node has tried that step
	lost, fork  string             // as in api.Status, from the last check of any leader
}

func newHealth(logger *slog.Logger) *health {
	return &health{logger: logger, outcomes: map[string]outcome{}}
}

// record stores the outcome of an activity, and logs when it starts or stops failing.
func (h *health) record(ctx context.Context, activity string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	// The end of a term says nothing about the store.
	if ctx.Err() != nil || errs.Has(err, errs.NoLeader) || errs.Has(err, errs.ShuttingDown) || errors.Is(err, errNotTried) {
		return
	}

	last := h.outcomes[activity]
	switch {
	case err != nil && last.err == nil:
		h.logger.Warn("backup: "+textOf(activity)+" failed; retrying", "error", err)
		last.since = time.Now()
	case err == nil && last.err != nil:
		h.logger.Info("backup: " + textOf(activity) + " works again")
	}

	h.inherited = slices.DeleteFunc(h.inherited, func(f api.Failure) bool {
		if f.Step == activity {
			last.since = f.Since
		}
		return f.Step == activity || (f.Step == readingBack && activity == takingFull)
	})
	h.outcomes[activity] = outcome{err, last.since}
}

// beginTerm forgets what this node has noted as a follower.
func (h *health) beginTerm() {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.outcomes, uploadingLog)
}

// endTerm keeps the failures for this node's next term.
func (h *health) endTerm() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inherited = append(h.ownFailures(), h.inherited...)
	clear(h.outcomes)
}

// inherit keeps what the leader reports, in case this node leads next.
func (h *health) inherit(s *api.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inherited = s.Failures
	h.lost = s.Lost
	h.fork = s.Fork
}

// hasWorked reports whether the last attempt of an activity has succeeded.
func (h *health) hasWorked(activity string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	last, isTried := h.outcomes[activity]
	return isTried && last.err == nil
}

// uploadsFail reports whether the store rejects uploads, as it does when it is full.
func (h *health) uploadsFail() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	isRejected := func(activity string) bool {
		err := h.outcomes[activity].err
		return errs.Has(err, errs.Unavailable) || errs.Has(err, errs.StorageFull)
	}
	return isRejected(uploadingLog) || isRejected(takingFull)
}

// setFindings replaces what the last check has found, and logs a new finding.
func (h *health) setFindings(lost, fork string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if lost != "" && lost != h.lost {
		h.logger.Error("backup: uploaded objects are missing or unusable", "objects", lost)
	}
	if fork != "" && h.fork == "" {
		h.logger.Error("backup: " + fork)
	}
	h.lost = lost
	h.fork = fork
}

// fallBehind starts the lag, unless it is running.
func (h *health) fallBehind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.behindSince = cmp.Or(h.behindSince, time.Now())
}

// setLag replaces the lag. One that is shorter than the interval of the uploads counts as none.
func (h *health) setLag(lag time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.behindSince = time.Time{}
	if lag >= uploadInterval {
		h.behindSince = time.Now().Add(-lag)
	}
}

// ownFailures returns the failures of this node, the most important first. The caller holds mu.
func (h *health) ownFailures() (failures []api.Failure) {
	for _, a := range activityTexts {
		last := h.outcomes[a.activity]
		if last.err == nil {
			continue
		}

		step := a.activity
		if _, ok := errors.AsType[readBackError](last.err); ok {
			step = readingBack
		}
		if !slices.ContainsFunc(failures, func(f api.Failure) bool { return f.Step == step }) {
			message := textOf(step) + " failed: " + errs.From(last.err).Message
			failures = append(failures, api.Failure{Step: step, Message: message, Since: last.since.UTC()})
		}
	}
	return failures
}

// describe fills in the lag and the failures. Only the leader reports what concerns the whole cluster.
func (h *health) describe(s *api.Status, isLeader bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.behindSince.IsZero() {
		s.Lag = operation.Duration(time.Since(h.behindSince).Round(time.Millisecond))
	}

	s.Failures = h.ownFailures()
	if isLeader {
		s.Failures = append(s.Failures, h.inherited...)
		s.Lost = h.lost
		s.Fork = h.fork
	}
	if len(s.Failures) > 0 {
		s.Error = s.Failures[0].Message
	}
}
