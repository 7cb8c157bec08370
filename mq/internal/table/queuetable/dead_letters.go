package queuetable

import (
	"cmp"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// DeadLetter is a row of Dead: a message that could not be delivered.
type DeadLetter struct {
	Reason   string
	Time     uint64 // Unix milliseconds
	Attempts uint64
	History  []Attempt
	Priority uint64
	Topic    string
	Message  []byte // encoded by EncodeMessage; not stored here if Body is set
	Sent     uint64 // Unix milliseconds of the publish
	Body     uint64 // as in Entry; the body has the ID of the dead letter

	// The tokens of the message's first and last delivery, if a handler may still acknowledge it (late.go).
	FirstToken, LastToken uint64

	Cause string   // the reason in x-death, if forwarding is retried
	Owed  []uint64 // see republish

	RetriedBytes uint64 // its size, if it has a Cause and was stored in cluster version 5 or later

	// Expendable says that no delivery has ended the message, but its TTL or the queue's length limit.
	Expendable bool
	// Revision is the store revision at which it became a dead letter, or 0 before cluster version 7.
	Revision uint64

	Stack string // as in Hold
}

// Fields defines the stored encoding.
func (d *DeadLetter) Fields(c *record.Codec) {
	c.String(&d.Reason)
	c.Uint(&d.Time)
	c.Uint(&d.Attempts)
	record.List(c, &d.History, record.Struct[Attempt])
	c.Uint(&d.Priority)
	c.String(&d.Topic)
	c.Bytes(&d.Message)
	c.Uint(&d.Sent)
	if c.More(d.Body != 0 || d.LastToken != 0 || d.Cause != "") {
		c.Uint(&d.Body)
	}
	if c.More(d.LastToken != 0 || d.Cause != "") {
		c.Uint(&d.FirstToken)
		c.Uint(&d.LastToken)
	}
	if c.More(d.Cause != "") {
		c.String(&d.Cause)
		record.List(c, &d.Owed, (*record.Codec).Uint)
	}
	if c.More(d.RetriedBytes != 0) {
		c.Uint(&d.RetriedBytes)
	}
	record.Tagged(c, 120, clusterversion.KeptDeadLetters, &d.Expendable, (*record.Codec).Bool)
	record.Tagged(c, 121, clusterversion.RedriveOnce, &d.Revision, (*record.Codec).Uint)
	record.Tagged(c, 504, clusterversion.HandlerStacks, &d.Stack, (*record.Codec).String)
}

// countedBytes returns what a dead letter counts toward limits and budgets, given the size of its message.
func (d *DeadLetter) countedBytes(messageBytes uint64) uint64 {
	return messageBytes + uint64(len(d.Stack))
}

// put writes the row of a new dead letter.
func (d *DeadLetter) put(tx *state.Tx, group uint64, id stored.ID) {
	if tx.AtLeastVersion(clusterversion.RedriveOnce) {
		d.Revision = tx.Next()
	}
	tx.Put(Dead, deadKey(group, id), record.Encode(d))
}

// load sets Message if the dead letter refers to a body. It copies nothing.
func (d *DeadLetter) load(r state.Reader, id stored.ID) (err error) {
	entry := Entry{Body: d.Body, ID: id, Message: d.Message}
	d.Message, err = entry.readMessage(r)
	return err
}

// release drops the dead letter's reference to its body, if it has one.
func (d *DeadLetter) release(tx *state.Tx, id stored.ID) {
	if d.Body != 0 {
		releaseBody(tx, d.Body, id, false /* topicRef */)
	}
}

func deadKey(group uint64, id stored.ID) []byte { return id.Append(stored.GroupPrefix(group)) }

// ScanDead calls fn for each dead letter of a group, starting at from, until fn returns false.
func ScanDead(r state.Reader, group uint64, from stored.ID, fn func(id stored.ID, d DeadLetter) bool) (err error) {
	scanErr := statetable.Scan(r, Dead, deadKey(group, from), stored.PrefixEnd(stored.GroupPrefix(group)), func(k []byte, letter DeadLetter) bool {
		id := stored.ReadID(k[stored.PrefixBytes:])
		err = letter.load(r, id)
		return err == nil && fn(id, letter)
	})
	return cmp.Or(scanErr, err)
}

// ScanDeadIDs calls fn for the ID of each dead letter that a group has had since a store revision, starting at from,
// until fn returns false.
func ScanDeadIDs(r state.Reader, group, revision uint64, from stored.ID, fn func(id stored.ID) bool) error {
	end := deadKey(group, stored.ID{Revision: revision + 1})
	return statetable.Scan(r, Dead, deadKey(group, from), end, func(k []byte, letter DeadLetter) bool {
		return letter.Revision > revision || fn(stored.ReadID(k[stored.PrefixBytes:]))
	})
}

// IsDeadSince reports whether a group has had a dead letter since a store revision.
func IsDeadSince(r state.Reader, group, revision uint64, id stored.ID) (bool, error) {
	letter, present, err := statetable.Read[DeadLetter](r, Dead, deadKey(group, id))
	return present && letter.Revision <= revision, err
}

// GetDead returns a dead letter with its message loaded, and reports whether it exists.
func GetDead(r state.Reader, group uint64, id stored.ID) (DeadLetter, bool, error) {
	letter, present, err := statetable.Read[DeadLetter](r, Dead, deadKey(group, id))
	if err == nil && present {
		err = letter.load(r, id)
	}
	return letter, present, err
}

// death says why a message becomes a dead letter. The reason alone cannot tell that, because a consumer may reject
// a message with the reason "expired".
type death struct {
	reason     string
	expendable bool   // see DeadLetter
	stack      string // of the exception that has rejected the message, if any
}

var (
	deathByTTL    = death{reason: reasonExpired, expendable: true}
	deathByLength = death{reason: reasonMaxLength, expendable: true}
)

// newLetter returns a dead letter without its message and history.
func (d death) newLetter(tx *state.Tx, wall uint64) DeadLetter {
	return DeadLetter{
		Reason:     d.reason,
		Time:       wall,
		Expendable: d.expendable && tx.AtLeastVersion(clusterversion.KeptDeadLetters),
	}
}

// awaitsHandlers reports whether a handler that is still working may acknowledge the dead letter.
func (d death) awaitsHandlers(tx *state.Tx, cause string) bool {
	if d.expendable {
		return tx.AtLeastVersion(clusterversion.CompletedWork)
	}
	return cause == reasonDeliveryLimit && tx.AtLeastVersion(clusterversion.LateAcknowledgements)
}

// deadLetterMessage removes a message from its group and stores it as a dead letter, unless the queue
// drops or forwards dead letters. The caller must already have removed the message's timer from the work index.
func deadLetterMessage(tx *state.Tx, queue *topology.Queue, group uint64, count *Count, at slot, entry *Entry, why death, wall uint64) error {
	key := at.key(group)
	hold, held, err := statetable.Read[Hold](tx, Held, key)
	if err != nil {
		return err
	}

	cause := causeOfDeath(why.reason, &hold)
	if cause == reasonDeliveryLimit {
		tx.Emit(TopicExhausted, nil, Exhausted{Topic: entry.Topic, Group: group, ID: at.ID, Deliveries: hold.Attempts})
	}

	// A limit that nobody has chosen must not delete messages.
	keep := cause == reasonDeliveryLimit && queue.HasDefaultLimit(tx)
	if queue.DropDead && !queue.Forwards() && !keep {
		count.drop(tx, dropReasonOf(cause))
	} else {
		letter := why.newLetter(tx, wall)
		letter.Attempts = hold.Attempts
		letter.History = hold.History
		letter.Stack = cmp.Or(why.stack, hold.Stack)
		letter.Priority = at.priority()
		letter.Topic = entry.Topic
		letter.Sent = entry.Time

		if held && !hold.Requeued && (len(hold.History) == 0 || hold.History[len(hold.History)-1].Time != hold.Since) {
			letter.History = append(letter.History, Attempt{Time: hold.Since, Member: hold.Member, Reason: why.reason})
		}
		if why.awaitsHandlers(tx, cause) {
			letter.FirstToken = cmp.Or(hold.FirstToken, hold.Token)
			letter.LastToken = hold.Token
		}
		if queue.Forwards() {
			err = putForward(tx, target{group: group, queue: queue}, count, at.ID, &letter, entry, cause)
		} else {
			err = putDead(tx, group, count, at.ID, &letter, entry)
		}
		if err != nil {
			return err
		}
	}
	removeMessage(tx, count, key, entry, held)
	return nil
}

// retain gives the dead letter the message of entry. From cluster version 2 on, it shares a body that is in
// Bodies instead of copying it.
func (d *DeadLetter) retain(tx *state.Tx, id stored.ID, entry *Entry) (err error) {
	if entry.Body != 0 && tx.AtLeastVersion(clusterversion.SharedBodies) {
		d.Body = entry.Body
		return retainBody(tx, entry.Body, id)
	}
	d.Message, err = entry.readMessage(tx)
	return err
}

// putDead stores a dead letter for the message of entry.
func putDead(tx *state.Tx, group uint64, count *Count, id stored.ID, letter *DeadLetter, entry *Entry) error {
	if err := letter.retain(tx, id, entry); err != nil {
		return err
	}

	// A replayed message may already have a dead letter, which this one replaces.
	prev, replaces, err := statetable.Read[DeadLetter](tx, Dead, deadKey(group, id))
	if err != nil {
		return err
	}
	if replaces {
		prev.release(tx, id)
		unindexDead(tx, group, count, id, prev.Time)
		count.RetriedBytes -= prev.RetriedBytes
	} else {
		count.Dead++
	}

	size := letter.countedBytes(entry.Bytes)
	letter.countIfRetried(tx, count, size)
	letter.put(tx, group, id)
	if replaces && tx.AtLeastVersion(clusterversion.BalancedCounters) {
		count.drop(tx, DropReplayed)
	}
	if letter.Cause != "" {
		letter.scheduleRetry(tx, group, id, stored.WallOf(tx))
	} else if tx.AtLeastVersion(clusterversion.DeadLetterIndex) {
		indexDead(tx, group, count, id, letter, size)
	}
	return nil
}

// dropDead deletes a batch of a deleted group's dead letters, and reports whether none are left.
func dropDead(tx *state.Tx, group uint64) (done bool, err error) {
	prefix := stored.GroupPrefix(group)
	dropped := 0
	done = true
	tx.Scan(Dead, prefix, stored.PrefixEnd(prefix), func(k, v []byte) bool {
		if done = dropped < MaxRowsPerCommand && !tx.OverBudget(); !done {
			return false
		}
		var letter DeadLetter
		if letter, err = record.Decode[DeadLetter](v); err != nil {
			return false
		}

		tx.DeleteFound(Dead, k)
		tx.Spend(len(v) + int(bodySize(tx, letter.Body, stored.ReadID(k[stored.PrefixBytes:]))))
		letter.release(tx, stored.ReadID(k[stored.PrefixBytes:]))
		dropped++
		return true
	})
	return done, err
}

// Redrive is the payload of KindRedrive, which moves dead letters back into their group.
type Redrive struct {
	Queue, Group string
	IDs          []stored.ID // if empty, the dead letters with the lowest IDs are selected
	Limit        uint64      // maximum number of dead letters if IDs is empty
	Message      []byte      // replaces the message of a single dead letter; nil keeps it
	Drop         bool        // delete the dead letters instead
}

// Fields defines the stored encoding.
func (p *Redrive) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	record.List(c, &p.IDs, record.Struct[stored.ID])
	c.Uint(&p.Limit)
	c.Bytes(&p.Message)
	c.Bool(&p.Drop)
}

