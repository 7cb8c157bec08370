package mqtttable

import (
	"cmp"
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Forever is the expiry interval of a session that does not end.
const Forever = math.MaxUint32

// Session is a row of Sessions. After the session has ended, a row without a Backlog keeps its owner for a minute.
type Session struct {
	Login
	Backlog  uint64
	Client   topology.Client // zero while it is offline
	Revision uint64          // of the latest CONNECT; 0 until an imported session has had one
	Since    uint64          // time of the latest connect or disconnect
	EndsAt   uint64          // time of its timer, or 0
	Will     uint64          // number of the will that a reconnect can cancel, or 0
	WillAt   uint64          // time at which that is due, or 0 while the client is connected
	Token    string          // the ID of the API token of the latest connection, or ""
}

// Fields defines the stored encoding.
func (s *Session) Fields(c *record.Codec) {
	s.Login.Fields(c)
	c.Uint(&s.Backlog)
	s.Client.Fields(c)
	c.Uint(&s.Revision)
	c.Uint(&s.Since)
	c.Uint(&s.EndsAt)
	c.Uint(&s.Will)
	c.Uint(&s.WillAt)
	if c.More(s.Token != "") {
		c.String(&s.Token)
	}
}

// IsConnected reports whether the session has a connection.
func (s *Session) IsConnected() bool { return s.Client != topology.Client{} }

// Login describes the latest connection of a session.
type Login struct {
	Owner         string // "" without authentication
	Node, Address string
	Version       uint8  // the protocol level
	Expiry        uint32 // seconds for which the session outlasts the connection
}

// Fields defines the stored encoding.
func (l *Login) Fields(c *record.Codec) {
	c.String(&l.Owner)
	c.String(&l.Node)
	c.String(&l.Address)
	record.Uint(c, &l.Version)
	record.Uint(c, &l.Expiry)
}

// Backlog is a row of Backlogs. A session has one, and so has each shared subscription (a group).
//
// Sending a message needs no command. Instead, the appliers open the first entries of a connected session,
// and its node sends only those. An open entry is never dropped, and does not expire once it may have been sent.
type Backlog struct {
	Name   string // the client ID, or the filter of a group
	Client topology.Client
	Window uint64 // how many entries may be open; 0 while offline, and in a group

	Opened, Next    uint64 // the sequences below Opened are open, and Next is that of the next entry
	Head            uint64 // no entry lies between Opened and this sequence, which saves scanning deleted rows
	Open, OpenBytes uint64
	Messages, Bytes uint64 // including the open entries
	Dropped         uint64

	Subscriptions uint64 // for a group, its members
	Feeds         uint64 // its rows in Feeds

	Prefetch uint64   // how many entries the session may borrow from groups
	Borrowed []uint64 // their sequences
	Unready  bool     // a row of Ready may be missing
	Turn     uint64   // for a group, the member that was served last

	Gaps      uint64 // its rows in Gaps
	Oldest    uint64 // no open entry lies before this sequence
	Declined  uint64 // its entries that a member of their group has declined
	Returns   uint64 // for a group, how often the cursors of its members have become outdated
	Reoffered uint64 // for a group, the entries before this sequence are offered to all members again

	PartialMembers uint64 // for a group, those whose subscription is Partial
	Heard          uint64 // the latest Ack.Heard

	Appends Appends
}

// Fields defines the stored encoding.
func (b *Backlog) Fields(c *record.Codec) {
	c.String(&b.Name)
	b.Client.Fields(c)
	for _, n := range [...]*uint64{
		&b.Window, &b.Opened, &b.Next, &b.Head, &b.Open, &b.OpenBytes, &b.Messages, &b.Bytes, &b.Dropped, &b.Subscriptions, &b.Feeds, &b.Prefetch, &b.Turn,
	} {
		c.Uint(n)
	}
	record.List(c, &b.Borrowed, (*record.Codec).Uint)
	c.Bool(&b.Unready)
	if c.More(max(b.Gaps, b.Oldest, b.Declined, b.Returns, b.PartialMembers, b.Heard) != 0) {
		c.Uint(&b.Gaps)
		c.Uint(&b.Oldest)
		c.Uint(&b.Declined)
		c.Uint(&b.Returns)
		c.Uint(&b.Reoffered)
		c.Uint(&b.PartialMembers)
		c.Uint(&b.Heard)
	}
	record.Tagged(c, 101, clusterversion.LoggedMQTT, &b.Appends.QoS1, (*record.Codec).Uint)
	record.Tagged(c, 102, clusterversion.LoggedMQTT, &b.Appends.QoS2, (*record.Codec).Uint)
}

// HasRoom reports whether another entry may be opened.
func (b *Backlog) HasRoom() bool { return b.Open < b.Window && b.OpenBytes < maxOpenBytes }

// Cost returns what the backlog would count towards Totals.Bytes if it shared no body.
func (b *Backlog) Cost() uint64 { return b.Bytes + b.Messages*entryOverhead }

// Message is what a client has published.
type Message struct {
	Topic      string
	Properties []byte // as in a PUBLISH packet; only those that reach subscribers unchanged
	Payload    []byte
}

// Fields defines the stored encoding.
func (m *Message) Fields(c *record.Codec) {
	c.String(&m.Topic)
	c.Bytes(&m.Properties)
	c.Bytes(&m.Payload)
}

// Content holds an encoded Message, or refers to one in Bodies.
type Content struct {
	Body, Size uint64
	Inline     []byte
	Expires    uint64 // 0 for never

	// The rows that hold a Content store these fields.
	Since uint64 // the time from which Expires counts
	// Position is that of the publish. In a backlog, positions never fall: a retained message has that of
	// its SUBSCRIBE there, and a borrowed one has none.
	Position uint64
}

// Fields defines the stored encoding.
func (m *Content) Fields(c *record.Codec) {
	c.Uint(&m.Body)
	c.Uint(&m.Size)
	c.Bytes(&m.Inline)
	c.Uint(&m.Expires)
}

// IsExpired reports whether the message has expired at a time.
func (m *Content) IsExpired(r state.Reader, now uint64) bool {
	return m.Expires != 0 && stored.KeptUntil(r, m.Since, m.Expires, now) <= now
}

// Options say how one subscriber gets a message.
type Options struct {
	QoS    uint8
	Retain bool
	IDs    []uint32 // subscription identifiers
}

// Fields defines the stored encoding.
func (o *Options) Fields(c *record.Codec) {
	record.Uint(c, &o.QoS)
	c.Bool(&o.Retain)
	record.List(c, &o.IDs, record.Uint[uint32])
}

// Add adds a subscription that matches a message with the given QoS and retain flag. A session gets one copy
// for all of them.
func (o *Options) Add(s Subscription, qos uint8, retain bool) {
	o.QoS = max(o.QoS, min(qos, s.QoS))                    // [MQTT-3.3.4-2] [MQTT-3.8.4-8]
	o.Retain = o.Retain || (retain && s.RetainAsPublished) // [MQTT-3.3.1-12] [MQTT-3.3.1-13]
	if s.ID != 0 {
		o.IDs = append(o.IDs, s.ID) // [MQTT-3.3.4-3] [MQTT-3.3.4-4]
	}
}

// Entry is a row of Entries.
type Entry struct {
	Content
	Options
	Received   bool     // the client has sent PUBREC, and the Content is gone
	ID         uint16   // the packet ID of an imported entry that was Received, or a spare one
	Loan       *loan    // nil unless it was borrowed from a group
	DeclinedBy []uint64 // the backlogs of the group's members that cannot take it
}

// Fields defines the stored encoding.
func (e *Entry) Fields(c *record.Codec) {
	e.Content.Fields(c)
	e.Options.Fields(c)
	c.Bool(&e.Received)
	record.Uint(c, &e.ID)
	record.Optional(c, &e.Loan, record.Struct[loan])

	hasLaterFields := e.Position != 0 || len(e.DeclinedBy) > 0
	if c.More(e.Since != 0 || hasLaterFields) {
		c.Uint(&e.Since)
	}
	if c.More(hasLaterFields) {
		c.Uint(&e.Position)
		record.List(c, &e.DeclinedBy, (*record.Codec).Uint)
	}
}

// bytes is what the entry counts towards the limits of its backlog.
func (e *Entry) bytes() uint64   { return e.Size + e.idBytes() }
func (e *Entry) idBytes() uint64 { return 4 * uint64(len(e.IDs)) }

// BacklogIDs is the number of packet IDs, from 1 on, that the entries of a backlog cycle through.
const BacklogIDs = 1 << 15

// PacketID returns the packet ID of the entry at a sequence, which is the same on every connection [MQTT-4.4.0-1].
func (e *Entry) PacketID(sequence uint64) uint16 { return cmp.Or(e.ID, uint16(sequence%BacklogIDs)+1) }

// Subscription is a row of Subscriptions.
type Subscription struct {
	QoS                        uint8
	NoLocal, RetainAsPublished bool
	ID                         uint32 // 0 for none
	Group                      uint64 // the backlog of a shared subscription
	Coverage                   Coverage
}

// Coverage says how much of a filter its user could read when the client last subscribed or connected.
type Coverage uint8

// The coverages. Rows store their numbers.
const (
	Legacy  Coverage = iota // like Whole, for a subscription from before clusterversion.MQTTRules
	Whole                   // the backlog takes every message, also while the permission is revoked
	Partial                 // it takes only readable messages; see readers.go
)

func (s *Subscription) isPartial() bool { return s.Coverage == Partial }

// Fields defines the stored encoding.
func (s *Subscription) Fields(c *record.Codec) {
	nestedSubscription(c, s)
	if c.More(s.Coverage != Legacy) {
		record.Uint(c, &s.Coverage)
	}
}

// nestedSubscription defines the encoding where other fields follow.
func nestedSubscription(c *record.Codec, s *Subscription) {
	record.Uint(c, &s.QoS)
	c.Bool(&s.NoLocal)
	c.Bool(&s.RetainAsPublished)
	record.Uint(c, &s.ID)
	c.Uint(&s.Group)
}

// cursor is a row of Cursors. For a subscription that has a gap, sequence is the end of that. For a shared
// subscription, see declined.go.
type cursor struct{ sequence, returns uint64 }

func (r *cursor) Fields(c *record.Codec) {
	c.Uint(&r.sequence)
	c.Uint(&r.returns)
}

// ForRetained returns how the subscription gets a message that was retained before it.
func (s Subscription) ForRetained(m *RetainedMessage) Options {
	options := Options{Retain: true} // [MQTT-3.3.1-8] of 3.1.1
	options.Add(s, m.QoS, true /* retain */)
	return options
}

// RetainedMessage is a row of Retained.
type RetainedMessage struct {
	Content
	QoS  uint8
	Time uint64
	From uint64 // the publisher's backlog; 0 for a will, and for a message without a position
}

// Fields defines the stored encoding.
func (m *RetainedMessage) Fields(c *record.Codec) {
	m.Content.Fields(c)
	record.Uint(c, &m.QoS)
	c.Uint(&m.Time)
	if c.More(m.Position != 0) {
		c.Uint(&m.Position)
		c.Uint(&m.From)
	}
	m.Since = min(m.Time, m.Expires)
}

// Publication is a message with the flags of its publisher.
type Publication struct {
	Message []byte // an encoded Message
	QoS     uint8
	Retain  bool
	Expiry  uint32 // seconds; 0 for never
}

// Fields defines the stored encoding.
func (p *Publication) Fields(c *record.Codec) {
	c.Bytes(&p.Message)
	record.Uint(c, &p.QoS)
	c.Bool(&p.Retain)
	record.Uint(c, &p.Expiry)
}

// Will is a row of Wills.
type Will struct {
	Publication
	Delay uint32 // seconds
	Owner owner.Owner
	DueAt uint64 // 0 while its client is connected
	// Position is where its connection was lost. The will replaces no retained message after that.
	Position uint64
}

// Fields defines the stored encoding.
func (w *Will) Fields(c *record.Codec) {
	willInConnect(c, w)
	if c.More(w.Position != 0) {
		c.Uint(&w.Position)
	}
}

// willInConnect defines the encoding within a command, where other fields follow.
func willInConnect(c *record.Codec, w *Will) {
	w.Publication.Fields(c)
	record.Uint(c, &w.Delay)
	w.Owner.Fields(c)
	c.Uint(&w.DueAt)
}

// Totals is a row of Meta.
type Totals struct {
	Number                                       uint64 // the last one that was allocated
	Sessions, Connected, Subscriptions, Retained uint64

	Backlogs        uint64 // those that have messages
	Messages, Bytes uint64 // of all backlogs; a body counts once

	Dropped, DroppedAt uint64
	DroppedFrom        string // the Name of the backlog that dropped last
}

// Fields defines the stored encoding.
func (t *Totals) Fields(c *record.Codec) {
	for _, n := range [...]*uint64{
		&t.Number, &t.Sessions, &t.Connected, &t.Subscriptions, &t.Retained, &t.Backlogs, &t.Messages, &t.Bytes, &t.Dropped, &t.DroppedAt,
	} {
		c.Uint(n)
	}
	c.String(&t.DroppedFrom)
}

// Limits bound the backlogs. Appliers cannot read settings, so commands carry those of their node.
type Limits struct{ Messages, Bytes, TotalBytes uint64 }

// Fields defines the stored encoding.
func (l *Limits) Fields(c *record.Codec) {
	c.Uint(&l.Messages)
	c.Uint(&l.Bytes)
	c.Uint(&l.TotalBytes)
}
