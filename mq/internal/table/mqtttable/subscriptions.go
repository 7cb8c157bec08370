package mqtttable

import (
	"nekoq/internal/statetable"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
)

// Change adds, replaces or deletes a subscription.
type Change struct {
	Filter       string
	Subscription *Subscription // nil deletes it; its Group is ignored
	// FeedNew and FeedExisting ask for the retained messages, if the subscription is new or not.
	FeedNew, FeedExisting bool
	// IsResumed means that no SUBSCRIBE awaits the change: a new connection only updates Subscription.Coverage.
	IsResumed bool
}

// Fields defines the stored encoding.
func (ch *Change) Fields(c *record.Codec) {
	c.String(&ch.Filter)
	record.Optional(c, &ch.Subscription, nestedSubscription)
	c.Bool(&ch.FeedNew)
	c.Bool(&ch.FeedExisting)
}

// laterFields is the change's part of Op.laterFields.
func (ch *Change) laterFields(c *record.Codec) {
	if ch.Subscription != nil {
		record.Uint(c, &ch.Subscription.Coverage)
		c.Bool(&ch.IsResumed)
	}
}

// changeSubscriptions applies a SUBSCRIBE or an UNSUBSCRIBE.
func (u *update) changeSubscriptions(b *backlog, changes []Change) (outcomes []Outcome) {
	position := u.nextPosition()
	for i := range changes {
		outcomes = append(outcomes, u.changeSubscription(b, &changes[i], position))
	}

	subscribes := len(changes) > 0 && changes[0].Subscription != nil && !changes[0].IsResumed
	if subscribes && position != 0 {
		u.changes.Steps = append(u.changes.Steps, Step{Position: position, Subscribed: &Subscribed{b.Client, outcomes}})
	}
	return outcomes
}

// changeSubscription returns Existed, OK if there was no such subscription, Full or GroupFull.
func (u *update) changeSubscription(b *backlog, ch *Change, position uint64) Outcome {
	key := namedKey(b.number, ch.Filter)
	old := stored.Intact(statetable.Get[Subscription](u.tx, Subscriptions, key))
	u.rows++

	switch {
	case old == nil && (ch.Subscription == nil || ch.IsResumed):
		return OK
	case ch.Subscription == nil: // [MQTT-3.10.4-1]
		u.unsubscribe(b, key, old)
		return Existed
	case lender{u}.hasNoRoomFor(ch, old):
		return GroupFull
	case old != nil: // [MQTT-3.8.4-3]
		lender{u}.uncountPartial(old)
		u.putSubscription(b, key, *ch.Subscription, old.Group)
		if ch.FeedExisting {
			feeder{u, b}.start(ch, position)
		}
		return Existed
	case b.Subscriptions >= MaxSubscriptions && u.limits != Limits{}:
		return Full
	}

	group := uint64(0)
	if _, shared := mqtttopic.CutShare(ch.Filter); shared {
		group = lender{u}.addMember(ch.Filter)
	}
	b.Subscriptions++
	u.totals.Subscriptions++
	u.putSubscription(b, key, *ch.Subscription, group)
	if ch.FeedNew {
		feeder{u, b}.start(ch, position)
	}
	return OK
}

func (u *update) putSubscription(b *backlog, key []byte, s Subscription, group uint64) {
	s.Group = group
	lender{u}.countPartial(&s)
	u.tx.Put(Subscriptions, key, record.Encode(&s))
	b.Unready = b.Unready || group != 0
	b.changed = true
}

// unsubscribe stops new messages [MQTT-3.10.4-2]. Those in the backlog are still delivered [MQTT-3.10.4-3].
func (u *update) unsubscribe(b *backlog, key []byte, s *Subscription) {
	u.tx.DeleteFound(Subscriptions, key)
	feeder{u, b}.endUnordered(key)
	if s.Group != 0 {
		lender{u}.uncountPartial(s)
		lender{u}.removeMember(s.Group, b)
	} else {
		feeder{u, b}.cancel(key)
	}

	b.Subscriptions--
	u.totals.Subscriptions--
	b.changed = true
}

func (u *update) unsubscribeAll(b *backlog) {
	must(statetable.Scan(u.tx, Subscriptions, numberKey(b.number), numberKey(b.number+1), func(key []byte, s Subscription) bool {
		u.unsubscribe(b, key, &s)
		u.rows++
		return true
	}))
}
