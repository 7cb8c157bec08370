package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// PreparedMessage is a row of Prepared: a message that is invisible to consumers until its producer commits it.
type PreparedMessage struct {
	Topic      string
	Producer   string // the producer group, which is asked whether to commit or roll back
	Time       uint64 // Unix milliseconds
	CheckBacks uint64 // number of check-backs so far
	Message    []byte
	Number     uint64   // topic number; 0 before cluster version 2
	Owners     []uint64 // the groups in which capacity is reserved, or else the topic
}

// Fields defines the stored encoding.
func (p *PreparedMessage) Fields(c *record.Codec) {
	c.String(&p.Topic)
	c.String(&p.Producer)
	c.Uint(&p.Time)
	c.Uint(&p.CheckBacks)
	c.Bytes(&p.Message)
	if c.More(p.Number != 0) {
		c.Uint(&p.Number)
		record.List(c, &p.Owners, (*record.Codec).Uint)
	}
}

// IsAwaited reports whether the message's topic, or a group that has reserved capacity for it, still exists.
func (p *PreparedMessage) IsAwaited(topo *topology.Topology) bool {
	if _, exists := topo.GetTopic(p.Topic); exists {
		return true
	}
	return slices.ContainsFunc(p.Owners, func(group uint64) bool {
		_, exists := topo.GetGroupByNumber(group)
		return exists
	})
}

// unreserve releases the capacity that the message has reserved.
func (p *PreparedMessage) unreserve(tx *state.Tx, changed *countCache) {
	for _, owner := range p.Owners {
		if topology.OwnerExists(tx, owner) {
			count := changed.get(tx, owner)
			count.Prepared--
			count.PreparedBytes -= uint64(len(p.Message))
		}
	}
}

// remove deletes the rows of a prepared message.
func (p *PreparedMessage) remove(tx *state.Tx, id stored.ID) error {
	tx.DeleteFound(Prepared, id.Append(nil))
	if p.Number == 0 {
		return nil
	}

	m, err := stored.DecodeMessage(p.Message)
	if err != nil || m.UniqueID == "" {
		return err
	}
	key := preparedIDKey(p.Number, m.UniqueID)
	if row, ok := tx.Get(PreparedIDs, key); ok && stored.ReadID(row) == id {
		tx.DeleteFound(PreparedIDs, key)
	}
	return nil
}

// phase says whether a publish is the prepare or the commit of a two-phase publish. The zero value is a
// plain publish.
type phase struct {
	prepare  bool
	commit   []finishItem // one for each message
	released countCache   // the counters after the reservations of these messages were released
}

// finishItem is the prepared message or alias that one ID of a commit or rollback refers to.
type finishItem struct {
	PreparedMessage
	aliasOf stored.ID // for an alias, the published message; otherwise zero
}

// aliased reports whether the item at index of a commit is an alias, and returns the ID of the published message.
func (p *phase) aliased(index int) (stored.ID, bool) {
	if p.commit == nil {
		return stored.ID{}, false
	}
	return p.commit[index].aliasOf, p.commit[index].aliasOf != stored.ID{}
}

// reserved returns the groups in which the message at index of a commit had reserved capacity.
func (p *phase) reserved(index int) []uint64 {
	if p.commit == nil {
		return nil
	}
	return p.commit[index].Owners
}

// ScanPrepared calls fn for each prepared message, starting at from, until fn returns false.
func ScanPrepared(r state.Reader, from stored.ID, fn func(id stored.ID, p PreparedMessage) bool) error {
	return statetable.Scan(r, Prepared, from.Append(nil), nil, func(k []byte, p PreparedMessage) bool { return fn(stored.ReadID(k), p) })
}

// applyPrepare stores messages without delivering them. It runs all checks of a publish, so that the
// producer learns of a rejection before it commits.
func applyPrepare(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := decodePublish(cmd.Payload)
	if err != nil {
		return nil, err
	}
	plan, err := planPublish(tx, cmd, &p, phase{prepare: true})
	if err != nil {
		return nil, err
	}

	for i := range plan.messages {
		m := &plan.messages[i]
		key := m.id.Append(nil)
		row := PreparedMessage{Topic: p.Topic, Producer: p.Producer, Time: plan.wall, Message: m.bytes}
		if tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
			row.Number = plan.topic.Number
			row.Owners = plan.owners(m)
			if m.message.UniqueID != "" && plan.topic.DedupeWindow > 0 {
				tx.Put(PreparedIDs, preparedIDKey(row.Number, m.message.UniqueID), key)
			}
		}
		tx.Put(Prepared, key, record.Encode(&row))
		tx.Put(Due, DueKey(plan.wall+AskAfter, dueCheckBack, key), nil)
	}

	if tx.AtLeastVersion(clusterversion.StrictQueueLimits) {
		plan.counts.write(tx, false /* ready */)
		for _, duplicate := range plan.result.Duplicates {
			if err := putAlias(tx, plan.topic.Number, duplicate.Original, p.Producer); err != nil {
				return nil, err
			}
		}
	}
	return record.Encode(&plan.result), nil
}

