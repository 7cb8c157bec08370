package mqtttable

import (
	"fmt"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxSmallWillBytes is the size of a will with which a client may still connect on a full disk. A stored will has
// its space already, so its publication is essential.
const maxSmallWillBytes = 4 << 10

// The subscriptions that a session may still make on a full disk.
const (
	maxFewSubscriptions = 64
	maxShortFilterBytes = 256
)

func declareSpaceUse(reg *state.Registry) {
	reg.Essential(KindMaintain, KindRemove, KindSkip)

	state.ClassifyDecoded(reg, KindBatch, func(v *state.View, p *Batch) (use state.SpaceUse) {
		for i := range p.Ops {
			use = use.Max(p.Ops[i].SpaceUse(v))
		}
		return use
	})
	state.ClassifyDecoded(reg, KindImport, func(_ *state.View, p *Import) state.SpaceUse {
		if len(p.Items) == 0 {
			return state.SpaceUse{Class: state.ClassEssential}
		}
		return backlogUse("MQTT sessions and messages cannot be imported")
	})
}

func backlogUse(refusal string, args ...any) state.SpaceUse {
	return state.SpaceUse{Class: state.ClassBacklog, Refusal: fmt.Sprintf(refusal, args...)}
}

// SpaceUse returns what the operation needs of the disk. All that a client needs in order to receive is essential.
func (o *Op) SpaceUse(v *state.View) state.SpaceUse {
	switch {
	case o.Connect != nil:
		return o.Connect.spaceUse(v)
	case o.Publish != nil && o.Publish.Will == nil:
		return o.Publish.spaceUse(v, o.Backlog)
	case o.addsLargeSubscriptions(v):
		return state.SpaceUse{Class: state.ClassMessages, Refusal: "an MQTT session can add only a few short subscriptions"}
	}
	return state.SpaceUse{Class: state.ClassEssential}
}

// addsLargeSubscriptions reports whether the new subscriptions are more than an ordinary client needs in order to receive.
func (o *Op) addsLargeSubscriptions(v *state.View) bool {
	if len(o.Changes) == 0 {
		return false
	}

	b, _ := ReadBacklog(v, o.Backlog) // the applier reports a damaged row
	count := b.Subscriptions
	for _, change := range o.Changes {
		if _, exists := v.Get(Subscriptions, namedKey(o.Backlog, change.Filter)); exists || change.Subscription == nil {
			continue
		}
		count++
		if count > maxFewSubscriptions || len(change.Filter) > maxShortFilterBytes {
			return true
		}
	}
	return false
}

func (p *Connect) spaceUse(v *state.View) state.SpaceUse {
	if p.Will != nil && len(p.Will.Message) > maxSmallWillBytes {
		return backlogUse("a will may have only %d bytes", maxSmallWillBytes)
	}

	session, _, _ := statetable.Read[Session](v, Sessions, []byte(p.ClientID)) // the applier reports a damaged row
	if p.Expiry > 0 && session.Backlog == 0 {
		return state.SpaceUse{Class: state.ClassMessages, Refusal: "no persistent MQTT session can be created"}
	}
	return state.SpaceUse{Class: state.ClassEssential}
}

func (p *Publish) spaceUse(v *state.View, from uint64) state.SpaceUse {
	m, err := record.Decode[Message](p.Message)
	if err != nil { // the applier rejects it
		return state.SpaceUse{Class: state.ClassEssential}
	}

	if p.Retain && len(m.Payload) > 0 {
		return backlogUse("no MQTT message can be retained")
	}
	if _, isRetained := v.Get(Retained, []byte(m.Topic)); p.Retain && isRetained { // it deletes that message
		return state.SpaceUse{Class: state.ClassEssential}
	}
	if name, found := p.findBacklog(v, m.Topic, from); found {
		return backlogUse("the MQTT backlog of %q takes no messages", name)
	}

	queues := queuetable.NewDestinations(v)
	if head, err := stored.DecodeMessage(p.Head); p.Head != nil && err == nil {
		queues.Add(p.Topic, &head)
	}
	return queues.SpaceUse().Max(state.SpaceUse{Class: state.ClassMessages, Refusal: "no MQTT message can be stored"})
}

// findBacklog returns the name of a recipient that is offline or far behind.
func (p *Publish) findBacklog(v *state.View, topic string, from uint64) (name string, found bool) {
	filters := v.Frozen(IndexFilters).(*Filters)

	var recipients []recipient
	filters.groups.Match(topic, func(group uint64) { recipients = append(recipients, recipient{backlog: group, isGroup: true}) })

	matched, _ := filters.matchSessions(topic, from, &candidates{})
	for _, r := range mergeBySession(matched, &p.Publication) {
		if r.QoS > 0 {
			recipients = append(recipients, r)
		}
	}

	for _, r := range recipients {
		b, _ := ReadBacklog(v, r.backlog) // the applier reports a damaged row
		isOffline := !r.isGroup && b.Name != "" && b.Window == 0
		isBehind := isOffline || b.Bytes > queuetable.BacklogBytes
		if isBehind && (r.admission == admitted || p.isReadableBy(v, topic, b.Name)) {
			return b.Name, true
		}
	}
	return "", false
}

func (p *Publish) isReadableBy(v *state.View, topic, clientID string) bool {
	users := enforcedUsers(v, v.ClusterVersion())
	if users == nil {
		return true
	}

	session, _ := loadReader(v, users, clientID) // the applier reports a damaged row
	allowed, _ := session.mayRead(topic, p.Topic)
	return allowed
}
