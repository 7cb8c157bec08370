package queuetable

import (
	"bytes"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A queue is extracted from a backup in three steps. KindRestoreQueue creates it if it is gone. ScanPast reads
// each list of each group from the backup's state. KindRestore then compares a batch of those messages with the
// group as it is now, and puts back the missing ones. The table Restores has the progress in each list, so that a
// second run does not bring back what consumers have finished since the first.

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
	if q := p.Queue.AMQP; q != nil && c.More(q.HasSettings() || p.Queue.IsThrottled()) {
		c.Bytes((*[]byte)(&q.Settings))
	}
	if c.Since(clusterversion.DeliveryLimits, p.Queue.IsThrottled()) {
		p.Queue.ThrottleFields(c)
	}
	record.Tagged(c, 22, clusterversion.QueueDeduplication, &p.Queue.DedupeWindow, (*record.Codec).Uint)
}

func applyRestoreQueue(tx *state.Tx, cmd *command.Command, p RestoreQueue) ([]byte, error) {
	if _, exists := topology.Of(tx).GetQueue(p.Name); exists {
		return nil, errs.New(errs.AlreadyExists, "queue %q already exists", p.Name)
	}
	if err := topology.CheckNewQueue(tx, p.Name); err != nil {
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
	ID    stored.ID
	Order uint64 // as in Entry
	Due   uint64 // when a delayed message is delivered, in Unix milliseconds; 0 for the others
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
	record.Tagged(c, 505, clusterversion.HandlerStacks, &m.Stack, (*record.Codec).String)
}

func (m *PastMessage) size() uint64 { return m.countedBytes(uint64(len(m.Message))) }

// ScanPast calls fn for each message in one list of a group, until fn returns false.
func ScanPast(r state.Reader, group uint64, list string, fn func(PastMessage) bool) error {
	switch list {
	case ListDead:
		return scanPastDead(r, group, fn)
	case ListDelayed:
		return scanPastDelayed(r, group, fn)
	}
	return scanPastQueued(r, group, fn)
}

func scanPastDead(r state.Reader, group uint64, fn func(PastMessage) bool) error {
	return ScanDead(r, group, stored.ID{}, func(id stored.ID, letter DeadLetter) bool {
		return fn(PastMessage{ID: id, DeadLetter: letter})
	})
}

func scanPastDelayed(r state.Reader, group uint64, fn func(PastMessage) bool) error {
	return ScanDelayed(r, stored.ID{}, func(id stored.ID, d DelayedMessage) bool {
		if !d.waitsFor(r, group, id) {
			return true
		}
		return fn(PastMessage{
			ID:    id,
			Order: d.Order,
			Due:   d.DueAt(r),
			DeadLetter: DeadLetter{
				Topic:    d.Topic,
				Sent:     d.Time,
				Priority: d.Priority,
				Message:  d.Message,
			},
		})
	})
}

func scanPastQueued(r state.Reader, group uint64, fn func(PastMessage) bool) error {
	return ScanMessages(r, group, nil, func(key []byte, m QueuedMessage) bool {
		at := readSlot(key)
		return fn(PastMessage{
			ID:    at.ID,
			Order: m.Order,
			DeadLetter: DeadLetter{
				Topic:    m.Topic,
				Sent:     m.Time,
				Priority: at.priority(),
				Message:  m.Message,
			},
		})
	})
}

// waitsFor reports whether a group will get the message when it is due.
func (d *DelayedMessage) waitsFor(r state.Reader, group uint64, id stored.ID) bool {
	if _, listed := r.Get(DelayedFor, delayedKey(group, id)); listed {
		return true
	}
	return !d.Listed && slices.Contains(d.Groups, group)
}

// Restore is the payload of KindRestore: consecutive messages of one list in a backup. A message keeps its ID,
// which gives it its old place in the order, and shows whether the group still has it.
type Restore struct {
	Queue    string
	Group    string
	List     string // ListQueued, ListDelayed or ListDead
	Source   uint64 // the revision of the backup
	Offset   uint64 // how many messages of the list precede these
	Created  uint64 // the revision that created the group in the backup, or 0
	Dropped  uint64 // Count.Unconsumed of the group in the backup
	Messages []PastMessage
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
	pastMissing   byte = iota // the group has lost it, and it was not put back
	pastRestored              // this command has put it back
	pastPresent               // the group still has it
	pastConsumed              // a consumer has finished it
	pastCancelled             // it was delayed, and deleted before it was due
)

// RestoreOutcomes names the bytes of that result.
var RestoreOutcomes = []string{
	pastMissing:   "missing",
	pastRestored:  "restored",
	pastPresent:   "present",
	pastConsumed:  "consumed",
	pastCancelled: "cancelled",
}

func restoreKey(group uint64, list string) []byte { return append(stored.GroupPrefix(group), list...) }

// forgetRestores lets one list, or all for "", be restored again after a user has deleted its messages.
func forgetRestores(tx *state.Tx, group uint64, list string) {
	start := restoreKey(group, list)
	end := append(restoreKey(group, list), 0xff)
	stored.DeleteRows(tx, Restores, start, end, MaxRowsPerCommand)
}

// progress returns how many messages of the list earlier commands have covered. Consumers may have removed them since.
func (p *Restore) progress(r state.Reader, group uint64) uint64 {
	row, exists := r.Get(Restores, restoreKey(group, p.List))
	if !exists {
		return 0
	}

	var source, covered uint64
	if err := record.DecodeUints("a restore", row, &source, &covered); err != nil {
		return 0
	}
	if source != p.Source { // the lists of another backup have other offsets
		return 0
	}
	return covered
}

// saveProgress records that the first messages of the list are covered. A repeated batch does not set that back.
func (p *Restore) saveProgress(tx *state.Tx, group, covered uint64) {
	covered = max(covered, p.progress(tx, group))
	tx.Put(Restores, restoreKey(group, p.List), record.AppendUints(nil, p.Source, covered))
}

// lostNothing reports whether, since the backup, the group has removed only messages that its consumers finished.
func (p *Restore) lostNothing(r state.Reader, g *topology.Group) bool {
	isSameGroup := p.Created != 0 && p.Created == g.Created
	if !isSameGroup {
		return false
	}

	count := StoredCount(r, g.Number)
	return count.Unconsumed() == p.Dropped
}

// Compare returns the outcome of each message before any is put back. g is zero for a group that does not exist.
func (p *Restore) Compare(r state.Reader, g *topology.Group) ([]byte, error) {
	current := currentGroup{
		r:           r,
		number:      g.Number,
		ranks:       ranksOf(r, g.Number),
		covered:     p.progress(r, g.Number),
		lostNothing: p.lostNothing(r, g),
	}

	var outcomes []byte
	for i := range p.Messages {
		outcome, err := current.outcomeOf(&p.Messages[i], p.Offset+uint64(i))
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, outcome)
	}
	return outcomes, nil
}

