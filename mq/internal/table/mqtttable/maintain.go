package mqtttable

import (
	"math"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The kinds of timer.
const (
	timerSession       byte = iota // a session expires, or its owner is forgotten; key: the client ID
	timerRetained                  // key: the topic
	timerLease                     // take the sessions of an ended lease offline
	timerClear                     // delete the rest of a backlog
	timerReview                    // review the timers after the clock went back; key: the timer below which it continues
	timerReviewWills               // the same for DueWills
	timerCountRetained             // count the messages that were retained before clusterversion.RetainedLimit
	timerEntry                     // a waiting entry expires; key: that of the entry
	timerOldEntries                // set timers for the entries from before clusterversion.MQTTExpiry; key: the next entry
	timerServe                     // continue to serve the members of a group; key: its backlog
	timerCertificates              // delete the imported certificates of Sparkplug; key: the next topic
	timerOldWills                  // index the wills from before clusterversion.MQTTOrder; key: the next will
)

func timerKey(at uint64, kind byte, key []byte) []byte {
	return append(append(numberKey(at), kind), key...)
}

// setTimer and cancelTimer ignore the time 0.
func (u *update) setTimer(at uint64, kind byte, key []byte) {
	if at != 0 {
		u.tx.Put(Timers, timerKey(at, kind, key), nil)
		u.isDue = true
	}
}

func (u *update) cancelTimer(at uint64, kind byte, key []byte) {
	if at != 0 {
		u.tx.Delete(Timers, timerKey(at, kind, key))
	}
}

// OnLeaseEnded arranges that the sessions of a listener's lease go offline.
func OnLeaseEnded(tx *state.Tx, lease uint64) {
	if statetable.Any(tx, Online, numberKey(lease), numberKey(lease+1)) {
		tx.Put(Timers, timerKey(stored.WallOf(tx), timerLease, numberKey(lease)), nil)
		tx.Emit(TopicDue, nil, nil)
	} else {
		tx.Delete(Meta, signOfLifeKey(lease))
	}
}

// Never is later than any time.
const Never = math.MaxUint64

// NextDue returns when KindMaintain has work, and when the next will is due.
func NextDue(r state.Reader) (maintenance, will uint64) {
	first := func(t state.TableID) uint64 {
		if keys, _ := stored.FirstKeys(r, t, nil, nil, 1); len(keys) > 0 {
			return numberIn(keys[0])
		}
		return Never
	}
	if first(Fanouts) != Never {
		return 0, first(DueWills)
	}
	return first(Timers), first(DueWills)
}

// Maintain is the payload of KindMaintain.
type Maintain struct {
	Limits    Limits
	Shares    Shares
	Abandoned Abandoned
	// AvailableSince is the end of the last outage (package availability), or 0.
	AvailableSince uint64
}

// Fields defines the stored encoding.
func (p *Maintain) Fields(c *record.Codec) {
	p.Limits.Fields(c)

	endsSessions := len(p.Abandoned.ClientIDs) > 0
	knowsOutage := p.AvailableSince != 0
	p.Shares.trailingFields(c, endsSessions || knowsOutage)
	if c.Since(clusterversion.MQTTExpiry, endsSessions || knowsOutage) {
		p.Abandoned.Fields(c)
	}
	if c.Since(clusterversion.OutageTimers, knowsOutage) {
		c.Uint(&p.AvailableSince)
	}
}

func applyMaintain(tx *state.Tx, p Maintain) ([]byte, error) {
	u := begin(tx, p.Limits)
	u.shares = p.Shares
	u.availableSince = p.AvailableSince
	u.continueFanout()
	p.Abandoned.end(u)

	tx.Scan(Timers, nil, numberKey(u.now+1), func(key, _ []byte) bool {
		if u.fire(key[8], key[9:]) {
			tx.Delete(Timers, key)
		}
		u.rows++
		return !u.isSpent()
	})
	u.finish()
	return nil, nil
}

// fire reports whether the timer's work is done. A timer that fires early sets a new one.
func (u *update) fire(kind byte, key []byte) (done bool) {
	switch kind {
	case timerSession: // [MQTT-4.1.0-2]
		s := u.session(string(key))
		if s.EndsAt == 0 || u.postpone(s.Since, s.EndsAt, kind, key) {
			break
		}
		s.expire()
		s.save()
	case timerRetained:
		if m := stored.MustRead[RetainedMessage](u.tx, Retained, key); m.Expires != 0 && !u.postpone(m.Since, m.Expires, kind, key) {
			u.deleteRetained(string(key))
		}
	case timerEntry:
		entryTimers{u}.fire(key)
	case timerServe:
		if g := u.backlog(numberIn(key)); g != nil {
			g.unserved = true
		}

	case timerReview:
		u.review(Timers, kind, key, func(timer []byte) { u.setTimer(u.now, timer[8], timer[9:]) })
	case timerReviewWills:
		u.review(DueWills, kind, key, func(timer []byte) { u.reviewWill(timer[8:]) })

	case timerOldEntries:
		entryTimers{u}.setForOld(key)
	case timerOldWills:
		willIndex{u}.addOld(key)
	case timerCertificates:
		removeCertificates(u, string(key))
	case timerCountRetained:
		counted, done := retainedCounter{u.tx}.continueCount()
		u.rows += counted
		return done
	case timerClear:
		return u.clear(numberIn(key))
	case timerLease:
		return u.endLease(numberIn(key))
	}
	return true
}

// endLease takes some sessions of an ended lease offline, and reports whether none is left.
func (u *update) endLease(lease uint64) (done bool) {
	seen := lastSignOfLife(u.tx, lease)
	done = true
	u.tx.Scan(Online, numberKey(lease), numberKey(lease+1), func(_, id []byte) bool {
		s := u.session(string(id))
		s.goOffline(u.backlog(s.Backlog).Opened, seen)
		s.save()
		done = !u.isSpent()
		return done
	})

	if done {
		u.tx.Delete(Meta, signOfLifeKey(lease))
	}
	return done
}

// postpone reports whether a lifetime has yet to end, and then sets a timer for that.
func (u *update) postpone(since, until uint64, kind byte, key []byte) bool {
	at := stored.KeptUntil(u.tx, since, until, u.now)
	if at > u.now {
		u.setTimer(at, kind, key)
	}
	return at > u.now
}

func onClockBack(tx *state.Tx, _ int64) {
	tx.Put(Timers, timerKey(1, timerReview, numberKey(Never)), nil)
	tx.Put(Timers, timerKey(1, timerReviewWills, numberKey(Never)), nil)
	tx.Emit(TopicDue, nil, nil)
}

func (u *update) review(t state.TableID, kind byte, below []byte, fn func(timer []byte)) {
	if next := stored.ReviewTimers(u.tx, t, below, maxRows, fn); next != nil {
		u.setTimer(1, kind, next)
	}
}

// reviewWill makes a will wait no longer than its delay. It may be that of an earlier connection.
func (u *update) reviewWill(key []byte) {
	s := u.session(string(key[:len(key)-9]))
	number := numberIn(key[len(key)-8:])
	isLatest := s.Will == number
	s.Will = number
	will := s.will()
	s.scheduleWill(will, min(will.DueAt, u.now+uint64(will.Delay)*1000))
	if isLatest {
		s.save()
	}
}

// Remove is the payload of KindRemove.
type Remove struct {
	What     Removal
	ClientID string
	Name     string   // the filter or the topic
	Topics   []string // if Name is a filter of retained messages, those that it deletes
}

// Removal is what an operator removes.
type Removal uint8

// The removals.
const (
	RemoveConnection Removal = iota
	RemoveSession
	RemoveSubscription
	RemoveRetained
)

// Fields defines the stored encoding.
func (p *Remove) Fields(c *record.Codec) {
	record.Uint(c, &p.What)
	c.String(&p.ClientID)
	c.String(&p.Name)
	if c.Since(clusterversion.RetainedLimit, len(p.Topics) > 0) {
		record.List(c, &p.Topics, (*record.Codec).String)
	}
}

func applyRemove(tx *state.Tx, p Remove) ([]byte, error) {
	u := begin(tx, Limits{})
	note := state.Note{Kind: "mqtt_retained", Name: []byte(p.Name), Action: state.Deleted}
	switch {
	case p.What != RemoveRetained:
		var err error
		if note, err = u.session(p.ClientID).remove(&p); err != nil {
			return nil, err
		}
	case len(p.Topics) > MaxRemoved:
		return nil, errs.Invalid("topics", len(p.Topics), "fewer topics")
	case len(p.Topics) > 0:
		for _, topic := range p.Topics {
			u.deleteRetained(topic)
		}
		note.Detail = strconv.Itoa(len(p.Topics)) + " messages"
	case !u.deleteRetained(p.Name):
		return nil, errs.New(errs.NotFound, "topic: %q has no retained message", p.Name).With(errs.Detail{Field: "topic", Value: p.Name})
	}

	u.finish()
	tx.Note(note)
	return nil, nil
}

func (s *session) remove(p *Remove) (state.Note, error) {
	note := state.Note{Kind: "mqtt_session", Name: []byte(s.id), Action: state.Deleted}
	switch {
	case s.Backlog == 0 && (s.EndsAt == 0 || p.What != RemoveSession):
		return note, errs.New(errs.NotFound, "client_id: %q has no session", s.id).With(errs.Detail{Field: "client_id", Value: s.id})
	case p.What == RemoveConnection && !s.IsConnected():
		return note, errs.New(errs.FailedPrecond, "client_id: %q is not connected", s.id).With(errs.Detail{Field: "client_id", Value: s.id})
	case p.What == RemoveConnection:
		note.Action = "disconnect"
	case p.What == RemoveSubscription:
		if s.changeSubscription(s.backlog(s.Backlog), &Change{Filter: p.Name}, 0 /* position */) != Existed {
			return note, errs.New(errs.NotFound, "filter: %q has no subscription to %q", s.id, p.Name).With(errs.Detail{Field: "filter", Value: p.Name})
		}
		note.Action = "unsubscribe"
		note.Detail = p.Name
	}

	s.kick(true /* byOperator */)
	if p.What == RemoveSession {
		if s.Backlog != 0 {
			s.end()
		}
		s.setEnd(0)
		if s.totals.DroppedFrom == s.id { // that needs no more attention
			s.totals.DroppedAt = 0
		}
	}
	s.save()
	return note, nil
}
