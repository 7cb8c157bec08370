package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Changes is what one command asks of the nodes that have connections.
type Changes struct {
	Sendable  []topology.Client // those that have new open entries, or a feed to continue
	Closed    []Closed
	Steps     []Step
	Retained  []string // the topics on which clients have retained a message
	Succeeded []string // those of them on which the client was a successor; see willIndex

	Mark     Mark
	Position uint64 // the latest one after the command
	Time     uint64
}

// Step is what the nodes do at a position. It has one of Live and Subscribed.
type Step struct {
	Position   uint64
	Live       *Live
	Subscribed *Subscribed
}

// Subscribed is a SUBSCRIBE that was stored.
type Subscribed struct {
	Client   topology.Client
	Outcomes []Outcome // of its changes
}

// Closed is a connection that has lost its session.
type Closed struct {
	Client     topology.Client
	ByOperator bool // otherwise another connection has taken over
}

// Live is a message for the subscribers that get it with QoS 0.
type Live struct {
	Publication
	From uint64 // the publisher's backlog
}

var totalsKey = []byte("totals")

// update is the state of one command. It caches the rows that many messages change, until finish writes them.
type update struct {
	tx     *state.Tx
	now    uint64
	limits Limits // zero for none
	shares Shares
	rows   int // handled so far

	availableSince uint64 // see Maintain

	totals   Totals
	backlogs map[uint64]*backlog
	touched  []*backlog // in the order of first use
	bodies   bodies

	changes      Changes
	isDue        bool
	hasConnected bool
	places       uint32 // messages stored in NekoQ's topics
}

// backlog is a row of Backlogs within a command.
type backlog struct {
	Backlog
	number           uint64
	changed, deleted bool
	sendable         bool
	unserved         bool            // a group has new entries or ready members
	scanned          int             // the rows that were read to fill its gaps, or to pass declined entries
	usedIDs          map[uint16]bool // of the open entries; nil unless they were read
	reader           *reader         // nil unless it was loaded
}

func begin(tx *state.Tx, limits Limits) *update {
	u := &update{tx: tx, now: stored.WallOf(tx), limits: limits, totals: stored.MustRead[Totals](tx, Meta, totalsKey), backlogs: map[uint64]*backlog{}}
	u.bodies = bodies{tx: tx, totals: &u.totals}
	return u
}

// must stops the node at a corrupt row.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (u *update) isSpent() bool { return u.rows >= 2*maxRows || u.tx.OverBudget() }

func (u *update) nextNumber() uint64 {
	u.totals.Number++
	return u.totals.Number
}

// nextPosition returns 0 below the cluster version that has positions.
func (u *update) nextPosition() uint64 {
	if !u.tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return 0
	}
	return u.nextNumber()
}

// backlog returns a backlog, or nil if it was deleted.
func (u *update) backlog(number uint64) *backlog {
	b := u.backlogs[number]
	if b == nil {
		row := stored.Intact(statetable.Get[Backlog](u.tx, Backlogs, numberKey(number)))
		if row == nil {
			return nil
		}
		b = u.cache(&backlog{Backlog: *row, number: number})
	}
	if b.deleted {
		return nil
	}
	return b
}

func (u *update) newBacklog(name string) *backlog {
	return u.cache(&backlog{Backlog: Backlog{Name: name}, number: u.nextNumber(), changed: true})
}

func (u *update) cache(b *backlog) *backlog {
	u.backlogs[b.number] = b
	u.touched = append(u.touched, b)
	return b
}

// finish serves the members of groups, writes the cached rows and emits the events.
func (u *update) finish() {
	for _, b := range u.touched { // without the members that serve adds
		if b.unserved && !b.deleted {
			lender{u}.serve(b)
		}
	}

	var encoder record.Encoder
	for _, b := range u.touched {
		switch {
		case b.deleted:
			u.tx.Delete(Backlogs, numberKey(b.number))
		case b.changed:
			u.tx.Put(Backlogs, numberKey(b.number), encoder.Append(make([]byte, 0, 48+len(b.Name)), &b.Backlog))
		}
		if b.sendable {
			u.changes.Sendable = append(u.changes.Sendable, b.Client)
		}
	}
	u.bodies.write()
	before := stored.MustRead[Totals](u.tx, Meta, totalsKey)
	if u.totals != before {
		u.tx.Put(Meta, totalsKey, record.Encode(&u.totals))
	}

	// Nodes wait for positions, so they learn of each new one, and of the latest with their first connection.
	c := u.changes
	c.Position = u.totals.Number
	c.Time = u.now
	isAwaited := c.Position != before.Number || u.hasConnected || c.Mark.Number != 0
	if isAwaited || len(c.Sendable)+len(c.Closed)+len(c.Steps) > 0 {
		u.tx.Emit(TopicChanges, nil, &c)
	}
	if u.isDue {
		u.tx.Emit(TopicDue, nil, nil)
	}
}
