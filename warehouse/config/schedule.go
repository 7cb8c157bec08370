package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

const (
	// retryDelay is the wait after a failed attempt to publish a scheduled release.
	retryDelay = 200 * time.Millisecond
	// maxScheduleWait limits the wait, so that the loop notices when the wall clock is adjusted.
	maxScheduleWait = time.Minute
	// recheckInterval is the minimum time between two checks of a blocked release.
	recheckInterval = 2 * time.Second
	// maxFiredBytes limits the contents that one command publishes.
	maxFiredBytes = state.MaxAtomicBytes / 2
)

// scheduleLoop runs on the leader and publishes scheduled releases when they are due. A duplicate
// proposal, as after a leader change, has no effect: it names a specific scheduled release, which the
// first proposal removed.
func (s *Service) scheduleLoop(ctx context.Context, _ uint64) {
	p := &duePublisher{service: s, blocked: map[api.Address]bool{}}
	loop := leader.Loop{Clock: s.clock, Changed: s.notifier.Next}
	loop.Run(ctx, func(leader.Wakeup) leader.Next { return leader.WaitAtMost(p.publishDue(ctx)) })
}

// duePublisher publishes scheduled releases. One that would break a dependant stays scheduled, and is
// checked again after the configuration has changed.
type duePublisher struct {
	service *Service

	blocked         map[api.Address]bool
	blockedAt       time.Time // of the first of them
	blockedRevision uint64    // of the configuration at that time
}

func fireOp(row *table.Row) table.Op {
	return table.Op{Verb: table.DoFire, Address: row.Address, Number: row.Scheduled.Revision}
}

// publishDue publishes the earliest scheduled releases if they are due. It returns how long to wait before
// the next call; 0 means not at all.
func (p *duePublisher) publishDue(ctx context.Context) time.Duration {
	s := p.service
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return retryDelay
	}
	revision := max(indexOf(v).Counters.Revision, areas.TreeOf(v).Revision())
	maxWait := p.unblock(revision)
	ops, at := p.next(v)
	v.Release()

	if len(ops) == 0 {
		return maxWait
	}
	if wait := at.Sub(s.clock.Now()); wait > 0 {
		return min(wait, maxWait)
	}

	_, err = s.write(ctx, ops...)
	if err == nil {
		s.metrics.fired.Add(float64(len(ops)))
		return 0
	}
	if rejected, ok := errors.AsType[rejectedItems](err); ok && len(rejected) > 0 {
		p.block(rejected, revision)
		return 0
	}
	if ctx.Err() == nil && !errs.Has(err, errs.Conflict) {
		s.log.Warn("config: failed to publish a scheduled release; will retry", "item", ops[0].Path(), "error", err)
	}
	return retryDelay
}

// next returns the earliest releases that are not blocked, lack no review and undo nothing. Those of the same time go
// together, because one may be valid only with another.
func (p *duePublisher) next(v *state.View) (ops []table.Op, at time.Time) {
	size := 0
	reviews := newReviewSet(p.service, v)
	for row, stale := range scheduledReleases(v) {
		if stale != nil || p.blocked[row.Address] || reviews.holdsSchedule(row) {
			continue
		}

		size += row.Scheduled.Size
		isFull := len(ops) == api.MaxTogether || size > maxFiredBytes
		if len(ops) > 0 && (isFull || !row.Scheduled.At.Equal(at)) {
			break
		}
		ops = append(ops, fireOp(row))
		at = row.Scheduled.At
	}
	return ops, at
}

// scheduledReleases iterates over the items with a scheduled release, earliest first. The second value is the item
// whose stale release makes it wait, or nil. That can be another item: releases that one request has scheduled for one
// time are one change, and clients must not get half of it.
func scheduledReleases(v *state.View) iter.Seq2[*table.Row, *table.Row] {
	return func(yield func(row, stale *table.Row) bool) {
		var sameTime []*table.Row
		for due := range table.AllDue(v) {
			row, ok := indexOf(v).ItemAt(due.Key)
			if !ok || row.Scheduled == nil {
				continue
			}
			if len(sameTime) > 0 && !due.At.Equal(sameTime[0].Scheduled.At) {
				if !yieldWithStale(v, sameTime, yield) {
					return
				}
				sameTime = nil
			}
			sameTime = append(sameTime, row)
		}
		yieldWithStale(v, sameTime, yield)
	}
}

