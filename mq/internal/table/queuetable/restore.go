package queuetable

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// RestoreQueue is the payload of KindRestoreQueue, which creates a queue with its groups.
type RestoreQueue struct {
	Name   string
	Groups map[string]bool // name → paused
	Queue  topology.Queue
}

// Fields defines the stored encoding.
func (p *RestoreQueue) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.Map(c, &p.Groups, (*record.Codec).Bool)
	p.Queue.QueueSpec.Fields(c)
	p.Queue.QueueOptions.Fields(c)
	record.Optional(c, &p.Queue.AMQP, record.Struct[topology.AMQPQueue])
	c.Bool(&p.Queue.Imported)
	c.Bytes((*[]byte)(&p.Queue.Policy))
	if q := p.Queue.AMQP; q != nil && c.More(q.HasSettings()) {
		c.Bytes((*[]byte)(&q.Settings))
	}
}

func applyRestoreQueue(tx *state.Tx, cmd *command.Command, p RestoreQueue) ([]byte, error) {
	if _, exists := topology.Of(tx).GetQueue(p.Name); exists {
		return nil, errs.New(errs.AlreadyExists, "queue %q already exists", p.Name)
	}
	if err := topology.CheckNewName(tx, p.Name); err != nil {
		return nil, err
	}

	p.Queue.Touch(tx, cmd)
	tx.Put(topology.Queues, []byte(p.Name), record.Encode(&p.Queue))
	for _, name := range record.SortedKeys(nil, p.Groups) {
		group := topology.PutGroup(tx, cmd, p.Name, name)
		group.Paused = p.Groups[name]
		tx.Put(topology.Groups, topology.GroupKey(p.Name, name), record.Encode(&group))
	}
	RenewQueue(tx, p.Name, &p.Queue)
	topology.ReapplyPolicies(tx, vhost.Of(p.Name))
	topology.Emit(tx, "queue", p.Name, state.Created, p.Name)
	return nil, nil
}

// The lists of a group's messages.
const (
	ListQueued  = "queued"
	ListDelayed = "delayed"
	ListDead    = "dead"
)

// PastMessage is a message in a backup. Of its DeadLetter, a live one has only Topic, Sent, Priority and Message.
type PastMessage struct {
	ID         stored.ID
	Order, Due uint64
	DeadLetter
}

// Fields defines the stored encoding, which omits the body's owner and the tokens.
func (m *PastMessage) Fields(c *record.Codec) {
	m.ID.Fields(c)
	for _, number := range []*uint64{&m.Order, &m.Due, &m.Sent, &m.Priority, &m.Time, &m.Attempts} {
		c.Uint(number)
	}
	c.String(&m.Topic)
	c.String(&m.Reason)
	record.List(c, &m.History, record.Struct[Attempt])
	c.Bytes(&m.Message)
}

// ScanPast calls fn for each message in one list of a group, until fn returns false.
func ScanPast(r state.Reader, group uint64, list string, fn func(PastMessage) bool) error {
	switch list {
	case ListDead:
		return ScanDead(r, group, stored.ID{}, func(id stored.ID, d DeadLetter) bool { return fn(PastMessage{ID: id, DeadLetter: d}) })
	case ListDelayed:
		return ScanDelayed(r, stored.ID{}, func(id stored.ID, d DelayedMessage) bool {
			return !d.waitsFor(r, group, id) ||
				fn(PastMessage{id, d.Order, d.DueAt(r), DeadLetter{Topic: d.Topic, Sent: d.Time, Priority: d.Priority, Message: d.Message}})
		})
	}
	return ScanMessages(r, group, nil, func(key []byte, m QueuedMessage) bool {
		at := readSlot(key)
		return fn(PastMessage{at.ID, m.Order, 0, DeadLetter{Topic: m.Topic, Sent: m.Time, Priority: uint64(255 - at.rank), Message: m.Message}})
	})
}

func (d *DelayedMessage) waitsFor(r state.Reader, group uint64, id stored.ID) bool {
	_, listed := r.Get(DelayedFor, delayedKey(group, id))
	return listed || (!d.Listed && slices.Contains(d.Groups, group))
}

