// Package grant translates a principal's permissions on topics and queues into NATS subjects. A Grant does
// not change once it is issued, so goroutines may share it.
package grant

import (
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/protocol"
)

// Grant holds the subject permissions of one client while authentication is on.
type Grant struct {
	User               string
	Publish, Subscribe *server.SubjectPermission // nil allows every subject
	// Unreadable are the stored subjects that no consumer may deliver to the client's inboxes. The server
	// keeps push consumers and waiting pulls, so a client could reconnect and go on receiving.
	Unreadable []string
	OnlyTopics bool // the client may use no stream outside topics
	// Wide allows subscriptions that start with a wildcard and therefore match inboxes. The server hides
	// replies from such subscriptions, but not the messages that consumers deliver to inboxes, which it
	// checks by their stored subject. So wide requires permission to read every queue.
	Wide bool
}

// Permissions returns the part of g that the server enforces.
func (g *Grant) Permissions() *server.Permissions {
	if g == nil {
		return nil
	}

	var subscribe server.SubjectPermission
	if g.Subscribe != nil {
		subscribe = *g.Subscribe
	}
	group := " " + protocol.WideGroups + "*"
	subscribe.Deny = slices.Concat(subscribe.Deny, g.Unreadable, []string{protocol.DefaultInboxes + ">" + group, protocol.UserInboxes + ">" + group})
	return &server.Permissions{Publish: g.Publish, Subscribe: &subscribe}
}

// Extends reports whether g can replace prev and allows every operation that prev allowed, so that the
// client can keep its subscriptions and pulls.
func (g *Grant) Extends(prev *Grant) bool {
	return g.CanReplace(prev) && len(LostSubjects(prev.Publish, g.Publish))+len(LostSubjects(prev.Subscribe, g.Subscribe)) == 0
}

// CanReplace reports whether g can replace prev on an open connection: neither is wide, and they differ
// only in their allow lists. New permissions make the server stop applying deny rules to existing
// wildcard subscriptions.
func (g *Grant) CanReplace(prev *Grant) bool {
	deniesSame := func(prev, next *server.SubjectPermission) bool {
		return prev != nil && next != nil && slices.Equal(prev.Deny, next.Deny)
	}
	return prev != nil && g != nil && !prev.Wide && !g.Wide && deniesSame(prev.Publish, g.Publish) && deniesSame(prev.Subscribe, g.Subscribe)
}

// LostSubjects returns the subjects that prev allows and next does not.
func LostSubjects(prev, next *server.SubjectPermission) []string {
	allowed := map[string]bool{}
	for _, subject := range next.Allow {
		allowed[subject] = true
	}
	return slices.DeleteFunc(slices.Clone(prev.Allow), func(subject string) bool { return allowed[subject] })
}

// OwnsPrefix reports whether a subject is below the inbox prefix that is reserved for the user.
func (g *Grant) OwnsPrefix(subject string) bool {
	return strings.HasPrefix(subject, protocol.UserInboxes) && strings.HasPrefix(subject, protocol.InboxOf(g.User)+".")
}

// MayPublish reports whether the client may publish to every subject that a pattern matches.
func (g *Grant) MayPublish(pattern string) bool { return covers(g.Publish, pattern) }

// MayCapture reports whether a stream of the client may store every subject that a pattern matches.
func (g *Grant) MayCapture(pattern string) bool {
	return !protocol.MatchesInboxes(pattern) && covers(g.Subscribe, pattern)
}

// covers reports whether p allows every subject that pattern matches.
func covers(p *server.SubjectPermission, pattern string) bool {
	if p == nil {
		return true
	}

	root, _ := protocol.CutTopic(pattern)
	mayOverlap := func(rule string) bool { // a cheap test that avoids most comparisons
		return rule == ">" || root == ">" || root == "*" || strings.HasPrefix(rule, root)
	}
	allows := func(rule string) bool { return mayOverlap(rule) && server.SubjectMatchesFilter(pattern, rule) }
	denies := func(rule string) bool { return mayOverlap(rule) && server.SubjectsCollide(pattern, rule) }
	return slices.ContainsFunc(p.Allow, allows) && !slices.ContainsFunc(p.Deny, denies)
}

// AllowsByDefault reports whether g allows all subjects but those that it lists.
func (g *Grant) AllowsByDefault() bool { return len(g.Publish.Allow) > 0 && g.Publish.Allow[0] == ">" }
