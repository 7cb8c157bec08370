package mqtttable

import (
	"slices"

	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A member declines a message that it may not read, or that exceeds its packet size. The message goes to the end
// of its group's backlog, and waits there for another member without holding up the later ones.
//
// So that no member passes the same entries again and again, its row in Cursors says that it has declined all
// before a sequence. That holds until a member leaves, and its entries return to their old places.

// MaxDeclines is how many members can pass one message on.
const MaxDeclines = 1000

// MaxPartialMembers limits the members of a group that may read only a part of its filter, so that each message
// reaches one that may read it.
const MaxPartialMembers = MaxDeclines

// decline gives an entry that a member has borrowed back to its group, unless no other member is left.
func (l lender) decline(member *backlog, e *Entry) {
	g := l.backlog(e.Loan.group)
	if g == nil {
		return
	}

	l.rows += len(e.DeclinedBy) / 4
	if !g.hasUntriedMember(l.tx, e, member.number) {
		g.Dropped++
		g.changed = true
		return
	}

	declinedBy := append(slices.Clip(e.DeclinedBy), member.number)
	l.push(g, &Entry{Content: e.Content, Options: e.Loan.options, DeclinedBy: declinedBy})
	g.unserved = true
}

// reoffer forgets who has declined the entries of a group. A member that leaves may have been the last that could
// take them, or may come back with other permissions.
func (l lender) reoffer(g *backlog) {
	if g.Declined > 0 {
		g.Reoffered = g.Next
		g.Returns++
		g.changed = true
		g.unserved = true
	}
}

// CanPassOn reports whether a borrowed entry goes to another member if its holder declines it.
func (e *Entry) CanPassOn(r state.Reader, holder uint64) bool {
	g, err := ReadBacklog(r, e.Loan.group)
	return err == nil && g.hasUntriedMember(r, e, holder)
}

func (b *Backlog) hasUntriedMember(r state.Reader, e *Entry, holder uint64) bool {
	tries := len(e.DeclinedBy) + 1
	if tries > MaxDeclines {
		return false
	}
	if uint64(tries) < b.Subscriptions { // so that not every decline reads a row for each earlier one
		return true
	}

	// Some of those who have declined may have left.
	untried := b.Subscriptions
	for _, member := range append(slices.Clip(e.DeclinedBy), holder) {
		if _, isMember := r.Get(Subscriptions, namedKey(member, b.Name)); isMember {
			untried--
		}
	}
	return untried > 0
}

// passToGroup stores a message from NATS that no member on the receiving node can take.
func (l lender) passToGroup(p *Publish) {
	row, exists := l.tx.Get(Groups, []byte(p.Group))
	m, err := record.Decode[Message](p.Message)
	if err != nil || !exists {
		return
	}

	group := recipient{backlog: numberIn(row), isGroup: true, admission: unchecked}
	delivery := fanout{content: l.newContent(&p.Publication, 0), topic: m.Topic, recipients: []recipient{group}}
	delivery.checkRecipients(l.update) // if that is too much work, the group takes the message and its members decide
	l.deliver(&delivery)
}

// serveDeclined is serve for a group in which not every member takes every entry.
func (l lender) serveDeclined(g *backlog) {
	// A member without an entry to take leaves Ready until the others are served.
	type readyRow struct{ key, value []byte }
	var idle []readyRow
	for g.Messages > 0 && g.scanned < MaxScanned {
		member, s := l.nextMember(g)
		if member == nil {
			break
		}

		if !l.lendFirstUndeclined(g, member, s) {
			row := readyRow{pairKey(g.number, member.number), record.Encode(&s)}
			l.tx.DeleteFound(Ready, row.key)
			idle = append(idle, row)
		}
	}

	for _, row := range idle {
		l.tx.Put(Ready, row.key, row.value)
	}
	if g.scanned >= MaxScanned {
		l.setTimer(l.now, timerServe, numberKey(g.number))
	}
}

// lendFirstUndeclined reports whether the member has got an entry.
func (l lender) lendFirstUndeclined(g, member *backlog, s Subscription) (lent bool) {
	key := namedKey(member.number, g.Name)
	before := stored.MustRead[cursor](l.tx, Cursors, key)
	next := cursor{sequence: g.Head, returns: g.Returns}
	if before.returns == g.Returns {
		next.sequence = max(g.Head, before.sequence)
	}

	must(ScanEntries(l.tx, g.number, next.sequence, g.Next, func(sequence uint64, e *Entry) bool {
		next.sequence = sequence + 1
		if sequence >= g.Reoffered && slices.Contains(e.DeclinedBy, member.number) {
			g.scanned++
			return g.scanned < MaxScanned
		}

		l.lend(g, sequence, e, member, s)
		lent = true
		return false
	}))

	if next != before {
		l.tx.Put(Cursors, key, record.Encode(&next))
	}
	return lent
}
