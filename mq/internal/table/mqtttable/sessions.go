package mqtttable

import (
	"cmp"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

// ownerGrace is how long a client ID stays with its owner after the session has ended.
const ownerGrace = 60_000

// OutageGrace is how long clients get at most to resume their sessions after an outage. With the whole expiry
// interval, regular restarts would keep abandoned sessions for ever.
const OutageGrace = 10 * time.Minute

// Connect is an operation that gives a session to a connection.
type Connect struct {
	ClientID string
	Login
	CleanStart bool
	AnyOwner   bool // the user may take another's client ID
	// After is a revision from after the CONNECT arrived. A request that was delayed, as by a partition, must
	// not replace a later connection of the client.
	After          uint64
	ReceiveMaximum uint64
	Will           *Will
	Token          string // the ID of the client's API token, or ""
}

// Fields defines the stored encoding.
func (p *Connect) Fields(c *record.Codec) {
	c.String(&p.ClientID)
	p.Login.Fields(c)
	c.Bool(&p.CleanStart)
	c.Bool(&p.AnyOwner)
	c.Uint(&p.After)
	c.Uint(&p.ReceiveMaximum)
	record.Optional(c, &p.Will, willInConnect)
}

// Disconnect is an operation that ends a connection.
type Disconnect struct {
	ClientID string
	KeepWill bool
	Expiry   uint32
	Unsent   uint64    // the first sequence that no connection has sent
	LastSeen *LastSeen // nil means just now
}

// Fields defines the stored encoding.
func (p *Disconnect) Fields(c *record.Codec) {
	c.String(&p.ClientID)
	c.Bool(&p.KeepWill)
	record.Uint(c, &p.Expiry)
	c.Uint(&p.Unsent)
}

// session is a row of Sessions within a command. It must be saved after a change.
type session struct {
	Session
	*update
	id string
}

// session returns the zero Session for an unknown client ID.
func (u *update) session(id string) *session {
	u.rows++
	return &session{Session: stored.MustRead[Session](u.tx, Sessions, []byte(id)), update: u, id: id}
}

func (s *session) save() {
	if s.Backlog == 0 && s.EndsAt == 0 {
		s.tx.Delete(Sessions, []byte(s.id))
	} else {
		s.tx.Put(Sessions, []byte(s.id), record.Encode(&s.Session))
	}
}

func (u *update) connect(client topology.Client, p *Connect) Result {
	s := u.session(p.ClientID)
	switch {
	case s.Revision > p.After:
		return Result{Outcome: Later}
	case s.Owner != "" && p.Owner != "" && s.Owner != p.Owner && !p.AnyOwner:
		return Result{Outcome: Forbidden}
	case s.Backlog == 0 && !u.shares.hasRoomForSession(p.Owner, u.totals.Sessions):
		return Result{Outcome: Full}
	}

	s.kick(false /* byOperator */)                          // [MQTT-3.1.4-3]
	if s.Backlog != 0 && (p.CleanStart || s.hasExpired()) { // [MQTT-3.1.2-4] [MQTT-4.1.0-2]
		s.end()
	}
	if s.WillAt > u.now { // the client is back within the will's delay [MQTT-3.1.3-9]
		s.discardWill()
	}

	// A session that is left is resumed [MQTT-3.1.2-5]; otherwise one is created [MQTT-3.1.2-6].
	result := Result{Outcome: Existed}
	login := p.Login
	if s.Backlog == 0 {
		result.Outcome = OK
		s.create()
	} else {
		login.Owner = cmp.Or(login.Owner, s.Owner)
	}

	s.setEnd(0) // a connected session does not expire [MQTT-4.1.0-1]
	s.Login = login
	s.Token = p.Token
	s.Client = client
	s.Revision = u.tx.Next()
	s.Since = u.now
	s.Will = 0
	s.WillAt = 0
	if p.Will != nil { // [MQTT-3.1.2-7]
		s.Will = u.nextNumber()
		key := WillKey(s.id, s.Will)
		u.tx.Put(Wills, key, record.Encode(p.Will))
		willIndex{u}.add(key, p.Will)
	}
	s.save()
	u.tx.Put(Online, pairKey(client.Lease, client.Connection), []byte(s.id))
	u.totals.Connected++
	u.hasConnected = true

	// The window is larger than the client's, because an acknowledgement frees credit before it is stored.
	b := u.backlog(s.Backlog)
	b.Client = client
	b.reader = nil
	b.Window = min(2*p.ReceiveMaximum, MaxWindow)
	b.Prefetch = min(p.ReceiveMaximum, MaxPrefetch)
	b.changed = true
	result.Backlog = b.number
	result.Unsent = b.Opened
	u.fillWindow(b)
	return result
}

// hasExpired reports whether the expiry interval has passed, even if its timer has yet to fire.
func (s *session) hasExpired() bool {
	if s.tx.AtLeastVersion(clusterversion.OutageTimers) {
		return false // only the timer's command knows whether the client could have come earlier
	}
	return s.EndsAt != 0 && stored.KeptUntil(s.tx, s.Since, s.EndsAt, s.now) <= s.now
}

// expire ends a session whose time is over, unless its client has yet to get its chance after an outage.
func (s *session) expire() {
	if s.Backlog == 0 { // only its owner was left
		s.setEnd(0)
		return
	}

	grace := min(uint64(s.Expiry)*1000, uint64(OutageGrace.Milliseconds()))
	if graceEnd := s.availableSince + grace; graceEnd > s.now {
		s.setEnd(graceEnd)
		return
	}
	s.end()
}

func (s *session) create() {
	s.Backlog = s.newBacklog(s.id).number
	s.totals.Sessions++
}

func (u *update) disconnect(client topology.Client, p *Disconnect) Outcome {
	s := u.session(p.ClientID)
	if s.Client != client {
		return Stale
	}

	if !p.KeepWill { // [MQTT-3.1.2-10]
		s.discardWill()
	}
	s.Expiry = p.Expiry
	s.goOffline(p.Unsent, p.LastSeen)
	s.save()
	return OK
}

// kick ends the connection of a session, if it has one. Its node may have sent every open entry.
func (s *session) kick(byOperator bool) {
	if s.IsConnected() {
		s.changes.Closed = append(s.changes.Closed, Closed{s.Client, byOperator})
		s.goOffline(s.backlog(s.Backlog).Opened, lastSignOfLife(s.tx, s.Client.Lease))
	}
}

func (s *session) goOffline(unsent uint64, seen *LastSeen) {
	s.tx.DeleteFound(Online, pairKey(s.Client.Lease, s.Client.Connection))
	s.totals.Connected--
	s.closeWindow(s.backlog(s.Backlog), unsent)
	s.Client = topology.Client{}
	s.Since = s.now

	if will := s.will(); will != nil {
		will.Position = s.positionOfLoss(will, seen)
		s.scheduleWill(will, s.now+uint64(will.Delay)*1000) // [MQTT-3.1.2-8]
	}
	if s.Expiry == 0 { // any other session outlasts its connection [MQTT-3.1.2-23]
		s.end()
	} else if s.Expiry != Forever {
		s.setEnd(s.now + uint64(s.Expiry)*1000)
	}
}

// end ends an offline session. A delayed will is due at once [MQTT-3.1.2-8].
func (s *session) end() {
	if will := s.will(); will != nil && will.DueAt > s.now {
		s.scheduleWill(will, s.now)
	}

	b := s.backlog(s.Backlog)
	s.unsubscribeAll(b)
	s.deleteBacklog(b)
	s.totals.Sessions--

	s.setEnd(0)
	s.Session = Session{Login: Login{Owner: s.Owner}, Revision: s.Revision, Since: s.now}
	if s.Owner != "" {
		s.setEnd(s.now + ownerGrace)
	}
}

func (s *session) setEnd(at uint64) {
	s.cancelTimer(s.EndsAt, timerSession, []byte(s.id))
	s.setTimer(at, timerSession, []byte(s.id))
	s.EndsAt = at
}
