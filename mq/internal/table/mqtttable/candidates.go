package mqtttable

import (
	"github.com/tidwall/btree"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/record"
)

// subscribers is the part of Filters that says whose session a backlog is. Reading that from the tables would take
// two rows for each partial subscription that matches a message.
type subscribers struct {
	byBacklog btree.Map[uint64, subscriber]
	backlogs  btree.Map[string, uint64] // by client ID, because a deleted row no longer names its backlog
}

type subscriber struct{ user, clientID string }

// change follows a row of Sessions. It leaves out the sessions that have ended, or have no user.
func (s *subscribers) change(clientID string, value []byte) {
	session, err := record.Decode[Session](value)
	isListed := err == nil && session.Backlog != 0 && session.Owner != ""
	now := subscriber{user: session.Owner, clientID: clientID}
	if before, _ := s.byBacklog.Get(session.Backlog); isListed && before == now {
		return // as after most connects and disconnects
	}

	if backlog, existed := s.backlogs.Delete(clientID); existed {
		s.byBacklog.Delete(backlog)
	}
	if isListed {
		s.backlogs.Set(clientID, session.Backlog)
		s.byBacklog.Set(session.Backlog, now)
	}
}

func (s *subscribers) copy() subscribers {
	return subscribers{byBacklog: *s.byBacklog.Copy(), backlogs: *s.backlogs.Copy()}
}

// candidates skips the sessions that certainly may not read one message, before they cost a row.
type candidates struct {
	update      *update
	topic       string
	subscribers *subscribers                // nil if no session is skipped
	users       *accesstable.MQTTCandidates // nil until it is needed, which it is not for most messages
}

func candidatesOf(u *update, filters *Filters, topic string) *candidates {
	// Skipping changes how much of a batch one command applies, on which all nodes must agree.
	if !u.tx.AtLeastVersion(clusterversion.MQTTCandidates) {
		return &candidates{}
	}
	return &candidates{update: u, topic: topic, subscribers: &filters.subscribers}
}

// include reports whether the session of a backlog needs the check of readers.go.
func (c *candidates) include(backlog uint64) bool {
	if c.subscribers == nil {
		return true
	}

	if c.users == nil {
		a := audienceOf(c.update, c.topic)
		if a.users == nil {
			c.subscribers = nil
			return true
		}
		c.users = a.users.CandidatesFor(a.topic, a.owner)
	}

	s, hasUser := c.subscribers.byBacklog.Get(backlog)
	return !hasUser || c.users.Include(s.user, s.clientID)
}
