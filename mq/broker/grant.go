package broker

import (
	"context"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// grant is what one client may do while authentication is on.
type grant struct {
	user               string
	publish, subscribe *server.SubjectPermission // nil allows every subject
	// wide allows subscriptions that start with a wildcard. They match inboxes. The server hides
	// replies from them, but not the messages that consumers deliver there: it checks those by the
	// subject under which they were stored. So the client must be allowed to read every queue.
	wide bool
}

// wideGroups starts the names of the queue groups into which the filter puts wide subscriptions. A
// deny rule can name a group, and so hide all inboxes from these while the client's own keep working.
const wideGroups = "$WIDE."

// permissions returns the part of g that the server enforces. MQTT clients have no inboxes and no filter.
func (g *grant) permissions(mqtt bool) *server.Permissions {
	if g == nil {
		return nil
	}

	var subscribe server.SubjectPermission
	if g.subscribe != nil {
		subscribe = *g.subscribe
	}
	group := " " + wideGroups + "*"
	if mqtt {
		group = ""
	}
	subscribe.Deny = slices.Concat(subscribe.Deny, []string{defaultInboxes + ">" + group, userInboxes + ">" + group})
	return &server.Permissions{Publish: g.publish, Subscribe: &subscribe}
}

// extends reports whether a client keeps all that it was allowed before, and so its subscriptions and pulls.
func (g *grant) extends(before *grant) bool {
	return g.canReplace(before) && len(lost(before.publish, g.publish))+len(lost(before.subscribe, g.subscribe)) == 0
}

// canReplace reports whether two grants differ in their allowed subjects alone. New permissions make the
// server stop applying deny rules to the wildcard subscriptions that exist.
func (g *grant) canReplace(before *grant) bool {
	deniesSame := func(before, now *server.SubjectPermission) bool {
		return before != nil && now != nil && slices.Equal(before.Deny, now.Deny)
	}
	return before != nil && g != nil && !before.wide && !g.wide && deniesSame(before.publish, g.publish) && deniesSame(before.subscribe, g.subscribe)
}

// lost returns the subjects that are no longer allowed.
func lost(before, now *server.SubjectPermission) []string {
	allowed := map[string]bool{}
	for _, subject := range now.Allow {
		allowed[subject] = true
	}
	return slices.DeleteFunc(slices.Clone(before.Allow), func(subject string) bool { return allowed[subject] })
}

// subscribesTo reports whether a client may have a subscription that overlaps one of the subjects.
func subscribesTo(srv *server.Server, id uint64, subjects []string) bool {
	if len(subjects) == 0 {
		return false
	}
	list, err := srv.Connz(&server.ConnzOptions{CID: id, Subscriptions: true})
	if err != nil || len(list.Conns) != 1 {
		return true
	}
	return slices.ContainsFunc(list.Conns[0].Subs, func(sub string) bool {
		return slices.ContainsFunc(subjects, func(subject string) bool { return server.SubjectsCollide(sub, subject) })
	})
}

// ownsPrefix reports whether a subject is below the inbox prefix that is reserved for the user.
func (g *grant) ownsPrefix(subject string) bool {
	return strings.HasPrefix(subject, userInboxes) && strings.HasPrefix(subject, inboxOf(g.user)+".")
}

// mayPublish reports whether the client may publish to every subject that a pattern matches.
func (g *grant) mayPublish(pattern string) bool { return covers(g.publish, pattern) }

// mayCapture reports whether a stream of the client may store every subject that a pattern matches.
func (g *grant) mayCapture(pattern string) bool {
	return !matchesInboxes(pattern) && covers(g.subscribe, pattern)
}

func covers(p *server.SubjectPermission, pattern string) bool {
	if p == nil {
		return true
	}

	root, _ := cutTopic(pattern)
	isNear := func(rule string) bool { // spares most comparisons
		return rule == ">" || root == ">" || root == "*" || strings.HasPrefix(rule, root)
	}
	allows := func(rule string) bool { return isNear(rule) && server.SubjectMatchesFilter(pattern, rule) }
	denies := func(rule string) bool { return isNear(rule) && server.SubjectsCollide(pattern, rule) }
	return slices.ContainsFunc(p.Allow, allows) && !slices.ContainsFunc(p.Deny, denies)
}

// CheckReplies rejects messages from other listeners whose reply subject the caller may not publish
// to: a subscriber would respond there with its own permissions.
func (d *Door) CheckReplies(ctx context.Context, messages []api.NewMessage) error {
	var g *grant
	for i := range messages {
		reply := messages[i].ReplyTo
		if reply == "" || isInbox(reply) || !d.access.isEnforced() {
			continue
		}

		if g == nil {
			g = d.access.computeGrant(ctx, auth.FromContext(ctx))
		}
		if !g.mayPublish(reply) {
			return errs.New(errs.Forbidden, "reply_to: %s may not publish to %q; use a subject under _INBOX, or a subject of a topic that you may write", g.user, reply).
				With(errs.Detail{Field: "reply_to", Value: reply})
		}
	}
	return nil
}
