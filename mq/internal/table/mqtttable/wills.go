package mqtttable

import (
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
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
	}
}
