package mqtttable

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Publish is an operation that gives a message to NekoQ's topic, to the subscribers and to Retained, or to none.
type Publish struct {
	Publication
	PacketID uint16 // of QoS 2, which the session remembers until Op.Release
	Will     []byte // the key of the will that this publishes

	Topic string // NekoQ's topic as the node saw it when it checked the permission, or ""
	// Head is the encoding of that topic's stored.Message without its Data, or nil if the topic does not get it.
	Head []byte
	Mode Mode

	IsFirstAttempt bool   // the packet has no DUP flag
	Group          string // if set, only the shared subscription with this filter gets the message; see passToGroup

	Append uint64 // if the node has appended the message to a stream, its number; see Appends
}

// Fields defines the stored encoding.
func (p *Publish) Fields(c *record.Codec) {
	p.Publication.Fields(c)
	record.Uint(c, &p.PacketID)
	c.Bytes(&p.Will)
	c.String(&p.Topic)
	c.Bytes(&p.Head)
	record.Uint(c, &p.Mode)
	record.Tagged(c, 100, clusterversion.LoggedMQTT, &p.Append, (*record.Codec).Uint)
}

// isDuplicate reports whether the message was published before.
func (p *Publish) isDuplicate(u *update, from uint64, m *Message) bool {
	if p.PacketID != 0 && repeatsUnreleased(u.tx, from, p, m) {
		return true
	}
	return p.Will != nil && !u.has(Wills, p.Will)
}

// remember makes a repetition a duplicate. A refused publish is not remembered, so its ID is free [MQTT-4.3.3-9].
func (p *Publish) remember(u *update, from uint64, m *Message) {
	if p.PacketID != 0 {
		awaitRelease(u.tx, from, p.PacketID, m)
	}
	if p.Will != nil {
		u.deleteWill(p.Will) // [MQTT-3.1.2-10]
	}
	u.countAppend(from, p)
}

// publish applies p. from is the publisher's backlog, or 0 for a will.
func (u *update) publish(from uint64, p *Publish) Outcome {
	m, err := record.Decode[Message](p.Message)
	if err != nil { // a node omits the message to have it rejected in its turn
		return Rejected
	}
	if p.isDuplicate(u, from, &m) {
		return Existed
	}
	if p.Will != nil && isWillOutdated(u.tx, p.Will, m.Topic) {
		u.deleteWill(p.Will)
		return Outdated
	}
	if p.Retain && p.QoS == 0 && isInFanout(u.tx, m.Topic) { // subscribers would end with the older value
		return Later
	}

	targets, isLive := u.match(from, m.Topic, &p.Publication)
	deliveries := fanout{topic: m.Topic, recipients: targets}
	isLarge := len(targets) > maxRows
	if !isLarge {
		isLarge = !deliveries.checkRecipients(u)
	}

	isBehindFanout := len(targets) > 0 && statetable.Any(u.tx, Fanouts, nil, nil)
	if isLarge && isBehindFanout {
		return Later
	}
	if u.topicOf(m.Topic) != p.Topic { // the permission was for another topic
		return Later
	}
	if u.lacksAppend(p) {
		return Later
	}

	retains := p.Retain && len(m.Payload) > 0
	exceedsLimit := retains && !retainedCounter{u.tx}.allows(int64(u.shares.RetainedBytes), m.Topic, len(p.Message))
	if exceedsLimit && p.Mode.ActionFor(RetainedFull) != SkipRetain {
		return RetainedFull
	}

	// NekoQ's topic comes first, because nothing after it can fail.
	outcome := u.storeInTopic(p, m.Payload)
	switch p.Mode.ActionFor(outcome) {
	case Accept:
	case SkipTopic:
		outcome = Unstored
	default:
		return outcome
	}

	content := u.newContent(&p.Publication, 0)
	content.Position = u.nextPosition()
	switch {
	case !p.Retain: // the retained message stays [MQTT-3.3.1-8]
	case len(m.Payload) == 0:
		willIndex{u}.clearTopic(m.Topic, content.Position, from) // [MQTT-3.3.1-6] [MQTT-3.3.1-7]
	case exceedsLimit: // the previous message must not pass for the current one; [MQTT-3.3.1-7] of 3.1.1
		willIndex{u}.clearTopic(m.Topic, content.Position, from)
		outcome = Unretained
	default:
		u.retain(m.Topic, content, p.QoS, from) // [MQTT-3.3.1-5]
	}
	if p.Retain {
		willIndex{u}.noteSuccessor(m.Topic, content.Position, from)
	}

	// Each session with a matching subscription gets the message [MQTT-4.5.0-1].
	deliveries.content = content
	if isLarge || isBehindFanout {
		u.queueFanout(&deliveries)
	} else if len(targets) > 0 {
		u.deliver(&deliveries)
	}
	if isLive {
		u.changes.Steps = append(u.changes.Steps, Step{Position: content.Position, Live: &Live{p.Publication, from}})
	}

	p.remember(u, from, &m)
	return outcome
}