// BatchResult is the result of commands that move or delete many messages.
type BatchResult struct {
	Count uint64
	More  bool // work remains; repeat the command
}

// Fields defines the stored encoding.
func (m *BatchResult) Fields(c *record.Codec) {
	c.Uint(&m.Count)
	c.Bool(&m.More)
}

func applyRedrive(tx *state.Tx, cmd *command.Command, p Redrive) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}

	ids := p.IDs
	more := false
	if len(ids) == 0 {
		ids, more, err = oldestDead(tx, group.Number, min(p.Limit, MaxRowsPerCommand))
		if err != nil {
			return nil, err
		}
	}

	to := target{group: group.Number, queue: &queue}
	count := StoredCount(tx, group.Number)
	moved := BatchResult{More: more}
	for _, id := range ids {
		if tx.OverBudget() {
			moved.More = true
			break
		}

		letter, present, err := GetDead(tx, group.Number, id)
		if err != nil {
			return nil, err
		}
		if !present {
			continue
		}
		if err := p.checkCapacity(tx, to, &count, id, &letter); err != nil {
			if moved.Count == 0 {
				return nil, err
			}
			moved.More = true // a rejected command must write nothing, so the next one returns the error
			break
		}

		if err := p.move(tx, cmd, to, &count, id, &letter); err != nil {
			return nil, err
		}
		moved.Count++
	}
	if moved.Count == 0 {
		return record.Encode(&moved), nil
	}

	count.write(tx, group.Number)
	EmitReady(tx, group.Number)

	action := "redrive"
	if p.Drop {
		action = "drop"
		forgetRestores(tx, group.Number, ListDead)
	}
	topology.AuditBulkAction(tx, p.Queue, p.Group, action, moved.Count)
	return record.Encode(&moved), nil
}

