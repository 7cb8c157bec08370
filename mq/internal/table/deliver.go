package table

import (
	"slices"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Deliver is the payload of KindDeliver, which takes from the default group of a queue.
type Deliver struct {
	Queue     string
	Client    Client // only basic.get sets the Connection
	Group     uint64 // the group in which the consumers were registered; 0 for basic.get
	Receivers []Receiver
	Acks      []Receipt // earlier deliveries of the group, which are acknowledged first

	// Waiter is the node's entry for the waitlist, before this take. One without consumers leaves the
	// list, and nil ignores it.
	Waiter *Waiter
	// Overtake removes the nodes that are ahead in the waitlist, because they have missed their turn.
	Overtake bool
}

// Receiver is a consumer's request, or a basic.get, within a Deliver.
type Receiver struct {
	Name        string
	MaxMessages uint64
	MaxBytes    uint64 // the last message may exceed it
}

// Fields defines the stored encoding.
func (d *Deliver) Fields(c *record.Codec) {
	c.String(&d.Queue)
	d.Client.Fields(c)
	c.Uint(&d.Group)
	record.List(c, &d.Receivers, func(c *record.Codec, r *Receiver) {
		c.String(&r.Name)
		c.Uint(&r.MaxMessages)
		c.Uint(&r.MaxBytes)
	})
	record.List(c, &d.Acks, record.Struct[Receipt])
	record.Optional(c, &d.Waiter, record.Struct[Waiter])
	c.Bool(&d.Overtake)
}

// Delivered is the result of KindDeliver. The Worker of a slot is an index into Deliver.Receivers.
type Delivered struct {
	Taken
	Ready   uint64 // messages left in the queue
	Drained bool   // another take is pointless until the group changes
}

// Fields defines the stored encoding.
func (d *Delivered) Fields(c *record.Codec) {
	d.Taken.Fields(c)
	c.Uint(&d.Ready)
	c.Bool(&d.Drained)
}

func applyDeliver(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Deliver](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if err := checkLease(tx, p.Client.Lease); err != nil {
		return nil, err
	}
	queue, group, err := findGroup(tx, p.Queue, DefaultGroup)
	if p.Group != 0 && p.Group != group.Number { // the consumers were deleted with their queue
		return record.Encode(&Delivered{Drained: true}), nil
	}
	if err == nil && p.Group == 0 {
		err = admitTake(tx, p.Queue, &queue, group.Number, p.Client)
	}
	if err != nil {
		return nil, err
	}

	if _, err := settleReceipts(tx, &Settle{Action: Ack, Receipts: p.Acks}, uint64(cmd.Time)/1e6); err != nil {
		return nil, err
	}
	result, err := takeLeased(tx, cmd, &queue, &group, p.Client.Lease, func(take RoundRobin, ready uint64) (bool, error) {
		return p.serveInTurn(tx, group.Number, take, ready)
	})
	if err != nil {
		return nil, err
	}
	return record.Encode(&result), nil
}

// RoundRobin delivers up to limit messages, one to each receiver at a time. It uses up the receivers' limits.
type RoundRobin func(receivers []Receiver, limit uint64) (served uint64, drained bool, err error)

// takeLeased is a take whose holds end with a lease. serve decides how many of the ready messages it delivers.
func takeLeased(tx *state.Tx, cmd *command.Command, queue *Queue, group *Group, lease uint64,
	serve func(take RoundRobin, ready uint64) (drained bool, err error),
) (result Delivered, err error) {
	if group.Paused {
		return Delivered{Taken: Taken{Group: group.Number, Paused: true}, Drained: true}, nil
	}
	if !expireBeforeTake(tx, group.Consumer, uint64(cmd.Time)/1e6) {
		return Delivered{Taken: Taken{Group: group.Number, More: true}}, nil
	}

	t := beginTake(tx, cmd, queue, group.Number)
	t.lease, t.consumer = lease, beginConsumerTake(tx, group)
	take := func(receivers []Receiver, limit uint64) (uint64, bool, error) {
		drained, err := t.serveRoundRobin(receivers, limit)
		return uint64(len(t.taken.Slots)), drained, err
	}
	err = t.runWith(func() (err error) {
		result.Drained, err = serve(take, countReady(tx, t.group, &t.count))
		return err
	})

	result.Taken, result.Ready = t.taken, countReady(tx, t.group, &t.count)
	result.Drained = (result.Drained || result.Ready == 0) && !result.More
	return result, err
}

// serveInTurn serves the receivers with the node's share of the messages, and updates the waitlist.
func (d *Deliver) serveInTurn(tx *state.Tx, group uint64, take RoundRobin, share uint64) (drained bool, err error) {
	if d.Waiter == nil {
		_, drained, err = take(d.Receivers, share)
		return drained, err
	}

	waiter, stored := *d.Waiter, mustRead[Waitlist](tx, Waitlists, groupPrefix(group))
	list := stored.with(waiter)
	competing := list
	if i := list.Index(waiter.Lease); i >= 0 {
		if d.Overtake {
			competing, i = list[i:], 0
		}
		share = competing.Share(i, share)
	}

	waiter.Served, drained, err = take(d.Receivers, share)
	if waiter.Served > 0 { // otherwise nobody has missed a message
		waiter.Credit -= min(waiter.Credit, waiter.Served)
		waiter.Consumers = min(waiter.Consumers, waiter.Credit)
		list = competing.with(waiter)
	}
	stored.replace(tx, group, list)
	return drained, err
}

// serveRoundRobin implements RoundRobin.
func (t *takeOp) serveRoundRobin(receivers []Receiver, limit uint64) (drained bool, err error) {
	var waiting []int
	for i, r := range receivers {
		if r.MaxMessages > 0 {
			waiting = append(waiting, i)
		}
	}

	t.worker, t.workerKeys = &Worker{MaxMessages: 1}, map[uint64]bool{}
	for previous := -1; len(waiting) > 0; {
		for _, i := range waiting {
			if uint64(len(t.taken.Slots)) == limit {
				return false, nil
			}
			if i != previous { // an ordering key stays with one receiver
				clear(t.workerKeys)
			}

			r := &receivers[i]
			t.worker.Name, t.bytes, previous = r.Name, 0, i
			if more, err := t.serve(uint64(i)); !more || err != nil {
				return true, err
			}
			r.MaxMessages--
			r.MaxBytes -= min(r.MaxBytes, t.bytes)
		}
		waiting = slices.DeleteFunc(waiting, func(i int) bool { return receivers[i].MaxMessages == 0 || receivers[i].MaxBytes == 0 })
	}
	return false, nil
}