// currentGroup is a group as it is now, with which the messages of a backup are compared.
type currentGroup struct {
	r           state.Reader
	number      uint64
	ranks       []byte // those at which it has messages
	covered     uint64 // see Restore.progress
	lostNothing bool   // see Restore.lostNothing
}

// outcomeOf returns what has become of the message at an offset of its list.
func (g *currentGroup) outcomeOf(m *PastMessage, offset uint64) (byte, error) {
	delayed, isDelayed, err := statetable.Read[DelayedMessage](g.r, Delayed, m.ID.Append(nil))
	if err != nil {
		return 0, err
	}
	sent, isInGroup, err := g.find(m.ID)
	if err != nil {
		return 0, err
	}
	neverArrived := state.WasSkipped(g.r, m.ID.Revision) // one of the last writes of a lost site

	// An ID identifies a message only within the history of one cluster.
	isAhead := m.ID.Revision > g.r.Revision()
	differsFromDelayed := isDelayed && !m.isSameAs(&delayed)
	differsFromStored := isInGroup && sent != m.Sent
	if isAhead || differsFromDelayed || differsFromStored {
		return 0, errs.New(errs.FailedPrecond,
			"message %d-%d is from another cluster; extract it into that cluster, or into one restored from it", m.ID.Revision, m.ID.Place)
	}

	switch {
	case isInGroup:
		return pastPresent, nil
	case isDelayed && delayed.waitsFor(g.r, g.number, m.ID):
		return pastPresent, nil
	case !isDelayed && m.Due > stored.WallOf(g.r): // a delayed message outlives its queues, so it was not lost with one
		return pastCancelled, nil
	case g.lostNothing && !neverArrived: // only a consumer can have removed it
		return pastConsumed, nil
	case offset < g.covered: // an earlier command has dealt with it
		return pastConsumed, nil
	}
	return pastMissing, nil
}

