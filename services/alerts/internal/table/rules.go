package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxReceivers limits the receivers, including those of changed and deleted rules that still have pending notifications.
const maxReceivers = 2 * api.MaxRules

// SetRule creates or changes a rule.
type SetRule struct {
	Definition  Definition
	Destination Destination
	Owner       owner.Owner
}

// Fields defines the stored encoding.
func (s *SetRule) Fields(c *record.Codec) {
	s.Definition.Fields(c)
	s.Destination.Fields(c)
	if c.Since(clusterversion.Owners, !s.Owner.IsZero() || s.Destination.hasTrailingFields()) {
		s.Owner.Fields(c)
		s.Destination.trailingFields(c)
	}
}

func applySetRule(tx *state.Tx, p SetRule) ([]byte, error) {
	name := p.Definition.Name
	old, receiver, err := GetRule(tx, name)
	if err != nil && !errs.Has(err, errs.NotFound) {
		return nil, err
	}

	sameReceiver := old != nil && receiver.URL == p.Destination.URL && receiver.Topic == p.Destination.Topic &&
		receiver.Email == p.Destination.Email
	sameRule := sameReceiver && old.Definition == p.Definition
	if sameRule && receiver.Destination == p.Destination {
		if receiver.Owner.TakeOver(tx, p.Owner, "alert", name) {
			receiver.Watched = p.Definition
			tx.Put(Receivers, ReceiverKey(receiver.ID), record.Encode(receiver))
			tx.Emit(Topic, []byte(name), false /* deleted */)
		}
		return nil, nil
	}

	if old == nil {
		if err := checkRuleRoom(tx, name, p.Owner.User); err != nil {
			return nil, err
		}
	}
	if !sameReceiver {
		err := checkReceiverRoom(tx, p.Owner.User)
		switch {
		case errs.Has(err, errs.Exhausted) && old != nil && tx.AtLeastVersion(clusterversion.LimitShares):
			sameReceiver = true // A change is never refused. The pending notifications go to the new destination.
		case err != nil:
			return nil, err
		}
	}

	if old != nil && !sameRule {
		if err := resolveAll(tx, old, "The rule was changed"); err != nil {
			return nil, err
		}
	}
	if !sameReceiver {
		receiver = &Receiver{ID: tx.Next(), Rule: name}
	}
	receiver.Destination = p.Destination
	if tx.ClusterVersion() >= clusterversion.Owners {
		receiver.Owner = p.Owner
		receiver.Watched = p.Definition
	}
	tx.Put(Receivers, ReceiverKey(receiver.ID), record.Encode(receiver))
	if !sameRule {
		tx.Put(Rules, []byte(name), record.Encode(&Rule{Definition: p.Definition, Revision: tx.Next(), Receiver: receiver.ID}))
	}
	if old != nil && !sameReceiver {
		deleteIfIdle(tx, old.Receiver)
	}

	tx.Note(state.Note{Kind: "alert", Name: []byte(name), Action: state.SetAction(old != nil), Detail: p.Definition.On})
	tx.Emit(Topic, []byte(name), false /* deleted */)
	return nil, nil
}

// Adopt records the owner of a rule from before cluster version 3, unless a user has set the rule since.
type Adopt struct {
	Rule  string
	Owner owner.Owner
}

// Fields defines the stored encoding.
func (a *Adopt) Fields(c *record.Codec) {
	c.String(&a.Rule)
	a.Owner.Fields(c)
}

func applyAdopt(tx *state.Tx, p Adopt) ([]byte, error) {
	rule, receiver, err := GetRule(tx, p.Rule)
	if err != nil || receiver.IsOwnerRecorded() {
		return nil, err
	}

	receiver.Owner = p.Owner
	receiver.Watched = rule.Definition
	tx.Put(Receivers, ReceiverKey(receiver.ID), record.Encode(receiver))
	tx.Emit(Topic, []byte(p.Rule), false /* deleted */)
	return nil, nil
}

// DeleteRule deletes a rule.
type DeleteRule struct{ Name string }

// Fields defines the stored encoding.
func (d *DeleteRule) Fields(c *record.Codec) { c.String(&d.Name) }

func applyDeleteRule(tx *state.Tx, p DeleteRule) ([]byte, error) {
	rule, _, err := GetRule(tx, p.Name)
	if err != nil {
		return nil, err
	}

	if err := resolveAll(tx, rule, "The rule was deleted"); err != nil {
		return nil, err
	}
	tx.Delete(Rules, []byte(p.Name))
	deleteIfIdle(tx, rule.Receiver)

	tx.Note(state.Note{Kind: "alert", Name: []byte(p.Name), Action: state.Deleted})
	tx.Emit(Topic, []byte(p.Name), true /* deleted */)
	return nil, nil
}

// deleteIfIdle deletes a receiver that no rule uses, unless it has pending notifications.
func deleteIfIdle(tx *state.Tx, receiver uint64) {
	if CountPending(tx, receiver) == 0 {
		tx.Delete(Receivers, ReceiverKey(receiver))
	}
}