// Restore is the payload of KindRestore; api.RestoreMessagesRequest describes its fields. A message keeps its ID,
// which gives it its old place in the order, and shows whether the group still has it.
type Restore struct {
	Queue, Group, List               string
	Source, Offset, Created, Dropped uint64
	Messages                         []PastMessage
}

// Fields defines the stored encoding.
func (p *Restore) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	c.String(&p.List)
	for _, number := range []*uint64{&p.Source, &p.Offset, &p.Created, &p.Dropped} {
		c.Uint(number)
	}
	record.List(c, &p.Messages, record.Struct[PastMessage])
}

// The result of KindRestore has one of these for each message.
const (
	pastMissing byte = iota
	pastRestored
	pastPresent
	pastConsumed
	pastCancelled
)

// RestoreOutcomes names the bytes of that result.
var RestoreOutcomes = []string{"missing", "restored", "present", "consumed", "cancelled"}

func restoreKey(group uint64, list string) []byte { return append(stored.GroupPrefix(group), list...) }

// forgetRestores lets one list, or all for "", be restored again after a user has deleted its messages.
func forgetRestores(tx *state.Tx, group uint64, list string) {
	stored.DeleteRows(tx, Restores, restoreKey(group, list), append(restoreKey(group, list), 0xff), MaxRowsPerCommand)
}

// progress returns how many messages of the list earlier commands have covered. Consumers may have removed them since.
func (p *Restore) progress(r state.Reader, group uint64) (done uint64) {
	var source uint64
	if row, ok := r.Get(Restores, restoreKey(group, p.List)); !ok || record.DecodeUints("a restore", row, &source, &done) != nil || source != p.Source {
		return 0
	}
	return done
}

// lostNothing reports whether the group has removed only the messages that its consumers finished.
func (p *Restore) lostNothing(r state.Reader, g *topology.Group) bool {
	return p.Created != 0 && p.Created == g.Created && p.Dropped == new(StoredCount(r, g.Number)).Unconsumed()
}

// Compare returns the result of the command if nothing fits. g is zero for a group that does not exist.
func (p *Restore) Compare(r state.Reader, g *topology.Group) (outcomes []byte, _ error) {
	ranks := ranksOf(r, g.Number)
	done := p.progress(r, g.Number)
	intact := p.lostNothing(r, g)
	for i, m := range p.Messages {
		delayed, pending, err := statetable.Read[DelayedMessage](r, Delayed, m.ID.Append(nil))
		sent, present, findErr := findMessage(r, g.Number, ranks, m.ID)
		differs := pending && (delayed.Time != m.Sent || (len(m.Message) > 0 && !bytes.Equal(delayed.Message, m.Message)))
		unseen := state.WasSkipped(r, m.ID.Revision) // one of the last writes of a lost site

		switch {
		case err != nil || findErr != nil:
			return nil, cmp.Or(err, findErr)
		case m.ID.Revision > r.Revision() || differs || (present && sent != m.Sent):
			return nil, errs.New(errs.FailedPrecond,
				"message %d-%d is from another cluster; extract it into that cluster, or into one restored from it", m.ID.Revision, m.ID.Place)
		case present || (pending && delayed.waitsFor(r, g.Number, m.ID)):
			outcomes = append(outcomes, pastPresent)
		case !pending && m.Due > stored.WallOf(r): // a delayed message outlives its queues
			outcomes = append(outcomes, pastCancelled)
		case (intact && !unseen) || p.Offset+uint64(i) < done:
			outcomes = append(outcomes, pastConsumed)
		default:
			outcomes = append(outcomes, pastMissing)
		}
	}
	return outcomes, nil
}

// findMessage returns the publish time of a group's message or dead letter.
func findMessage(r state.Reader, group uint64, ranks []byte, id stored.ID) (sent uint64, found bool, _ error) {
	for _, rank := range ranks {
		if row, ok := r.Get(Messages, slot{rank, id}.key(group)); ok {
			entry, err := DecodeEntry(row)
			return entry.Time, true, err
		}
	}
	if ref, ok, err := statetable.Read[Ref](r, Refs, stored.BodyKey(group, id)); ok || err != nil { // it may be on its way to an exchange
		return ref.Time, ok, err
	}
	letter, found, err := statetable.Read[DeadLetter](r, Dead, deadKey(group, id))
	return letter.Sent, found, err
}