// isSameAs reports whether a delayed message with the ID of m is that message. A dry run has no bytes to compare.
func (m *PastMessage) isSameAs(d *DelayedMessage) bool {
	if m.Sent != d.Time {
		return false
	}
	return len(m.Message) == 0 || bytes.Equal(m.Message, d.Message)
}

// find returns the publish time of a message or dead letter of the group.
func (g *currentGroup) find(id stored.ID) (sent uint64, found bool, _ error) {
	for _, rank := range g.ranks {
		if row, ok := g.r.Get(Messages, slot{rank, id}.key(g.number)); ok {
			entry, err := DecodeEntry(row)
			return entry.Time, true, err
		}
	}

	// A message on its way to an exchange may have only its body here.
	ref, found, err := statetable.Read[Ref](g.r, Refs, stored.BodyKey(g.number, id))
	if found || err != nil {
		return ref.Time, found, err
	}

	letter, found, err := statetable.Read[DeadLetter](g.r, Dead, deadKey(g.number, id))
	return letter.Sent, found, err
}

func applyRestore(tx *state.Tx, p Restore) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	outcomes, err := p.Compare(tx, &group)
	if err != nil {
		return nil, err
	}
	if p.lostNothing(tx, &group) && !slices.Contains(outcomes, pastMissing) {
		return outcomes, nil
	}

	// The progress ends before the first message that does not fit, so that a later run continues there.
	r := restorer{
		tx:    tx,
		to:    target{group: group.Number, queue: &queue},
		count: StoredCount(tx, group.Number),
	}
	covered := p.Offset
	var restored uint64
	for i, m := range p.Messages {
		if outcomes[i] == pastMissing {
			if fits := r.put(p.List, &m); !fits {
				break
			}
			outcomes[i] = pastRestored
			restored++
			r.count.Published++
		}
		covered++
	}
	p.saveProgress(tx, group.Number, covered)
	r.count.write(tx, group.Number)
	RenewQueue(tx, p.Queue, &queue)

	// The messages are in their old places, which the search for ready ones may have passed.
	workIndexOf(tx).resetScan(tx, group.Number)
	EmitReady(tx, group.Number)

	tx.Note(state.Note{}) // the progress alone needs no audit record
	topology.AuditBulkAction(tx, p.Queue, p.Group, "restore", restored)
	return outcomes, nil
}

// restorer puts missing messages back into one group. It never drops another message to make room.
type restorer struct {
	tx    *state.Tx
	to    target
	count Count // the caller writes it
}

// put stores a message of a list, unless that would exceed a limit of the queue or of its virtual host.
func (r *restorer) put(list string, past *PastMessage) (fits bool) {
	if r.count.checkHostRoom(r.tx, r.to.group, past.size()) != nil {
		return false
	}
	if list == ListDead {
		return r.putDead(past)
	}
	return r.putLive(past)
}

