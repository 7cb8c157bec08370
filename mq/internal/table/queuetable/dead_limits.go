package queuetable

import (
	"cmp"
	"encoding/binary"
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// A message that has failed is deleted only at a limit that its queue sets. Otherwise it stays, and counts toward the
// budget of its group (dead_budget.go). The default limits apply to the dead letters that would stop a queue which
// is meant to lose messages:
//
//   - expendable ones, since a queue with a TTL and no consumer makes them without end;
//   - all those of a drop_oldest queue, which never rejects a publish;
//   - all those of a JetStream client's consumer, since that client can neither see nor delete them.
//
// Limits apply only to the dead letters in DeadOrder, which indexes them by the time at which they were
// dead-lettered. Dead letters from before cluster version 2 are not indexed: they were stored without limits,
// and stay until a user redrives or deletes them.

const (
	// DefaultDeadMessages is the budget of a group's dead letters, and their default limit in a queue without MaxMessages.
	DefaultDeadMessages = 1_000_000
	// DefaultDeadBytes is the budget of a group's dead letters in bytes.
	DefaultDeadBytes = 1 << 30
	// DefaultDeadRetention is the default limit on the age of dead letters, in milliseconds.
	DefaultDeadRetention = 14 * 24 * 3600 * 1000
	// Forever is the retention that keeps dead letters of any age. As a time it means never.
	Forever = math.MaxUint64
)

// withDefaultLimits returns the dead-letter limits of a queue, with the defaults for those that it does not set. They
// follow the limits for live messages, but are counted separately.
func withDefaultLimits(q *topology.Queue) topology.QueueOptions {
	return topology.QueueOptions{
		DeadMaxMessages: cmp.Or(q.DeadMaxMessages, q.MaxMessages, DefaultDeadMessages),
		DeadMaxBytes:    cmp.Or(q.DeadMaxBytes, q.MaxBytes),
		DeadRetention:   cmp.Or(q.DeadRetention, DefaultDeadRetention),
	}
}

// KeepsDeadLetters reports whether the default limits spare the messages that have failed in a group.
func KeepsDeadLetters(r state.Reader, queue *topology.Queue, group *topology.Group) bool {
	return r.ClusterVersion() >= clusterversion.KeptDeadLetters && !isLossy(queue, group)
}

// isLossy reports whether the default limits apply to all dead letters of a group, in every cluster version.
func isLossy(queue *topology.Queue, group *topology.Group) bool {
	return queue.DropOldest || group.Consumer != nil
}

// deadLimit is enforced by dropping the oldest dead letters of an index.
type deadLimit struct {
	index                state.TableID // DeadOrder or DeadExpendable
	maxLetters, maxBytes uint64        // 0 for no limit
	retention            uint64
}

func newDeadLimit(index state.TableID, o topology.QueueOptions) deadLimit {
	return deadLimit{index: index, maxLetters: o.DeadMaxMessages, maxBytes: o.DeadMaxBytes, retention: cmp.Or(o.DeadRetention, Forever)}
}

// usage returns the totals of the index.
func (l deadLimit) usage(count *Count) (letters, bytes uint64) {
	if l.index == DeadExpendable {
		return count.Expendable, count.ExpendableBytes
	}
	return count.DeadListed, count.DeadBytes
}

func (l deadLimit) isExceeded(count *Count) bool {
	letters, bytes := l.usage(count)
	return beyond(letters, l.maxLetters) > 0 || beyond(bytes, l.maxBytes) > 0
}

// expires returns when a dead letter of the index is deleted, or Forever.
func (l deadLimit) expires(tx *state.Tx, deadSince, now uint64) uint64 {
	if l.retention == Forever {
		return Forever
	}
	return stored.KeptUntil(tx, deadSince, deadSince+l.retention, now)
}

// deadRules are the limits of one group's dead letters.
type deadRules struct{ expendable, all deadLimit }

func newDeadRules(r state.Reader, queue *topology.Queue, group *topology.Group) deadRules {
	defaults := withDefaultLimits(queue)
	if KeepsDeadLetters(r, queue, group) {
		return deadRules{expendable: newDeadLimit(DeadExpendable, defaults), all: newDeadLimit(DeadOrder, queue.QueueOptions)}
	}
	return deadRules{expendable: newDeadLimit(DeadExpendable, defaults), all: newDeadLimit(DeadOrder, defaults)}
}

func deadRulesOf(tx *state.Tx, queue *topology.Queue, group uint64) deadRules {
	g, _ := topology.Of(tx).GetGroupByNumber(group)
	return newDeadRules(tx, queue, &g.Group)
}

// limits returns them in the order of enforcement. Expendable dead letters go first, which may save the others.
func (r deadRules) limits() [2]deadLimit { return [...]deadLimit{r.expendable, r.all} }

func (r deadRules) areExceeded(count *Count) bool {
	return r.expendable.isExceeded(count) || r.all.isExceeded(count)
}

// expires returns when a dead letter is deleted, or Forever.
func (r deadRules) expires(tx *state.Tx, letter *DeadLetter, now uint64) uint64 {
	if letter.Expendable {
		return r.expendable.expires(tx, letter.Time, now)
	}
	return r.all.expires(tx, letter.Time, now)
}

func deadOrderKey(group, deadSince uint64, id stored.ID) []byte {
	return id.Append(binary.BigEndian.AppendUint64(stored.GroupPrefix(group), deadSince))
}

func splitDeadOrderKey(key []byte) (deadSince uint64, id stored.ID) {
	return binary.BigEndian.Uint64(key[stored.PrefixBytes:]), stored.ReadID(key[stored.PrefixBytes+8:])
}

// addDead counts a dead letter that is indexed.
func (c *Count) addDead(size uint64, expendable bool) {
	c.DeadListed++
	c.DeadBytes += size
	if expendable {
		c.Expendable++
		c.ExpendableBytes += size
	}
}

// indexDead adds a dead letter to its indexes and schedules its expiry.
func indexDead(tx *state.Tx, group uint64, count *Count, id stored.ID, letter *DeadLetter, size uint64) {
	key := deadOrderKey(group, letter.Time, id)
	row := binary.AppendUvarint(nil, size)
	tx.Put(DeadOrder, key, row)
	if letter.Expendable {
		tx.Put(DeadExpendable, key, row)
	}
	count.addDead(size, letter.Expendable)

	queue := topology.QueueOf(tx, group)
	count.scheduleDead(tx, group, deadRulesOf(tx, &queue, group).expires(tx, letter, letter.Time))
}

// unindexDead removes a dead letter from its indexes and returns its size, or 0 if it was not indexed.
func unindexDead(tx *state.Tx, group uint64, count *Count, id stored.ID, deadSince uint64) (size uint64) {
	key := deadOrderKey(group, deadSince, id)
	row, listed := tx.Get(DeadOrder, key)
	if !listed {
		return 0
	}

	size, _ = binary.Uvarint(row)
	tx.DeleteFound(DeadOrder, key)
	count.DeadListed--
	count.DeadBytes -= size

	if _, expendable := tx.Get(DeadExpendable, key); expendable {
		tx.DeleteFound(DeadExpendable, key)
		count.Expendable--
		count.ExpendableBytes -= size
	}
	return size
}

// scheduleDead schedules a check of the group's dead letters no later than at. A group has at most one dueDead row.
func (c *Count) scheduleDead(tx *state.Tx, group, at uint64) {
	if at == Forever || (c.DeadDue != 0 && c.DeadDue <= at) {
		return
	}
	c.unscheduleDead(tx, group)
	c.DeadDue = at
	tx.Put(Due, DueKey(at, dueDead, stored.GroupPrefix(group)), nil)
}

func (c *Count) unscheduleDead(tx *state.Tx, group uint64) {
	if c.DeadDue != 0 {
		tx.Delete(Due, DueKey(c.DeadDue, dueDead, stored.GroupPrefix(group)))
		c.DeadDue = 0
	}
}

// trim enforces both limits. It returns the time of the next check: now if the command ran out of budget, and
// Forever if none is needed.
func (r deadRules) trim(tx *state.Tx, group uint64, count *Count, now uint64) (next uint64, _ error) {
	next = Forever
	for _, limit := range r.limits() {
		at, err := limit.trim(tx, group, count, now)
		if err != nil || at <= now {
			return at, err
		}
		next = min(next, at)
	}
	return next, nil
}

// trim drops the oldest dead letters while they exceed the limit or the retention, and returns the time of the next check.
func (l deadLimit) trim(tx *state.Tx, group uint64, count *Count, now uint64) (next uint64, err error) {
	prefix := stored.GroupPrefix(group)
	dropped := 0
	next = Forever
	tx.Scan(l.index, prefix, stored.PrefixEnd(prefix), func(k, _ []byte) bool {
		deadSince, id := splitDeadOrderKey(k)
		reason := DropDeadLetterRetention
		if expires := l.expires(tx, deadSince, now); expires > now {
			if !l.isExceeded(count) {
				next = expires
				return false
			}
			reason = DropDeadLetterLimit
		}
		if dropped == MaxRowsPerCommand || tx.OverBudget() {
			next = now
			return false
		}

		var letter DeadLetter
		if letter, _, err = statetable.Read[DeadLetter](tx, Dead, deadKey(group, id)); err != nil {
			return false
		}
		tx.DeleteFound(Dead, deadKey(group, id))
		letter.release(tx, id)
		tx.Spend(int(unindexDead(tx, group, count, id, deadSince)))
		count.Dead--
		count.drop(tx, reason)
		dropped++
		return true
	})
	return next, err
}

// limitDead enforces a group's dead-letter limits. A command that may have added dead letters calls it
// before writing count.
func limitDead(tx *state.Tx, group uint64, count *Count) error {
	if count.DeadListed == 0 {
		return nil
	}
	queue := topology.QueueOf(tx, group)
	rules := deadRulesOf(tx, &queue, group)
	if !rules.areExceeded(count) {
		return nil
	}

	next, err := rules.trim(tx, group, count, stored.WallOf(tx))
	count.scheduleDead(tx, group, next)
	return err
}

func (c *countCache) limitDead(tx *state.Tx) error {
	for _, g := range c.groups {
		if err := limitDead(tx, g.group, g.count); err != nil {
			return err
		}
	}
	return nil
}

// expireDead handles a dueDead row.
func (r *dueRunner) expireDead(group uint64) (done bool, err error) {
	if !topology.GroupExists(r.tx, group) {
		return true, nil
	}

	queue := topology.QueueOf(r.tx, group)
	count := r.counts.get(r.tx, group)
	next, err := deadRulesOf(r.tx, &queue, group).trim(r.tx, group, count, r.now)
	if err != nil || next <= r.now {
		return false, err
	}
	count.unscheduleDead(r.tx, group)
	count.scheduleDead(r.tx, group, next)
	return true, nil
}

// recheckDead schedules an immediate check of a queue's dead letters, so that changed limits take effect.
func recheckDead(tx *state.Tx, queue string) {
	for _, g := range topology.Of(tx).GroupsOf(queue) {
		if count := StoredCount(tx, g.Number); count.DeadListed > 0 {
			count.scheduleDead(tx, g.Number, stored.WallOf(tx))
			count.write(tx, g.Number)
		}
	}
}