// move redrives or deletes one dead letter that has passed checkCapacity.
func (p *Redrive) move(tx *state.Tx, cmd *command.Command, to target, count *Count, id stored.ID, letter *DeadLetter) error {
	unindexDead(tx, to.group, count, id, letter.Time)
	tx.DeleteFound(Dead, deadKey(to.group, id))
	tx.Spend(len(letter.Message))
	count.Dead--
	count.RetriedBytes -= letter.RetriedBytes
	if p.Message != nil || p.Drop {
		letter.release(tx, id)
		letter.Body = 0
		letter.Message = p.Message
	}

	if !p.Drop {
		letter.clearPath(tx, id)
		return requeueDead(tx, cmd, to.queue, to.group, count, id, letter)
	}
	if tx.AtLeastVersion(clusterversion.BalancedCounters) {
		count.drop(tx, DropPurged)
	}
	return nil
}

// checkCapacity rejects a redrive that would exceed the group's limits. This also applies to a
// drop_oldest queue, which would evict the very message that is redriven.
func (p *Redrive) checkCapacity(tx *state.Tx, to target, count *Count, id stored.ID, letter *DeadLetter) error {
	if p.Drop || !tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		return nil
	}
	if _, replayed := tx.Get(Messages, slot{rankOfPriority(letter.Priority), id}.key(to.group)); replayed {
		return nil
	}

	message := letter.Message
	if p.Message != nil {
		message = p.Message
	}
	if growth := remaining(uint64(len(message)), uint64(len(letter.Message))); growth > 0 {
		if err := count.checkHostRoom(tx, to.group, growth); err != nil {
			return err
		}
	}
	if to.queue.LimitsLength() {
		// checkLength charges the budget, so it runs for a damaged message too, as in every release.
		m, decodeErr := stored.DecodeMessage(message)
		lengthErr := checkLength(tx, to, count, &m)
		if err := cmp.Or(decodeErr, lengthErr); err != nil {
			return err
		}
	}
	messages, bytes := count.Used()
	return checkFits(tx, to, messages+1, bytes+uint64(len(message)))
}

