package mqtttable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
)

// The messages of a shared subscription wait in the backlog of its group. Connected members borrow a few at
// a time, in turns, and return them when they disconnect. So an absent member holds none.

// loan is where an entry returns to in its group.
type loan struct {
	group, sequence uint64
	options         Options // of the publisher
}

func (l *loan) Fields(c *record.Codec) {
	c.Uint(&l.group)
	c.Uint(&l.sequence)
	l.options.Fields(c)
}

// lender moves the entries between the groups and their members.
type lender struct{ *update }

// addMember returns the group of a filter, which it creates for the first member.
func (l lender) addMember(filter string) (group uint64) {
	var g *backlog
	if row, exists := l.tx.Get(Groups, []byte(filter)); exists {
		g = l.backlog(numberIn(row))
	} else {
		g = l.newBacklog(filter)
		l.tx.Put(Groups, []byte(filter), numberKey(g.number))
	}

	g.Subscriptions++
	g.changed = true
	return g.number
}

// removeMember deletes a group with its last member.
func (l lender) removeMember(group uint64, member *backlog) {
	l.tx.Delete(Ready, pairKey(group, member.number))

	g := l.backlog(group)
	l.tx.Delete(Cursors, namedKey(member.number, g.Name))
	l.reoffer(g)
	g.Subscriptions--
	g.changed = true
	if g.Subscriptions == 0 {
		l.tx.DeleteFound(Groups, []byte(g.Name))
		l.deleteBacklog(g)
	}
}

// hasNoRoomFor reports whether a change would exceed MaxPartialMembers. old is the subscription that it replaces, or nil.
func (l lender) hasNoRoomFor(ch *Change, old *Subscription) bool {
	if !ch.Subscription.isPartial() || (old != nil && old.isPartial()) {
		return false
	}
	row, isGroup := l.tx.Get(Groups, []byte(ch.Filter))
	return isGroup && l.backlog(numberIn(row)).PartialMembers >= MaxPartialMembers
}

func (l lender) countPartial(s *Subscription) {
	if s.isPartial() && s.Group != 0 {
		g := l.backlog(s.Group)
		g.PartialMembers++
		g.changed = true
	}
}

func (l lender) uncountPartial(s *Subscription) {
	if s.isPartial() && s.Group != 0 {
		g := l.backlog(s.Group)
		g.PartialMembers--
		g.changed = true
	}
}

// eachShared calls fn for the shared subscriptions of a session.
func (l lender) eachShared(b *backlog, fn func(Subscription)) {
	prefix := namedKey(b.number, mqtttopic.SharePrefix)
	must(statetable.Scan(l.tx, Subscriptions, prefix, stored.PrefixEnd(prefix), func(_ []byte, s Subscription) bool {
		fn(s)
		l.rows++
		return true
	}))
}

// joinGroups tells the groups of a session that it has room.
func (l lender) joinGroups(b *backlog) {
	if !b.Unready || uint64(len(b.Borrowed)) >= b.Prefetch {
		return
	}

	b.Unready = false
	b.changed = true
	l.eachShared(b, func(s Subscription) {
		l.tx.Put(Ready, pairKey(s.Group, b.number), record.Encode(&s))
		l.backlog(s.Group).unserved = true
	})
}

// leaveGroups returns what a session has borrowed, and takes no more until joinGroups.
func (l lender) leaveGroups(b *backlog) {
	l.eachShared(b, func(s Subscription) {
		l.tx.Delete(Ready, pairKey(s.Group, b.number))
		if l.tx.AtLeastVersion(clusterversion.MQTTPassOn) {
			l.reoffer(l.backlog(s.Group))
		}
		b.Unready = true
	})

	for _, sequence := range slices.Clone(b.Borrowed) {
		e := l.entry(b, sequence)
		if g := l.backlog(e.Loan.group); g != nil {
			l.insert(g, e.Loan.sequence, &Entry{Content: e.Content, Options: e.Loan.options, DeclinedBy: e.DeclinedBy})
			entryTimers(l).set(g.number, e.Loan.sequence, e)
			if l.tx.AtLeastVersion(clusterversion.MQTTPassOn) {
				g.Returns++
			}
			g.Head = min(g.Head, e.Loan.sequence)
			g.unserved = true
		}
		l.remove(b, sequence, e)
	}
}

// serve lends the entries of a group to its members, while any has room.
func (l lender) serve(g *backlog) {
	if g.Declined > 0 {
		l.serveDeclined(g)
		return
	}

	l.scanWaiting(g, func(sequence uint64, e *Entry) bool {
		member, s := l.nextMember(g)
		if member == nil {
			return false
		}

		l.lend(g, sequence, e, member, s)
		g.Head = sequence + 1
		return true
	})
}

// lend moves an entry from a group to a member.
func (l lender) lend(g *backlog, sequence uint64, e *Entry, member *backlog, s Subscription) {
	borrowed := Entry{Content: e.Content, Loan: &loan{g.number, sequence, e.Options}}
	if sequence >= g.Reoffered {
		borrowed.DeclinedBy = e.DeclinedBy
	}
	borrowed.Position = 0
	borrowed.Add(s, e.QoS, e.Retain) // [MQTT-4.8.2-3]
	l.push(member, &borrowed)
	member.Borrowed = append(member.Borrowed, member.Next-1)

	l.remove(g, sequence, e)
	g.Turn = member.number
}

// nextMember returns the member whose turn it is, or nil. It removes those without room from Ready.
func (l lender) nextMember(g *backlog) (member *backlog, s Subscription) {
	try := func(key []byte, row Subscription) bool {
		b := l.backlog(numberIn(key[8:]))
		if uint64(len(b.Borrowed)) < b.Prefetch {
			member = b
			s = row
			return false
		}

		l.tx.DeleteFound(Ready, key)
		b.Unready = true
		b.changed = true
		return true
	}

	next := pairKey(g.number, g.Turn+1)
	must(statetable.Scan(l.tx, Ready, next, numberKey(g.number+1), try))
	if member == nil {
		must(statetable.Scan(l.tx, Ready, numberKey(g.number), next, try))
	}
	return member, s
}
