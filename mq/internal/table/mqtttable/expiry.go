package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// entryTimers removes the entries that expire while they wait, so that they count towards no limit. An open entry
// is left to its node, which alone knows whether it was sent [MQTT-3.3.2-5].
type entryTimers struct{ *update }

// expiryStep is the precision of the timers. The entries that expire within one step share a command.
const expiryStep = 100

// timeFor returns 0 for an entry that has no timer.
func (t entryTimers) timeFor(e *Entry) uint64 {
	if e.Expires == 0 || !t.tx.AtLeastVersion(clusterversion.MQTTExpiry) {
		return 0
	}
	return (e.Expires + expiryStep - 1) / expiryStep * expiryStep
}

func (t entryTimers) set(backlog, sequence uint64, e *Entry) {
	if at := t.timeFor(e); at != 0 {
		t.setTimer(at, timerEntry, pairKey(backlog, sequence))
	}
}

func (t entryTimers) cancel(backlog, sequence uint64, e *Entry) {
	if at := t.timeFor(e); at != 0 {
		t.cancelTimer(at, timerEntry, pairKey(backlog, sequence))
	}
}

func (t entryTimers) fire(key []byte) {
	b := t.backlog(numberIn(key))
	sequence := numberIn(key[8:])
	if b == nil || sequence < b.Opened {
		return
	}

	e := t.entry(b, sequence)
	if e != nil && !t.postpone(e.Since, e.Expires, timerEntry, key) {
		t.remove(b, sequence, e)
	}
}

func onExpiryTimers(tx *state.Tx) {
	if statetable.Any(tx, Entries, nil, nil) {
		tx.Put(Timers, timerKey(1, timerOldEntries, nil), nil)
	}
}

// setForOld gives timers to some of the entries from before the upgrade, and sets one for the rest.
func (t entryTimers) setForOld(from []byte) {
	end := t.rows + maxRows
	must(statetable.Scan(t.tx, Entries, from, nil, func(key []byte, e Entry) bool {
		if t.rows == end {
			t.setTimer(1, timerOldEntries, key)
			return false
		}
		t.set(numberIn(key), numberIn(key[8:]), &e)
		t.rows++
		return true
	}))
}

// Abandoned names sessions of MQTT 3.1.1 that have been offline for too long. Their lifetime is a setting, so they
// have no timer, and a change of it reaches those that are offline already.
type Abandoned struct {
	Lifetime  uint64 // milliseconds
	ClientIDs []string
}

// Fields defines the stored encoding.
func (a *Abandoned) Fields(c *record.Codec) {
	c.Uint(&a.Lifetime)
	record.List(c, &a.ClientIDs, (*record.Codec).String)
}

// protocol311 is the protocol level of MQTT 3.1.1.
const protocol311 = 4

// AbandonedAt returns when an offline session of MQTT 3.1.1 ends, or Never for any other session.
func (s *Session) AbandonedAt(r state.Reader, lifetime, now uint64) uint64 {
	if lifetime == 0 || s.Version != protocol311 || s.Backlog == 0 || s.IsConnected() {
		return Never
	}
	return stored.KeptUntil(r, s.Since, s.Since+lifetime, now)
}

// end ends those of the sessions that are still abandoned, as far as they fit into the command.
func (a *Abandoned) end(u *update) {
	for _, id := range a.ClientIDs {
		if s := u.session(id); s.AbandonedAt(u.tx, a.Lifetime, u.now) <= u.now {
			s.end()
			s.save()
		}
		if u.isSpent() {
			return
		}
	}
}