func oldestDead(tx *state.Tx, group, limit uint64) (ids []stored.ID, more bool, err error) {
	err = ScanDead(tx, group, stored.ID{}, func(id stored.ID, _ DeadLetter) bool {
		if more = uint64(len(ids)) == limit; !more {
			ids = append(ids, id)
		}
		return !more
	})
	return ids, more, err
}

// requeueDead puts a dead letter back into its group with a fresh delivery count. Other groups are not
// affected. The new entry takes over the dead letter's reference to the body.
func requeueDead(tx *state.Tx, cmd *command.Command, queue *topology.Queue, group uint64, count *Count, id stored.ID, letter *DeadLetter) error {
	m, err := stored.DecodeMessage(letter.Message)
	if err != nil {
		return err
	}

	topic, _ := topology.Of(tx).GetTopic(letter.Topic)
	entry := Entry{
		Time: letter.Sent, Order: m.OrderingHash(topic.OrderBy), Topic: letter.Topic, Bytes: uint64(len(letter.Message)), Message: letter.Message,
	}

	at := slot{rank: rankOfPriority(letter.Priority), ID: id}
	if _, present := tx.Get(Messages, at.key(group)); present {
		letter.release(tx, id)
		if tx.AtLeastVersion(clusterversion.BalancedCounters) {
			count.drop(tx, DropReplayed)
		}
		return nil // a replay has already restored the message
	}
	if tx.AtLeastVersion(clusterversion.RedriveClearsHold) {
		tx.Delete(Held, at.key(group)) // left by a replayed copy that was acknowledged but not released
	}

	if letter.Body == 0 && len(letter.Message) > MaxInlineBytes && tx.AtLeastVersion(clusterversion.SharedBodies) {
		// The message may differ from the one that the topic has under this ID, so the group owns it.
		letter.Body = group
		putBody(tx, group, id, letter.Message, Ref{Rows: 1, Time: letter.Sent})
	}
	if letter.Body != 0 {
		entry.Body = letter.Body
		entry.ID = id
		entry.Message = nil
	}

	putEntry(tx, target{group: group, queue: queue}, count, at, &entry, &m, uint64(cmd.Time)/1e6)
	count.Messages++
	count.Bytes += entry.Bytes
	return nil
}
