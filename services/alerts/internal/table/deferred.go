package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Defer copies a pending notification to a receiver that has only one of its email recipients, so that the others
// need not wait for a full mailbox. Like that of a changed rule, this receiver lasts until nothing is pending there.
type Defer struct {
	Receiver  uint64
	Sequence  Sequence
	Recipient string
	Error     string // empty if it was not tried, because the recipient is already behind
}

// Fields defines the stored encoding.
func (d *Defer) Fields(c *record.Codec) {
	c.Uint(&d.Receiver)
	d.Sequence.Fields(c)
	c.String(&d.Recipient)
	c.String(&d.Error)
}

// ListDeferred returns the receivers of the recipients that are behind the others of a receiver.
func ListDeferred(r state.Reader, from uint64) (deferred []Receiver, err error) {
	err = statetable.Each(r, Receivers, ReceiverKey(from), nil, func(receiver *Receiver) {
		if receiver.DeferredFrom == from {
			deferred = append(deferred, *receiver)
		}
	})
	return deferred, err
}

func applyDefer(tx *state.Tx, p Defer) ([]byte, error) {
	n, err := getPending(tx, p.Receiver, p.Sequence)
	if err != nil {
		return nil, err
	}
	from, err := FindReceiver(tx, p.Receiver)
	if err != nil {
		return nil, err
	}
	receiver, err := deferredReceiver(tx, from, p.Recipient)
	if err != nil {
		return nil, err
	}

	receiver.Owner = from.Owner
	receiver.Watched = from.Watched
	if p.Error != "" {
		receiver.Error = p.Error
	}
	tx.Put(Receivers, ReceiverKey(receiver.ID), record.Encode(receiver))
	tx.Put(Notifications, notificationKey(receiver.ID, n.Sequence), record.Encode(n))

	_, ruleExists := tx.Get(Rules, []byte(from.Rule))
	tx.Emit(Topic, []byte(from.Rule), !ruleExists)
	return nil, dropOldestBeyondLimit(tx, receiver)
}

// deferredReceiver returns the receiver of a recipient, which may be new.
func deferredReceiver(tx *state.Tx, from *Receiver, recipient string) (*Receiver, error) {
	existing, err := ListDeferred(tx, from.ID)
	if err != nil {
		return nil, err
	}
	for i := range existing {
		if existing[i].Email == recipient {
			return &existing[i], nil
		}
	}

	receiver := &Receiver{ID: tx.Next(), Rule: from.Rule, Destination: Destination{Email: recipient}, DeferredFrom: from.ID}
	return receiver, checkReceiverRoom(tx, from.Owner.User)
}

// dropOldestBeyondLimit bounds a deferred receiver. Its rule does not stop at MaxPending, for the sake of the others.
func dropOldestBeyondLimit(tx *state.Tx, receiver *Receiver) error {
	if CountPending(tx, receiver.ID) <= api.MaxPending {
		return nil
	}

	oldest, err := ListPending(tx, receiver.ID, 1)
	if err != nil {
		return err
	}
	tx.Delete(Notifications, notificationKey(receiver.ID, oldest[0].Sequence))
	return recordLoss(tx, receiver, &oldest[0].Alert, receiver.Error)
}