// yieldWithStale does the work of scheduledReleases for the releases of one time. It returns false if yield does.
func yieldWithStale(v *state.View, rows []*table.Row, yield func(row, stale *table.Row) bool) bool {
	own := map[*table.Row]*table.Row{}
	byRequest := map[uint64]*table.Row{} // by the revision at which they were scheduled
	for _, row := range rows {
		if _, isStale := staleWarning(v, row, table.WhichScheduled); isStale {
			own[row] = row
			byRequest[row.Scheduled.Revision] = row
		}
	}

	for _, row := range rows {
		if !yield(row, cmp.Or(own[row], byRequest[row.Scheduled.Revision])) {
			return false
		}
	}
	return true
}

func (p *duePublisher) block(items []api.Address, revision uint64) {
	if len(p.blocked) == 0 {
		p.blockedAt = p.service.clock.Now()
		p.blockedRevision = revision
	}
	for _, a := range items {
		p.blocked[a] = true
	}
}

// unblock gives the blocked releases another try if the configuration has changed. It returns how long the
// loop may wait at most.
func (p *duePublisher) unblock(revision uint64) time.Duration {
	if len(p.blocked) == 0 || revision == p.blockedRevision {
		return maxScheduleWait
	}
	if p.service.clock.Now().Sub(p.blockedAt).Abs() < recheckInterval {
		return recheckInterval
	}
	clear(p.blocked)
	return maxScheduleWait
}

const (
	// overdueAfter is how long after its time an unpublished release needs attention.
	overdueAfter = 5 * time.Second
	// maxScheduleNotices limits the notices about scheduled releases.
	maxScheduleNotices = 20
)

// scheduleRule returns the console's warning about scheduled releases that wait, or that will when they are due.
func scheduleRule(s *Service) console.Rule {
	return console.Rule{Code: "config_schedule_conflict", Judge: func(ctx context.Context) (notices []console.Notice) {
		v, err := s.view(ctx, true /* stale */)
		if err != nil {
			return nil
		}
		defer v.Release()

		reviews := newReviewSet(s, v)
		for row, stale := range scheduledReleases(v) {
			if n, ok := scheduleNotice(reviews, row, stale, s.clock.Now()); ok {
				notices = append(notices, n)
			}
			if len(notices) == maxScheduleNotices {
				break
			}
		}
		return notices
	}}
}

func scheduleNotice(reviews *reviewSet, row, stale *table.Row, now time.Time) (console.Notice, bool) {
	n := console.Notice{
		Code: "config_schedule_conflict", Severity: console.Warn, Subject: row.Path(),
		Link:   console.Link("config", row.Group) + "?area=" + row.Area + "&key=" + url.QueryEscape(row.Key),
		Source: api.Resource(row.Area, row.Group, row.Key),
	}

	if reviews.holdsSchedule(row) {
		n.Text = fmt.Sprintf("The scheduled release of %s will not be published, because it needs review and has had none", row.Path())
		n.Remedy = "To publish it, " + heldScheduleRemedy
		return n, true
	}
	if stale == row {
		n.Text = fmt.Sprintf("The scheduled release of %s waits, because it would undo release %d", row.Path(), row.Release.Number)
		n.Remedy = "Compare the two. Then schedule a content with both changes in its place, with force, or cancel the scheduled release"
		return n, true
	}
	if stale != nil {
		n.Text = fmt.Sprintf("The scheduled release of %s waits for one that was scheduled with it, and that would undo a later release", row.Path())
		n.Remedy = "Replace or cancel the stale release. To publish this one without it, schedule it again"
		return n, true
	}
	if now.Sub(row.Scheduled.At) > overdueAfter {
		n.Text = fmt.Sprintf("The scheduled release of %s is overdue; a release waits while it would make an item invalid or break a reference", row.Path())
		n.Remedy = "Validate the scheduled content to see which item. Then change that item, or cancel the release"
		return n, true
	}
	return n, false
}
