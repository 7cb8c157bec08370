package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Purge is the payload of KindPurge, which deletes the messages of a group that are not in flight. Topic,
// Before and Time restrict it to one topic, to lower IDs and to earlier publishes. Zero values match all
// messages. Each priority is purged only up to its first message that does not match.
type Purge struct {
	Queue, Group string
	Topic        string
	Before       stored.ID
	Time         uint64 // Unix milliseconds
}

// Fields defines the stored encoding.
func (p *Purge) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	c.String(&p.Topic)
	p.Before.Fields(c)
	c.Uint(&p.Time)
}

// matches reports whether the purge selects a message.
func (p *Purge) matches(id stored.ID, e *Entry) bool {
	matchesTopic := p.Topic == "" || e.Topic == p.Topic
	matchesID := p.Before == stored.ID{} || id.Less(p.Before)
	matchesTime := p.Time == 0 || e.Time < p.Time
	return matchesTopic && matchesID && matchesTime
}

// dropReason tells a seek from a purge. Only a seek selects the messages of one topic.
func (p *Purge) dropReason() DropReason {
	if p.Topic != "" {
		return DropSeek
	}
	return DropPurged
}

func applyPurge(tx *state.Tx, p Purge) ([]byte, error) {
	_, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}

	count := StoredCount(tx, group.Number)
	before := count
	more, err := dropFirst(tx, group.Number, &count, MaxRowsPerCommand, p.dropReason(), p.matches)
	if err != nil {
		return nil, err
	}
	if count != before {
		forgetRestores(tx, group.Number, "")
		count.write(tx, group.Number)
		topology.AuditBulkAction(tx, p.Queue, p.Group, "purge", before.Messages-count.Messages)
	}
	return record.Encode(&BatchResult{Count: before.Messages - count.Messages, More: more}), nil
}

// dropFirst deletes messages from the head of each priority of a group while drop returns true, and skips
// those in flight. It reports whether it stopped early, after limit messages or at the command's budget.
func dropFirst(tx *state.Tx, group uint64, count *Count, limit int, reason DropReason, drop func(id stored.ID, e *Entry) bool) (more bool, err error) {
	prefix := stored.GroupPrefix(group)
	rows := tx.Cursor(Messages, prefix, stored.PrefixEnd(prefix))
	defer rows.Close()
	held := tx.Lookup(Held)
	defer held.Close()

	for dropped := 0; ; {
		key, value, ok := rows.Next()
		if !ok {
			return false, nil
		}
		if inFlight(tx, held, key) {
			continue
		}
		if dropped == limit || tx.OverBudget() {
			return true, nil
		}
		entry, err := DecodeEntry(value)
		if err != nil {
			return false, err
		}
		if at := readSlot(key); !drop(at.ID, &entry) {
			if at.rank == 255 {
				return false, nil
			}
			rows.Seek(append(slices.Clone(prefix), at.rank+1)) // continue with the next priority
			continue
		}
		if _, err := dropMessage(tx, count, key, &entry, reason); err != nil {
			return false, err
		}
		dropped++
	}
}

// inFlight reports whether a consumer has a message now. Before cluster version 2 that is assumed of
// every message that was ever taken.
func inFlight(tx *state.Tx, held *state.Lookup, key []byte) bool {
	row, taken := held.Get(key)
	if !taken || !tx.AtLeastVersion(clusterversion.PreciseDeadlines) {
		return taken
	}

	hold := stored.Intact(record.Decode[Hold](row))
	return !hold.Requeued && hold.timeLeft(instantOf(tx)) > 0
}

// dropMessage deletes a message and its hold, and counts the message as dropped. It returns the hold.
func dropMessage(tx *state.Tx, count *Count, key []byte, entry *Entry, reason DropReason) (Hold, error) {
	hold, held, err := statetable.Read[Hold](tx, Held, key)
	if err != nil {
		return hold, err
	}

	if held {
		workIndexOf(tx).dropTimer(location{stored.ReadGroup(key), readSlot(key)}, &hold)
		if entry.Order != 0 {
			EmitReady(tx, stored.ReadGroup(key)) // the next message of its ordering key may be deliverable now
		}
	}
	removeMessage(tx, count, key, entry, held)
	count.drop(tx, reason)
	return hold, nil
}

