package queuetable

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// SettleByID is the payload of KindSettleByID, with which a user delivers messages now or makes them dead letters.
// It never touches a running message: its consumer would go on working beside the next one.
type SettleByID struct {
	Queue, Group string
	Reject       bool // otherwise the messages are retried
	Reason       string
	IDs          []stored.ID
}

// Fields defines the stored encoding.
func (p *SettleByID) Fields(c *record.Codec) {
	c.String(&p.Queue)
	c.String(&p.Group)
	c.Bool(&p.Reject)
	c.String(&p.Reason)
	record.List(c, &p.IDs, record.Struct[stored.ID])
}

// IDOutcome says what KindSettleByID has done with one message. The values are stored.
type IDOutcome uint8

// The outcomes.
const (
	IDDone       IDOutcome = iota // it has changed its state
	IDUnchanged                   // it was a dead letter already, or did not wait for any delay
	IDNotFound                    // the group does not have it
	IDRunning                     // a consumer has it
	IDNoRoom                      // it is a dead letter, and its queue is full
	IDOverBudget                  // the command ended before it
)

// IDOutcomes is the result of KindSettleByID, in the order of the IDs.
type IDOutcomes []IDOutcome

// Fields defines the stored encoding.
func (o *IDOutcomes) Fields(c *record.Codec) {
	record.List(c, (*[]IDOutcome)(o), record.Uint[IDOutcome])
}

// settleByIDOp is the state of one KindSettleByID command.
type settleByIDOp struct {
	settleOp
	cmd   *command.Command
	to    target
	ranks []byte // of the messages that were queued at the start
}

func applySettleByID(tx *state.Tx, cmd *command.Command, p SettleByID) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}

	settle, verb := Settle{Action: Retry}, "retry"
	if p.Reject {
		settle, verb = Settle{Action: Reject, Reason: p.Reason}, "reject"
	}
	s := settleByIDOp{
		settleOp: beginSettle(tx, &settle, uint64(cmd.Time)/1e6),
		cmd:      cmd,
		to:       target{group: group.Number, queue: &queue},
		ranks:    ranksOf(tx, group.Number),
	}
	defer s.close()

	var done uint64
	outcomes := slices.Repeat(IDOutcomes{IDOverBudget}, len(p.IDs))
	for i, id := range p.IDs {
		if i == MaxSettle || tx.OverBudget() {
			break
		}
		if outcomes[i], err = s.settleID(id); err != nil {
			return nil, err
		}
		if outcomes[i] == IDDone {
			done++
		}
	}

	s.wakeConsumers = done > 0
	topology.AuditBulkAction(tx, p.Queue, p.Group, verb, done)
	return record.Encode(&outcomes), s.finish()
}

// settleID finds a message among the queued messages, the delayed ones and the dead letters, and acts on it.
func (s *settleByIDOp) settleID(id stored.ID) (IDOutcome, error) {
	if at, isQueued := locate(s.tx, s.to.group, s.ranks, id); isQueued {
		return s.settleQueued(at)
	}
	if isDelayedFor(s.tx, s.to.group, id) {
		return s.settleDelayed(id)
	}

	letter, isDead, err := GetDead(s.tx, s.to.group, id)
	if err != nil || !isDead {
		return IDNotFound, err
	}
	return s.settleDead(id, &letter)
}

func (s *settleByIDOp) settleQueued(at location) (IDOutcome, error) {
	key := at.key(at.group)
	row, _ := s.tx.Get(Messages, key)
	entry, err := DecodeEntry(row)
	if err != nil {
		return 0, err
	}
	hold, hasHold, err := statetable.Read[Hold](s.tx, Held, key)
	if err != nil {
		return 0, err
	}

	current := Ready
	if hasHold {
		current = hold.stateAt(s.now)
	}
	switch {
	case current == Running:
		return IDRunning, nil
	case current == Ready && s.p.Action == Retry:
		return IDUnchanged, nil
	}

	if hasHold {
		s.dropTimer(at, &hold)
	}
	if s.p.Action == Reject {
		return IDDone, s.reject(at, &entry)
	}
	s.requeueAfter(at, key, &hold, &entry, 0)
	return IDDone, nil
}

// settleDelayed ends the delay of a message for this group alone. The user may have no permission for the others.
func (s *settleByIDOp) settleDelayed(id stored.ID) (IDOutcome, error) {
	count := s.count(s.to.group)
	d, err := withdrawDelayed(s.tx, s.to.group, count, id)
	if err != nil {
		return 0, err
	}
	m, err := stored.DecodeMessage(d.Message)
	if err != nil {
		return 0, err
	}
	s.tx.Spend(len(d.Message))

	// The group gets a copy of its own, as it does of a corrected dead letter.
	at := location{s.to.group, slotOf(s.to.queue, &m, id)}
	letter := DeadLetter{Topic: d.Topic, Sent: d.Time, Priority: at.priority(), Message: d.Message}
	if err := requeueDead(s.tx, s.cmd, s.to.queue, s.to.group, count, id, &letter); err != nil {
		return 0, err
	}

	if s.p.Action == Reject {
		return s.settleQueued(at)
	}
	return IDDone, nil
}

func (s *settleByIDOp) settleDead(id stored.ID, letter *DeadLetter) (IDOutcome, error) {
	if s.p.Action == Reject {
		return IDUnchanged, nil
	}

	var redrive Redrive
	count := s.count(s.to.group)
	if hasRoom := redrive.checkCapacity(s.tx, s.to, count, id, letter) == nil; !hasRoom {
		return IDNoRoom, nil
	}
	return IDDone, redrive.move(s.tx, s.cmd, s.to, count, id, letter)
}