func applyRestore(tx *state.Tx, p Restore) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	outcomes, err := p.Compare(tx, &group)
	if err != nil || (p.lostNothing(tx, &group) && !slices.Contains(outcomes, pastMissing)) {
		return outcomes, err
	}

	count := StoredCount(tx, group.Number)
	done := p.Offset
	put := restoreLive
	if p.List == ListDead {
		put = restoreDead
	}
	for i, m := range p.Messages {
		if outcomes[i] == pastMissing {
			if !put(tx, target{group: group.Number, queue: &queue}, &count, &m) {
				break
			}
			outcomes[i] = pastRestored
			count.Published++
		}
		done++
	}

	tx.Put(Restores, restoreKey(group.Number, p.List), record.AppendUints(nil, p.Source, max(done, p.progress(tx, group.Number))))
	count.write(tx, group.Number)
	RenewQueue(tx, p.Queue, &queue)
	workIndexOf(tx).resetScan(tx, group.Number)
	EmitReady(tx, group.Number)
	tx.Note(state.Note{}) // the progress alone needs no audit record
	topology.AuditBulkAction(tx, p.Queue, p.Group, "restore", uint64(bytes.Count(outcomes, []byte{pastRestored})))
	return outcomes, nil
}

// restoreLive stores a ready or delayed message if it fits. As after a redrive, its TTL and delivery count start again.
func restoreLive(tx *state.Tx, to target, count *Count, past *PastMessage) (fits bool) {
	m := stored.Intact(stored.DecodeMessage(past.Message))
	id := past.ID
	size := uint64(len(past.Message))
	messages, used := count.Used()
	if checkFits(tx, to, messages+1, used+size) != nil || (to.queue.LimitsLength() && checkLength(tx, to, count, &m) != nil) {
		return false
	}
	count.Bytes += size

	if d := stored.MustRead[DelayedMessage](tx, Delayed, id.Append(nil)); d.At != 0 {
		if !slices.Contains(d.Groups, to.group) {
			d.Groups = append(d.Groups, to.group)
		}
		if d.Listed {
			indexDelayed(tx, to.group, count, id)
		}
		tx.Put(Delayed, id.Append(nil), record.Encode(&d))
		count.Delayed++
		return true
	}

	entry := Entry{Time: past.Sent, Order: past.Order, Topic: past.Topic, Bytes: size, Message: past.Message}
	if size > MaxInlineBytes {
		entry.Body = to.group
		entry.ID = id
		entry.Message = nil
		putBody(tx, to.group, id, past.Message, Ref{Rows: 1, Time: past.Sent})
	}
	at := slotOf(to.queue, &stored.Message{Priority: uint8(past.Priority)}, id)
	tx.Delete(Held, at.key(to.group)) // left if the message was acknowledged but not released
	putEntry(tx, to, count, at, &entry, &m, stored.WallOf(tx))
	count.Messages++
	return true
}

// restoreDead stores a dead letter if it fits. A retention that has ended starts again, and so do retries.
func restoreDead(tx *state.Tx, to target, count *Count, past *PastMessage) (fits bool) {
	size, now := uint64(len(past.Message)), stored.WallOf(tx)
	if reason, _, waits := strings.Cut(past.Reason, notForwarded); waits && retriesDead(tx, to.queue) {
		past.Cause = causeOfDeath(reason, &Hold{})
		past.scheduleRetry(tx, to.group, past.ID, now)
		tx.Put(Dead, deadKey(to.group, past.ID), record.Encode(&past.DeadLetter))
		count.Dead++
		return true
	}

	if deadOverLimit(to.queue, &Count{CountV2: CountV2{DeadListed: count.DeadListed + 1, DeadBytes: count.DeadBytes + size}}) {
		return false
	}
	if deadExpires(tx, to.queue, past.Time, now) <= now {
		past.Time = now
	}

	tx.Put(Dead, deadKey(to.group, past.ID), record.Encode(&past.DeadLetter))
	indexDead(tx, to.group, count, past.ID, past.Time, size)
	count.Dead++
	return true
}