// ranksOf returns the ranks (see slot) at which a group has messages, highest priority first.
func ranksOf(r state.Reader, group uint64) (ranks []byte) {
	prefix := stored.GroupPrefix(group)
	rows := r.Cursor(Messages, prefix, stored.PrefixEnd(prefix))
	defer rows.Close()
	for key, _, ok := rows.Next(); ok; key, _, ok = rows.Next() {
		rank := key[stored.PrefixBytes]
		ranks = append(ranks, rank)
		if rank == 255 {
			break
		}
		rows.Seek(append(slices.Clone(prefix), rank+1))
	}
	return ranks
}

// scheduleTrim leaves the rows of a deleted group to the leader's loop. An empty queue of an AMQP client is
// finished at once, so that a temporary queue costs no further command.
func scheduleTrim(tx *state.Tx, group uint64) {
	if group >= firstCyclicNumber {
		count := StoredCount(tx, group)
		retireNumber(tx, group, &count)
		if count.Messages+count.Dead == 0 {
			finishTrim(tx, group, &count)
			return
		}
	}
	tx.Put(topology.Leaving, stored.GroupPrefix(group), nil)
}

// MaxTrimmed is how many groups and topics one command cleans up since AMQPVersion. With only one, the
// leader would fall behind clients that delete queues concurrently.
const MaxTrimmed = 100

// applyTrim deletes a batch of the rows that deleted groups and topics have left behind.
func applyTrim(tx *state.Tx, _ topology.Named) ([]byte, error) {
	topology.SweepBindings(tx)

	var numbers []uint64
	tx.Scan(topology.Leaving, nil, nil, func(k, _ []byte) bool {
		numbers = append(numbers, stored.ReadGroup(k))
		return len(numbers) < MaxTrimmed && tx.AtLeastVersion(clusterversion.AMQP)
	})

	for _, number := range numbers {
		done, err := trim(tx, number)
		if err != nil {
			return nil, err
		}
		if !done || tx.OverBudget() {
			break
		}
	}
	return record.Encode(&BatchResult{More: len(numbers) > 0}), nil // Leaving may have more rows
}

// trim deletes a batch of the rows of a group or topic, and reports whether none is left. Groups and topics
// never share a number, so the same steps serve both: the ranges that do not apply are empty.
func trim(tx *state.Tx, number uint64) (done bool, err error) {
	count := StoredCount(tx, number)
	more, err := dropDeletedGroupMessages(tx, number, &count)
	if err != nil {
		return false, err
	}

	prefix := stored.GroupPrefix(number)
	end := stored.PrefixEnd(prefix)
	trimRetained(tx, number, batchLimit(tx), func(*Log, uint64) bool { return true })
	if _, logLeft := tx.Get(Logs, prefix); !more && !logLeft {
		if done, err = dropDead(tx, number); err != nil {
			return false, err
		}
	}
	for _, t := range []state.TableID{Seen, DeadOrder, DeadExpendable, SubjectCounts} {
		done = done && stored.DeleteRows(tx, t, prefix, end, MaxRowsPerCommand)
	}
	if done && count.Delayed > 0 && tx.AtLeastVersion(clusterversion.AMQPManagement) {
		done = dropUnrouted(tx, number)
	}
	if !done {
		count.write(tx, number)
		return false, nil
	}

	finishTrim(tx, number, &count)
	tx.DeleteFound(topology.Leaving, prefix)
	return true, nil
}

func finishTrim(tx *state.Tx, number uint64, count *Count) {
	count.unscheduleDead(tx, number)
	tx.Delete(Counts, stored.GroupPrefix(number))
	workIndexOf(tx).dropGroup(number)
}

// dropDeletedGroupMessages deletes a batch of a deleted group's messages, including held ones, and
// reports whether more are left.
func dropDeletedGroupMessages(tx *state.Tx, group uint64, count *Count) (more bool, err error) {
	prefix := stored.GroupPrefix(group)
	type row struct{ key, value []byte }
	var rows []row
	tx.Scan(Messages, prefix, stored.PrefixEnd(prefix), func(k, v []byte) bool {
		if more = len(rows) == MaxRowsPerCommand; !more {
			rows = append(rows, row{k, v})
		}
		return !more
	})

	for _, r := range rows {
		if tx.OverBudget() {
			return true, nil
		}
		entry, err := DecodeEntry(r.value)
		if err != nil {
			return false, err
		}
		hold, held, err := statetable.Read[Hold](tx, Held, r.key)
		if err != nil {
			return false, err
		}

		if held {
			workIndexOf(tx).dropTimer(location{group, readSlot(r.key)}, &hold)
		}
		removeMessage(tx, count, r.key, &entry, held)
	}
	return more, nil
}
