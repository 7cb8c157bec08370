package group

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/piggyback"
	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/replica"
)

// Held proposals wait outside the lanes, so they neither start a batch nor count as writers for whom others wait.

const (
	// Held proposals fill at most half of a batch. Further ones do not wait.
	maxHeld      = command.MaxBatchCommands / 2
	maxHeldBytes = command.MaxBatchBytes / 2

	// keysWantedFor is how long the queue finds out what commands feed, after a proposal has asked for a key.
	keysWantedFor = 2 * time.Second
	// recentFeeds is how many batches are remembered with their keys. It exceeds those in flight.
	recentFeeds = 32
)

// holding is the part of a Queue that serves Piggyback. Queue.mu guards it.
type holding struct {
	byKey map[string][]*proposal // in order of arrival; those under "" wait for any batch
	count int
	bytes int64
	feeds []*feed // the latest batches that had keys

	followed []string // the keys of the latest batch that had followers
}

// isFollower reports whether p was proposed to follow a command that feeds its key.
func (p *proposal) isFollower() bool { return p.ticket != nil && p.ticket.IsOptional() }

// feed describes a batch whose commands feed keys.
type feed struct {
	keys  []string
	index uint64 // of its entry, once it has finished
}

// inFlight is the index of a feed whose batch has not finished.
const inFlight = ^uint64(0)

// Piggyback is like Do, but cmd waits for a batch that others start, as its ticket says. applied is the last index
// that the proposer has seen. If the ticket's key was fed after that, cmd has missed its batch, and is queued at once.
func (q *Queue) Piggyback(ctx context.Context, cmd *command.Command, ticket *piggyback.Ticket, applied uint64) (replica.Result, error) {
	p := q.newProposal(cmd)
	p.ticket = ticket
	q.hold(p, applied)

	timeout := time.NewTimer(time.Until(ticket.Deadline))
	defer timeout.Stop()
	select {
	case <-p.done:
		return q.recycle(p)
	case <-timeout.C:
	case <-ticket.Ended():
	case <-ctx.Done():
	}

	q.endHold(p)
	return q.await(ctx, p)
}

func (q *Queue) hold(p *proposal, applied uint64) {
	now := time.Now()
	if p.ticket.IsOptional() {
		q.keysWantedUntil.Store(new(now.Add(keysWantedFor)))
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	hasRoom := q.held.count < maxHeld && q.held.bytes+p.size <= maxHeldBytes
	switch {
	case !hasRoom || q.closeErr != nil || wake.IsClosed(p.ticket.Ended()):
		q.releaseLocked(p)
	case q.held.wasFed(p.ticket.Key, applied):
		q.pushLocked(p)
	default:
		q.held.add(p)
		q.wakeLocked(now) // a command may wait for it; see expectsFollower
	}
}

// endHold ends the wait of p, unless a batch has it already.
func (q *Queue) endHold(p *proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.held.remove(p) {
		q.releaseLocked(p)
	}
}

// EndHolds ends the wait of all held proposals.
func (q *Queue) EndHolds() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endHoldsLocked()
}

func (q *Queue) endHoldsLocked() {
	for key := range q.held.byKey {
		for _, p := range q.held.removeAll(key) {
			q.releaseLocked(p)
		}
	}
}

// releaseLocked withdraws or queues a proposal that waits no longer.
func (q *Queue) releaseLocked(p *proposal) {
	if p.ticket.IsOptional() {
		p.finish(Outcome{Err: piggyback.ErrWithdrawn})
	} else {
		q.pushLocked(p)
	}
}

// keysOf returns what cmd feeds. That takes some work, so it returns nothing while nobody is likely to wait.
func (q *Queue) keysOf(cmd *command.Command) []string {
	if until := q.keysWantedUntil.Load(); until == nil || time.Now().After(*until) {
		return nil
	}
	return q.opts.Feeds(cmd)
}

// prependHeldLocked moves the proposals that wait for any batch to b, which is still empty.
func (q *Queue) prependHeldLocked(b *Batch) {
	for _, p := range q.held.removeAll("") {
		b.add(p)
	}
}

// appendHeldLocked moves the proposals whose keys are fed by the commands of b to its end.
func (q *Queue) appendHeldLocked(b *Batch) {
	var keys []string
	for _, p := range b.proposals {
		keys = append(keys, p.feeds...)
	}
	keys = slices.Compact(keys)
	if len(keys) > 0 {
		b.feed = q.held.noteFeed(keys)
	}

	for _, key := range keys {
		for _, p := range q.held.removeAll(key) {
			if b.fits(p) {
				b.add(p)
			} else {
				q.pushLocked(p)
			}
		}
	}
}

func (h *holding) add(p *proposal) {
	h.byKey[p.ticket.Key] = append(h.byKey[p.ticket.Key], p)
	h.count++
	h.bytes += p.size
}

// remove reports whether p was held.
func (h *holding) remove(p *proposal) bool {
	if !slices.Contains(h.byKey[p.ticket.Key], p) {
		return false
	}
	for _, other := range h.removeAll(p.ticket.Key) {
		if other != p {
			h.add(other)
		}
	}
	return true
}

func (h *holding) removeAll(key string) []*proposal {
	all := h.byKey[key]
	delete(h.byKey, key)
	for _, p := range all {
		h.count--
		h.bytes -= p.size
	}
	return all
}

func (h *holding) noteFeed(keys []string) *feed {
	if len(h.feeds) == recentFeeds {
		h.feeds = slices.Delete(h.feeds, 0, 1)
	}
	f := &feed{keys: keys, index: inFlight}
	h.feeds = append(h.feeds, f)
	return f
}

// noteFollowers records the followers of b. A batch that feeds keys without any ends the expectation of others.
func (h *holding) noteFollowers(b *Batch) {
	var keys []string
	for _, p := range b.proposals {
		if p.isFollower() {
			keys = append(keys, p.ticket.Key)
		}
	}
	if len(keys) > 0 || b.feed != nil {
		h.followed = keys
	}
}

// expectsFollower reports whether the first command of l feeds a key whose follower is about to return. Both were
// finished by the same batch, and on a busy machine the follower would miss the command by a moment, time after time.
func (h *holding) expectsFollower(l *lane) bool {
	return l.followers == 0 && slices.ContainsFunc(h.followed, func(key string) bool {
		return len(h.byKey[key]) == 0 && slices.Contains(l.head.feeds, key)
	})
}

// wasFed reports whether a recent batch after the entry at index has fed key.
func (h *holding) wasFed(key string, index uint64) bool {
	return slices.ContainsFunc(h.feeds, func(f *feed) bool { return f.index > index && slices.Contains(f.keys, key) })
}
