package mqtttable

import (
	"slices"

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

// addMember returns the group of a filter, which it creates for the first member.
func (u *update) addMember(filter string) (group uint64) {
	var g *backlog
	if row, exists := u.tx.Get(Groups, []byte(filter)); exists {
		g = u.backlog(numberIn(row))
	} else {
		g = u.newBacklog(filter)
		u.tx.Put(Groups, []byte(filter), numberKey(g.number))
	}

	g.Subscriptions++
	g.changed = true
	return g.number
}

// removeMember deletes a group with its last member.
func (u *update) removeMember(group uint64, member *backlog) {
	u.tx.Delete(Ready, pairKey(group, member.number))

	g := u.backlog(group)
	g.Subscriptions--
	g.changed = true
	if g.Subscriptions == 0 {
		u.tx.DeleteFound(Groups, []byte(g.Name))
		u.deleteBacklog(g)
	}
}

// eachShared calls fn for the shared subscriptions of a session.
func (u *update) eachShared(b *backlog, fn func(Subscription)) {
	prefix := namedKey(b.number, mqtttopic.SharePrefix)
	must(statetable.Scan(u.tx, Subscriptions, prefix, stored.PrefixEnd(prefix), func(_ []byte, s Subscription) bool {
		fn(s)
		u.rows++
		return true
	}))
}

// joinGroups tells the groups of a session that it has room.
func (u *update) joinGroups(b *backlog) {
	if !b.Unready || uint64(len(b.Borrowed)) >= b.Prefetch {
		return
	}

	b.Unready = false
	b.changed = true
	u.eachShared(b, func(s Subscription) {
		u.tx.Put(Ready, pairKey(s.Group, b.number), record.Encode(&s))
		u.backlog(s.Group).unserved = true
	})
}

// leaveGroups returns what a session has borrowed, and takes no more until joinGroups.
func (u *update) leaveGroups(b *backlog) {
	u.eachShared(b, func(s Subscription) {
		u.tx.Delete(Ready, pairKey(s.Group, b.number))
		b.Unready = true
	})

	for _, sequence := range slices.Clone(b.Borrowed) {
		e := u.entry(b, sequence)
		if g := u.backlog(e.Loan.group); g != nil {
			u.insert(g, e.Loan.sequence, &Entry{Content: e.Content, Options: e.Loan.options})
			g.Head = min(g.Head, e.Loan.sequence)
			g.unserved = true
		}
		u.remove(b, sequence, e)
	}
}

// serve lends the entries of a group to its members, while any has room.
func (u *update) serve(g *backlog) {
	u.scanWaiting(g, func(sequence uint64, e *Entry) bool {
		member, s := u.nextMember(g)
		if member == nil {
			return false
		}

		borrowed := Entry{Content: e.Content, Loan: &loan{g.number, sequence, e.Options}}
		borrowed.Add(s, e.QoS, e.Retain) // [MQTT-4.8.2-3]
		u.push(member, &borrowed)
		member.Borrowed = append(member.Borrowed, member.Next-1)

		u.remove(g, sequence, e)
		g.Head = sequence + 1
		g.Turn = member.number
		return true
	})
}

// nextMember returns the member whose turn it is, or nil. It removes those without room from Ready.
func (u *update) nextMember(g *backlog) (member *backlog, s Subscription) {
	try := func(key []byte, row Subscription) bool {
		b := u.backlog(numberIn(key[8:]))
		if uint64(len(b.Borrowed)) < b.Prefetch {
			member = b
			s = row
			return false
		}

		u.tx.DeleteFound(Ready, key)
		b.Unready = true
		b.changed = true
		return true
	}

	next := pairKey(g.number, g.Turn+1)
	must(statetable.Scan(u.tx, Ready, next, numberKey(g.number+1), try))
	if member == nil {
		must(statetable.Scan(u.tx, Ready, numberKey(g.number), next, try))
	}
	return member, s
}
