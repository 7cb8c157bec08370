package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// A filter can match far more than its user may read. Those messages get no entry, since they would push the
// readable ones out of a full backlog. This grants nothing: the node checks each entry again when it sends it.

// reader has the permissions of the latest connection of a session. Without rights, it gets every message.
type reader struct {
	rights   *accesstable.ApplierRights
	question policy.MQTTQuestion
}

// loadReader returns the zero reader for a session without a user, since it is open who will resume that.
func loadReader(r state.Reader, users *accesstable.Directory, clientID string) (*reader, error) {
	session, _, err := statetable.Read[Session](r, Sessions, []byte(clientID))

	rights, exists := users.ByToken(session.Owner, session.Token)
	if !exists { // the client may come back with a new token
		rights, exists = users.User(session.Owner)
	}
	if !exists || rights.Root {
		return &reader{}, err
	}

	question := policy.MQTTQuestion{
		Action: auth.Read, User: session.Owner, ClientID: clientID, Door: policy.MQTTListener, From: policy.AddressOf(session.Address),
	}
	return &reader{users.ForApplier(rights), question}, err
}

// ruleBytesPerRow is the size of the rules whose check takes as long as a row.
const ruleBytesPerRow = 256

// cost returns the work of a check, in rows. The reader may be nil.
func (r *reader) cost() int {
	if r == nil || r.rights == nil {
		return 0
	}
	return r.rights.Bytes / ruleBytesPerRow
}

// mayRead checks the messages of an MQTT topic. owner is NekoQ's topic that has them, or "".
func (r *reader) mayRead(topic, owner string) bool {
	if r.rights == nil {
		return true
	}

	question := r.question
	question.Filter = topic
	question.Topic = owner
	return r.rights.AllowsMQTT(&question)
}

// enforcedUsers returns nil if backlogs take messages regardless of permissions.
func enforcedUsers(r state.IndexReader, version uint32) *accesstable.Directory {
	if version < clusterversion.MQTTRules {
		return nil
	}
	if users := accesstable.DirectoryOf(r); users != nil && users.Enabled {
		return users
	}
	return nil
}

// audience decides which backlogs take one message.
type audience struct {
	*update
	users        *accesstable.Directory // nil if all do
	topic, owner string
}

// audienceOf returns the audience of a topic. That of "" includes all backlogs.
func audienceOf(u *update, topic string) audience {
	users := enforcedUsers(u.tx, u.tx.ClusterVersion())
	if users == nil || topic == "" {
		return audience{}
	}
	return audience{update: u, users: users, topic: topic, owner: u.topicOf(topic)}
}

func (a *audience) includesSession(b *backlog) bool {
	if a.users == nil {
		return true
	}

	if b.reader == nil {
		b.reader = stored.Intact(loadReader(a.tx, a.users, b.Name))
	}
	a.rows += b.reader.cost()
	return b.reader.mayRead(a.topic, a.owner)
}

// includesGroup reports whether a member may read the message. The groups of a message have equal parts of maxRows
// checks. One with more members takes it, and they decline it.
func (a *audience) includesGroup(g *backlog, groups int) bool {
	if a.users == nil || g.Subscriptions > uint64(maxRows/groups) {
		return true
	}

	filters := a.tx.Index(IndexFilters).(*Filters)
	for member := range filters.members.Subscribers(g.Name) {
		if a.includesSession(a.backlog(member)) {
			return true
		}
		a.rows++
	}
	return false
}