// putLive stores a queued or delayed message. One whose delay has ended since the backup is ready.
func (r *restorer) putLive(past *PastMessage) (fits bool) {
	m := stored.Intact(stored.DecodeMessage(past.Message))
	size := uint64(len(past.Message))
	if !r.hasRoomFor(&m, size) {
		return false
	}

	r.count.Bytes += size
	delayed := stored.MustRead[DelayedMessage](r.tx, Delayed, past.ID.Append(nil))
	if isStillDelayed := delayed.At != 0; isStillDelayed {
		r.joinDelayed(past.ID, &delayed)
	} else {
		r.putReady(past, &m)
	}
	return true
}

func (r *restorer) hasRoomFor(m *stored.Message, size uint64) bool {
	usedMessages, usedBytes := r.count.Used()
	if checkFits(r.tx, r.to, usedMessages+1, usedBytes+size) != nil {
		return false
	}
	return !r.to.queue.LimitsLength() || checkLength(r.tx, r.to, &r.count, m) == nil
}

// joinDelayed adds the group to those that wait for a delayed message.
func (r *restorer) joinDelayed(id stored.ID, d *DelayedMessage) {
	if !slices.Contains(d.Groups, r.to.group) {
		d.Groups = append(d.Groups, r.to.group)
	}
	if d.Listed {
		indexDelayed(r.tx, r.to.group, &r.count, id)
	}
	r.tx.Put(Delayed, id.Append(nil), record.Encode(d))
	r.count.Delayed++
}

// putReady stores a message for delivery. As after a redrive, its TTL and delivery count start again.
func (r *restorer) putReady(past *PastMessage, m *stored.Message) {
	entry := Entry{
		Time:  past.Sent,
		Order: past.Order,
		Topic: past.Topic,
		Bytes: uint64(len(past.Message)),
	}
	if entry.Bytes <= MaxInlineBytes {
		entry.Message = past.Message
	} else {
		entry.Body = r.to.group
		entry.ID = past.ID
		putBody(r.tx, r.to.group, past.ID, past.Message, Ref{Rows: 1, Time: past.Sent})
	}

	at := slotOf(r.to.queue, &stored.Message{Priority: uint8(past.Priority)}, past.ID)
	r.tx.Delete(Held, at.key(r.to.group)) // left if the message was acknowledged but not released
	putEntry(r.tx, r.to, &r.count, at, &entry, m, stored.WallOf(r.tx))
	r.count.Messages++
}

// putDead stores a dead letter. A retention that has ended starts again.
func (r *restorer) putDead(past *PastMessage) (fits bool) {
	now := stored.WallOf(r.tx)
	reason, _, awaitsForwarding := strings.Cut(past.Reason, notForwarded)
	if awaitsForwarding && retriesDead(r.tx, r.to.queue) {
		r.putRetried(past, reason, now)
		return true
	}

	size := past.size()
	past.Expendable = r.tx.AtLeastVersion(clusterversion.KeptDeadLetters) && past.seemsExpendable()
	rules := deadRulesOf(r.tx, r.to.queue, r.to.group)

	withLetter := r.count
	withLetter.addDead(size, past.Expendable)
	if rules.areExceeded(&withLetter) {
		return false
	}

	if rules.expires(r.tx, &past.DeadLetter, now) <= now {
		past.Time = now
	}
	past.put(r.tx, r.to.group, past.ID)
	indexDead(r.tx, r.to.group, &r.count, past.ID, &past.DeadLetter, size)
	r.count.Dead++
	return true
}

// putRetried stores a dead letter whose forwarding is tried again. It is not indexed, so neither the limits nor
// the retention of dead letters apply to it.
func (r *restorer) putRetried(past *PastMessage, reason string, now uint64) {
	past.Cause = causeOfDeath(reason, &Hold{})
	past.countIfRetried(r.tx, &r.count, past.size())
	past.scheduleRetry(r.tx, r.to.group, past.ID, now)
	past.put(r.tx, r.to.group, past.ID)
	r.count.Dead++
}