// checkBack emits an event that asks the producer group to commit or roll back a prepared message, and
// schedules the next timer. After MaxAsked check-backs it stops asking, and only looks every PreparedFor
// whether the message is still awaited.
func (r *dueRunner) checkBack(id stored.ID) error {
	key := id.Append(nil)
	p, present, err := statetable.Read[PreparedMessage](r.tx, Prepared, key)
	if err != nil || !present {
		return err
	}

	next := stored.KeptUntil(r.tx, p.Time, p.Time+PreparedFor, r.now)
	if r.now >= next {
		// The producer's database may have committed, so only the producer or an operator may give the message up.
		stays := r.tx.AtLeastVersion(clusterversion.KeptPrepared) && p.IsAwaited(topology.Of(r.tx))
		if !stays {
			p.unreserve(r.tx, &r.counts)
			return p.remove(r.tx, id)
		}
		next = r.now + PreparedFor
	}

	if p.CheckBacks < MaxAsked {
		p.CheckBacks++
		next = r.now + AskAfter
		r.tx.Put(Prepared, key, record.Encode(&p))
		r.tx.Emit(TopicAsked, []byte(p.Producer), nil)
	}
	r.tx.Put(Due, DueKey(next, dueCheckBack, key), nil)
	return nil
}

// Finish is the payload of KindFinish, which commits or rolls back prepared messages.
type Finish struct {
	Topic  string
	Commit bool // false rolls back
	IDs    []stored.ID
}

// Fields defines the stored encoding.
func (f *Finish) Fields(c *record.Codec) {
	c.String(&f.Topic)
	c.Bool(&f.Commit)
	record.List(c, &f.IDs, record.Struct[stored.ID])
}

// MaxCommitBytes limits the total size of the messages in one commit, because the commit copies them.
const MaxCommitBytes = 32 << 20

// SplitCommit splits a commit above MaxCommitBytes into parts of about state.CommandBudget. A smaller
// commit stays whole, and so does a commit with an unknown ID, which the applier will reject.
func SplitCommit(r *state.View, f *Finish) (parts [][]stored.ID) {
	topic, _ := topology.Read(r).GetTopic(f.Topic)
	total := 0
	size := 0
	start := 0
	for i, id := range f.IDs {
		p, err := readFinishItem(r, topic.Number, f.Topic, id)
		if err != nil {
			return [][]stored.ID{f.IDs}
		}

		total += len(p.Message)
		if size += len(p.Message); size >= state.CommandBudget || i == len(f.IDs)-1 {
			parts = append(parts, f.IDs[start:i+1])
			size = 0
			start = i + 1
		}
	}

	if total <= MaxCommitBytes {
		return [][]stored.ID{f.IDs}
	}
	return parts
}

// readFinishItem resolves an ID of a commit or rollback to a prepared message or an alias. number is the
// topic's number.
func readFinishItem(r state.Reader, number uint64, topic string, id stored.ID) (finishItem, error) {
	p, present, err := statetable.Read[PreparedMessage](r, Prepared, id.Append(nil))
	if err != nil || (present && p.Topic == topic) {
		return finishItem{PreparedMessage: p}, err
	}

	alias, _, err := statetable.Read[Alias](r, Aliases, stored.BodyKey(number, id))
	if err == nil && alias.Target == (stored.ID{}) {
		err = errs.New(errs.NotFound,
			"ids: prepared message %d-%d not found in topic %q; it was already committed or rolled back",
			id.Revision, id.Place, topic).
			With(errs.Detail{Field: "ids"})
	}
	return finishItem{PreparedMessage: PreparedMessage{Producer: alias.Producer}, aliasOf: alias.Target}, err
}

// applyFinish commits or rolls back prepared messages of a topic. It rejects the whole command if a
// message is missing, because that message was already finished, possibly with the opposite outcome.
func applyFinish(tx *state.Tx, cmd *command.Command, f Finish) ([]byte, error) {
	if distinct, _ := Distinct(f.IDs); len(distinct) < len(f.IDs) && tx.AtLeastVersion(clusterversion.DistinctFinish) {
		return nil, errs.Invalid("ids", len(f.IDs), "no duplicate IDs")
	}

	topic, _ := topology.Of(tx).GetTopic(f.Topic)
	publish := Publish{Topic: f.Topic}
	size := 0
	var finish phase
	for _, id := range f.IDs {
		p, err := readFinishItem(tx, topic.Number, f.Topic, id)
		if err != nil {
			return nil, err
		}
		p.unreserve(tx, &finish.released)
		finish.commit = append(finish.commit, p)
		publish.Producer = p.Producer
		publish.Messages = append(publish.Messages, p.Message)
		size += len(p.Message)
	}
	if f.Commit && size > MaxCommitBytes && tx.AtLeastVersion(clusterversion.Budgets) {
		return nil, tooLarge("ids", size, MaxCommitBytes, "commit")
	}

	var plan *publishPlan
	var err error
	if f.Commit {
		if plan, err = planPublish(tx, cmd, &publish, finish); err != nil {
			return nil, err
		}
	}
	for i, id := range f.IDs {
		if _, aliased := finish.aliased(i); aliased {
			continue
		}
		if err := finish.commit[i].remove(tx, id); err != nil {
			return nil, err
		}
	}

	if plan == nil {
		finish.released.write(tx, false /* ready */)
		return record.Encode(&Published{Revision: tx.Next()}), nil
	}
	result := plan.execute()
	return record.Encode(result), resolveAliases(tx, topic.Number, f.IDs, result)
}

// Distinct returns ids without duplicates, and for each element of ids its index in that result.
func Distinct(ids []stored.ID) (distinct []stored.ID, index []int) {
	seen := make(map[stored.ID]int, len(ids))
	for _, id := range ids {
		at, repeated := seen[id]
		if !repeated {
			at = len(distinct)
			seen[id] = at
			distinct = append(distinct, id)
		}
		index = append(index, at)
	}
	return distinct, index
}
