package queuetable

import (
	"iter"
	"slices"

	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// This file applies the rules of suspects.go in a take. A suspect that has to wait is skipped, so that it delays only
// the messages with its ordering key.

const (
	// verdictPause is how long a verdict keeps other messages from holders, in milliseconds: before the delivery, so
	// that one becomes idle, and after it, so that a quick handler finishes alone. A holder has one retrial at a
	// time, so each verdict follows a crash of its own.
	verdictPause = 1000
	// maxScannedHolds bounds a take's search for idle holders, and the number of suspects that it skips.
	maxScannedHolds = 10 * MaxRowsPerCommand
)

// isolation is what a take knows about its group's suspects and holders.
type isolation struct {
	enabled bool
	trials  map[uint64]trials // by holder

	// busy has the holders with running holds. It is nil until a delivery at the limit needs it.
	busy    map[uint64]bool
	allBusy bool // the group has too many holds to tell

	skipped     []skippedSuspect // in delivery order; they are out of the free set until the take ends
	skippedKeys map[uint64]bool  // their ordering keys
	draining    bool             // busy holders get nothing, because a verdict waits for one
}

// trials describes those deliveries of a holder that have a Stage.
type trials struct {
	sole       *location // the message that is final until the holder gets another one
	hasRetrial bool
	hasVerdict bool
	paused     bool // its verdict has just begun
}

type skippedSuspect struct {
	location
	candidate
	order uint64
}

func (h *Hold) isRunning(now instant) bool { return !h.Acked && !h.Requeued && h.timeLeft(now) > 0 }

// isPausing reports whether a pause that began at since still lasts.
func (t *takeOp) isPausing(since uint64) bool { return since <= t.wall && t.wall < since+verdictPause }

// beginIsolation prepares a take that delivers messages.
func (t *takeOp) beginIsolation(group *topology.Group) {
	t.isolation.enabled = isolates(t.tx, &t.queue, group.Consumer)
	if !t.isolation.enabled {
		return
	}

	for at, hold := range t.work.stagedHolds(t.tx, t.group) {
		if hold.Stage != stageWaiting && hold.isRunning(t.now) {
			t.noteTrial(at, hold)
		}
	}
}

func (t *takeOp) noteTrial(at location, hold *Hold) {
	own := t.isolation.trials[hold.Holder]
	if hold.Stage == stageVerdict {
		own.hasVerdict = true
		own.paused = t.isPausing(hold.Since)
	} else if hold.Final {
		own.sole = &at
	}
	own.hasRetrial = own.hasRetrial || hold.Stage == stageRetrial

	if t.isolation.trials == nil {
		t.isolation.trials = map[uint64]trials{}
	}
	t.isolation.trials[hold.Holder] = own
}

// isPaused reports whether a verdict keeps all messages from the current worker.
func (t *takeOp) isPaused() bool {
	holder := t.worker.Holder
	if holder == 0 {
		return false
	}
	return t.isolation.trials[holder].paused || (t.isolation.draining && t.isBusy(holder))
}

// admit decides on a delivery to the current worker, which has got delivered messages in this take.
func (t *takeOp) admit(c candidate, delivered uint64) admission {
	// A NATS pull is filled by several takes, so the first message of one may be anywhere in the client's batch.
	holder := t.worker.Holder
	isPull := holder == 0 && t.worker.Name == PullMember
	if !t.isolation.enabled || isPull {
		return admission{final: c.stage != stageOrdinary}
	}

	own := t.isolation.trials[holder]
	r := recipient{isHolder: holder != 0, busy: delivered > 0, hasRetrial: own.hasRetrial, hasVerdict: own.hasVerdict}
	if r.isHolder && c.stage != stageOrdinary {
		r.busy = r.busy || t.isBusy(holder)
	}
	return r.admit(c)
}

// isBusy reports whether a holder has a running hold.
func (t *takeOp) isBusy(holder uint64) bool {
	i := &t.isolation
	if i.busy != nil {
		return i.allBusy || i.busy[holder]
	}
	i.busy = map[uint64]bool{}

	var holds record.Decoder[Hold, *Hold]
	scanned := 0
	prefix := stored.GroupPrefix(t.group)
	t.tx.Scan(Held, prefix, stored.PrefixEnd(prefix), func(_, row []byte) bool {
		if hold := stored.Intact(holds.Decode(row)); hold.isRunning(t.now) {
			i.busy[hold.Holder] = true
		}
		scanned++
		i.allBusy = scanned > maxScannedHolds
		return !i.allBusy
	})
	return i.allBusy || i.busy[holder]
}

// noteDelivery follows the writing of a new hold.
func (t *takeOp) noteDelivery(at location, hold *Hold) {
	if t.isolation.busy != nil {
		t.isolation.busy[hold.Holder] = true
	}
	if own := t.isolation.trials[hold.Holder]; own.sole != nil {
		t.reprieve(*own.sole)
		own.sole = nil
		t.isolation.trials[hold.Holder] = own
	}

	if hold.Stage != stageOrdinary {
		t.noteTrial(at, hold)
		t.work.staged.Set(at)
	}
	if hold.Stage == stageVerdict {
		t.wakeAfterPause()
	}
}

// reprieve lets a message survive the loss of its delivery, because its holder has got another one.
func (t *takeOp) reprieve(at location) {
	t.flushTimer()
	key := at.key(t.group)
	hold := stored.MustRead[Hold](t.tx, Held, key)
	if hold.Lease == 0 {
		t.work.finalTimers.Delete(timerOf(at, &hold))
	}

	hold.Final = false
	t.tx.Put(Held, key, record.Encode(&hold))
	if hold.Lease == 0 {
		t.work.setTimer(timerOf(at, &hold))
	}
}

// skip sets a suspect aside for a later worker. Its stage makes every settlement wake the group's consumers.
func (t *takeOp) skip(s skippedSuspect) {
	i := &t.isolation
	position, _ := slices.BinarySearchFunc(i.skipped, s, compareSkipped)
	i.skipped = slices.Insert(i.skipped, position, s)
	if i.skippedKeys == nil {
		i.skippedKeys = map[uint64]bool{}
	}
	i.skippedKeys[s.order] = true

	key := s.key(t.group)
	hold := stored.MustRead[Hold](t.tx, Held, key)
	if hold.Stage != stageWaiting {
		hold.Stage = stageWaiting
		hold.WaitingSince = t.wall
		t.tx.Put(Held, key, record.Encode(&hold))
		t.work.staged.Set(s.location)
		if s.stage == stageVerdict {
			t.wakeAfterPause()
		}
	}
	i.draining = i.draining || (s.stage == stageVerdict && t.isPausing(hold.WaitingSince))
}

func compareSkipped(a, b skippedSuspect) int {
	if a.less(b.location) {
		return -1
	}
	return 1
}

// restoreSkipped frees the first skipped suspect that the current worker can take.
func (t *takeOp) restoreSkipped() {
	i := &t.isolation
	first := slices.IndexFunc(i.skipped, func(s skippedSuspect) bool {
		return t.admit(s.candidate, 0 /* delivered */).stage != stageWaiting
	})
	if first < 0 {
		return
	}

	s := i.skipped[first]
	i.skipped = slices.Delete(i.skipped, first, first+1)
	delete(i.skippedKeys, s.order)
	t.work.free.Set(s.location)
}

func (t *takeOp) wakeAfterPause() {
	t.tx.Put(Due, DueKey(t.wall+verdictPause, dueIsolation, stored.GroupPrefix(t.group)), nil)
}

// stagedHolds yields the holds of a group that have a Stage, and drops the outdated entries of the index.
func (w *workIndex) stagedHolds(tx *state.Tx, group uint64) iter.Seq2[location, *Hold] {
	return func(yield func(location, *Hold) bool) {
		var outdated []location
		w.staged.Ascend(location{group: group}, func(at location) bool {
			if at.group != group {
				return false
			}
			hold := stored.MustRead[Hold](tx, Held, at.key(group))
			if hold.Stage == stageOrdinary || hold.Acked {
				outdated = append(outdated, at)
				return true
			}
			return yield(at, &hold)
		})

		for _, at := range outdated {
			w.staged.Delete(at)
		}
	}
}

// anyStaged reports whether a suspect of a group may wait for a consumer to become idle.
func (w *workIndex) anyStaged(tx *state.Tx, group uint64) bool {
	for range w.stagedHolds(tx, group) {
		return true
	}
	return false
}

// MayHaveSuspects reports whether a group may have ready messages that only some of its consumers can take.
func MayHaveSuspects(v *state.View, group uint64) bool {
	first, ok := firstFrom(v.Frozen(IndexWork).(*workIndex).staged, location{group: group})
	return ok && first.group == group
}