// storeInTopic returns OK, Full or Rejected.
func (u *update) storeInTopic(p *Publish, payload []byte) Outcome {
	if p.Head == nil {
		return OK
	}
	if t, _ := topology.Of(u.tx).GetTopic(p.Topic); t.Log || t.Level == topology.AtMostOnce {
		return OK // the node serves those two kinds, through NATS
	}

	err := queuetable.PublishAt(u.tx, p.Topic, slices.Concat(p.Head, payload), u.places)
	switch {
	case errs.Has(err, errs.QuotaExceeded):
		return Full
	case err != nil:
		return Rejected
	}
	u.places++
	return OK
}

// recipient is a backlog that gets a message.
type recipient struct {
	backlog uint64
	isGroup bool
	Options

	admission     admission
	checkedMember uint64 // the members of a group up to this backlog may not read the message
}

// matchCost is what a matching subscription takes from the command's budget.
const matchCost = 16

// match returns the backlogs that get a message. isLive says that others may get it with QoS 0.
func (u *update) match(from uint64, topic string, p *Publication) (all []recipient, isLive bool) {
	filters := u.tx.Index(IndexFilters).(*Filters)

	isLive = true
	if p.QoS > 0 {
		matched, work := filters.matchSessions(topic, from, candidatesOf(u, filters, topic))
		sessions := mergeBySession(matched, p)
		u.tx.Spend(work + matchCost*len(matched))
		u.rows += len(matched) - len(sessions) // overlapping subscriptions write nothing, but take time

		// A session that gets the message with QoS 0 needs no entry.
		count := len(sessions)
		all = slices.DeleteFunc(sessions, func(r recipient) bool { return r.QoS == 0 })
		isLive = len(all) < count
	}

	// A group keeps the publisher's options until it lends the entry to a member.
	work := filters.groups.Match(topic, func(group uint64) {
		all = append(all, recipient{backlog: group, isGroup: true, Options: Options{QoS: p.QoS, Retain: p.Retain}, admission: unchecked})
	})
	u.tx.Spend(work)
	return all, isLive
}

// matchSessions returns the subscriptions, other than shared ones, that get a message from a publisher's backlog.
func (f *Filters) matchSessions(topic string, from uint64, readers *candidates) (matched []target, work int) {
	skipped := 0
	work = f.sessions.Match(topic, func(t target) {
		if t.NoLocal && t.backlog == from { // [MQTT-3.8.3-3]
			return
		}
		if t.isPartial() && !readers.include(t.backlog) {
			skipped++
			return
		}
		matched = append(matched, t)
	})
	return matched, work + matchCost*skipped
}

// mergeBySession returns one recipient for all subscriptions of a session. It sorts matched.
func mergeBySession(matched []target, p *Publication) (sessions []recipient) {
	slices.SortStableFunc(matched, func(a, b target) int { return cmp.Compare(a.backlog, b.backlog) })
	for i, t := range matched {
		if i == 0 || t.backlog != matched[i-1].backlog {
			sessions = append(sessions, recipient{backlog: t.backlog, admission: unchecked})
		}

		session := &sessions[len(sessions)-1]
		session.Add(t.Subscription, p.QoS, p.Retain)
		if !t.isPartial() {
			session.admission = admitted
		}
	}
	return sessions
}
