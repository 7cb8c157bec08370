package mqtttable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Shares says who is still served at the limits of the whole cluster. An applier cannot afford to count what
// each user has, so the node that submits a command does. The zero value serves nobody beyond a limit.
type Shares struct {
	// RetainedBytes limits the size of all retained messages, or is 0 for no limit.
	RetainedBytes uint64
	// LargeBySessions are the users who have a large part of MaxSessions, and LargeByBacklog those who have
	// a large part of Limits.TotalBytes. All others are small, unless the list is empty.
	LargeBySessions, LargeByBacklog []string
}

// trailingFields defines the stored encoding, after the released fields of a payload.
func (s *Shares) trailingFields(c *record.Codec, isFollowed bool) {
	needsLists := len(s.LargeBySessions)+len(s.LargeByBacklog) > 0 || isFollowed
	if c.Since(clusterversion.RetainedLimit, s.RetainedBytes != 0 || needsLists) {
		c.Uint(&s.RetainedBytes)
	}
	if c.Since(clusterversion.LimitShares, needsLists) {
		record.List(c, &s.LargeBySessions, (*record.Codec).String)
		record.List(c, &s.LargeByBacklog, (*record.Codec).String)
	}
}

// hasRoomForSession reports whether a user may add a session to those of all users.
func (s *Shares) hasRoomForSession(user string, sessions uint64) bool {
	large := s.LargeBySessions
	if len(large) == 0 || slices.Contains(large, user) {
		return sessions < MaxSessions
	}
	return int64(sessions) < share.Ceiling(MaxSessions)
}

// hasSmallOwner reports whether a backlog is that of a session whose user has little of all backlogs.
func (s *Shares) hasSmallOwner(tx *state.Tx, b *backlog) bool {
	large := s.LargeByBacklog
	if len(large) == 0 {
		return false
	}

	session := stored.MustRead[Session](tx, Sessions, []byte(b.Name))
	return session.Backlog == b.number && !slices.Contains(large, session.Owner)
}
