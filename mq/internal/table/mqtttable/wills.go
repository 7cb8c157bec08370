package mqtttable

import (
	"encoding/binary"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// WillKey returns the key of a will. It starts with the client ID, so that a new connection finds the wills
// of the earlier ones.
func WillKey(clientID string, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append([]byte(clientID), 0), number)
}

// will returns nil if the session has no will, or it was published.
func (s *session) will() *Will {
	if s.Will == 0 {
		return nil
	}
	return stored.Intact(statetable.Get[Will](s.tx, Wills, WillKey(s.id, s.Will)))
}

func (s *session) scheduleWill(will *Will, at uint64) {
	key := WillKey(s.id, s.Will)
	s.tx.Delete(DueWills, append(numberKey(will.DueAt), key...))
	s.tx.Put(DueWills, append(numberKey(at), key...), nil)

	will.DueAt = at
	s.WillAt = at
	s.isDue = true
	s.tx.Put(Wills, key, record.Encode(will))
}

func (s *session) discardWill() {
	if s.Will != 0 {
		s.deleteWill(WillKey(s.id, s.Will))
	}
	s.Will = 0
	s.WillAt = 0
}

func (u *update) deleteWill(key []byte) {
	if will := stored.Intact(statetable.Get[Will](u.tx, Wills, key)); will != nil {
		u.tx.DeleteFound(Wills, key)
		u.tx.Delete(DueWills, append(numberKey(will.DueAt), key...))
		willIndex{u}.remove(key, will)
	}
}

// LastSeen says up to where a connection is known to have lasted. The log may learn of its end much later, when
// the device has long connected again under another client ID, and retained a newer status than its will.
type LastSeen struct {
	Position uint64 // the latest one that its node knew then
	ClosedAt uint64 // the time at which the node saw it close, or 0
	Heard    uint64 // the position at the client's last packet, or 0 if that is unknown
}

// Fields defines the stored encoding.
func (l *LastSeen) Fields(c *record.Codec) {
	c.Uint(&l.Position)
	c.Uint(&l.ClosedAt)
	c.Uint(&l.Heard)
}

// UsualLag is the time within which a healthy node learns of a command.
const UsualLag = 1000

// isBefore reports whether a message may have been retained after the connection was lost.
func (l *LastSeen) isBefore(m *RetainedMessage) bool {
	wasOnItsWay := m.Time <= l.ClosedAt && l.ClosedAt < m.Time+UsualLag
	return m.Position > l.Position && !wasOnItsWay
}

// The connections of a node that dies were last seen with its last batch, which a row of Meta records.

func signOfLifeKey(lease uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte("lease/"), lease)
}

func recordSignOfLife(u *update, lease uint64) {
	if lease == 0 || !u.tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return
	}
	if seen := (LastSeen{Position: u.totals.Number}); seen != *lastSignOfLife(u.tx, lease) {
		u.tx.Put(Meta, signOfLifeKey(lease), record.Encode(&seen))
	}
}

func lastSignOfLife(tx *state.Tx, lease uint64) *LastSeen {
	return new(stored.MustRead[LastSeen](tx, Meta, signOfLifeKey(lease)))
}

// positionOfLoss returns the Position for the will of a session that goes offline now.
func (s *session) positionOfLoss(will *Will, seen *LastSeen) uint64 {
	if !will.Retain || !s.tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return 0
	}

	index := willIndex{s.update}
	same, isIndexed := index.find(will)
	if !isIndexed || seen == nil {
		return s.totals.Number
	}

	next := index.successorOf(same)
	heard := max(seen.Heard, s.backlog(s.Backlog).Heard)
	switch latest := latestOn(s.tx, same.topic); {
	case latest.From == s.Backlog: // it is older than the will, however late the log has got it
	case seen.isBefore(&latest):
		return seen.Position
	case next.will > s.Will && next.position > heard:
		return heard
	}
	return s.totals.Number
}

// isWillOutdated reports whether a will would replace a newer retained message. Another will does not count as
// one, since devices that share a topic for their wills must all be heard.
func isWillOutdated(tx *state.Tx, key []byte, topic string) bool {
	if !tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return false
	}

	will := stored.MustRead[Will](tx, Wills, key)
	retained := latestOn(tx, topic)
	return will.isOlderThan(&retained)
}

// IsOutdated is isWillOutdated for a node. It ignores a damaged row, which the applier reports.
func (w *Will) IsOutdated(r state.Reader, topic string) bool {
	latest, isRetained, _ := statetable.Read[RetainedMessage](r, Retained, []byte(topic))
	if !isRetained {
		latest, _, _ = statetable.Read[RetainedMessage](r, Meta, tombstoneKey(topic))
	}
	return w.isOlderThan(&latest)
}

func (w *Will) isOlderThan(retained *RetainedMessage) bool {
	return w.Retain && retained.From != 0 && retained.Position > w.Position
}
