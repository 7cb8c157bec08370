package mqtttable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/state"
)

// A partial subscription can match far more than its user may read. Those messages get no entry, since they would
// push the readable ones out of a full backlog. This grants nothing: the node checks each entry again when it sends it.

// admission is the result of that check. A recipient takes the message unless it is excluded. Fanouts stores the numbers.
type admission uint8

const (
	admitted admission = iota
	unchecked
	excluded
)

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

// mayRead checks the messages of an MQTT topic. owner is NekoQ's topic that has them, or "". It also returns
// the work, in rows.
func (r *reader) mayRead(topic, owner string) (allowed bool, work int) {
	if r.rights == nil {
		return true, 0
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

func audienceOf(u *update, topic string) audience {
	users := enforcedUsers(u.tx, u.tx.ClusterVersion())
	if users == nil {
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
	allowed, work := b.reader.mayRead(a.topic, a.owner)
	a.rows += 1 + work
	return allowed
}

// maxCheckRows limits the work of one command on the permissions for one message.
const maxCheckRows = 2 * maxRows

// checkRecipients admits or excludes the unchecked recipients. If it returns false, a later command must continue.
func (f *fanout) checkRecipients(u *update) (done bool) {
	if !slices.ContainsFunc(f.recipients, func(r recipient) bool { return r.admission == unchecked }) {
		return true
	}

	a := audienceOf(u, f.topic)
	if a.users == nil { // even loading a backlog would change the order in which older releases serve the groups
		return true
	}

	end := u.rows + maxCheckRows
	for i := range f.recipients {
		r := &f.recipients[i]
		if r.admission == unchecked {
			r.admission = a.check(r, end)
		}
		if r.admission == unchecked {
			return false
		}
	}
	return true
}

// check returns unchecked if the command's rows reach end first.
func (a *audience) check(r *recipient, end int) admission {
	switch b := a.backlog(r.backlog); {
	case b == nil:
		return excluded
	case r.isGroup:
		return a.checkMembers(b, r, end)
	case a.rows >= end:
		return unchecked
	case a.includesSession(b):
		return admitted
	}
	return excluded
}

// checkMembers admits a group if one of its members may read the message.
func (a *audience) checkMembers(g *backlog, r *recipient, end int) admission {
	if g.PartialMembers < g.Subscriptions {
		return admitted
	}

	filters := a.tx.Index(IndexFilters).(*Filters)
	readers := candidatesOf(a.update, filters, a.topic)
	for member := range filters.members.Subscribers(g.Name) { // in ascending order
		switch {
		case member <= r.checkedMember, !readers.include(member):
			continue
		case a.rows >= end:
			return unchecked
		case a.includesSession(a.backlog(member)):
			return admitted
		}
		r.checkedMember = member
	}
	return excluded
}
