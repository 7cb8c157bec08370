package policy

import (
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/services/auth"
)

// The names of the kind vhost are HOST, HOST/open, HOST/reply, HOST/queue/NAME and HOST/topic/NAME, where
// HOST is escaped as in stored names. The objects of the default host keep the kinds queue, topic and reply.

// OpenSpan returns the name on which a client needs read to open a virtual host.
func OpenSpan(host string) Span { return NameSpan(vhost.Escape(host) + "/open") }

func replySpan(host string) Span  { return NameSpan(vhost.Escape(host) + "/reply") }
func queuesSpan(host string) Span { return PrefixSpan(vhost.Escape(host) + "/queue/") }
func topicsSpan(host string) Span { return PrefixSpan(vhost.Escape(host) + "/topic/") }

// InHost returns the kind and the prefix by which rules name a virtual host's objects of a kind.
func InHost(host, objectKind string) (kind, prefix string) {
	if host == vhost.Default {
		return objectKind, ""
	}
	return "vhost", vhost.Escape(host) + "/" + objectKind + "/"
}

// HostOf is the inverse of InHost, for the first of the names. objectKind is "" for a host itself.
func HostOf(kind string, names Span) (host, objectKind string) {
	if kind != "vhost" {
		return vhost.Default, kind
	}
	host, rest, _ := strings.Cut(names.From, "/")
	objectKind, _, _ = strings.Cut(rest, "/")
	return vhost.Unescape(host), objectKind
}

// OnlyHostOf returns the virtual host of some names of the kind vhost. isOne is false if they reach beyond it.
func OnlyHostOf(names Span) (host string, isOne bool) {
	escaped, _, _ := strings.Cut(names.From, "/")
	isOne = names == NameSpan(escaped) || PrefixSpan(escaped+"/").contains(names)
	return vhost.Unescape(escaped), isOne
}

// StaysInside reports whether a rule names only what lies in a virtual host, and so decides nothing about others.
func (r *Rule) StaysInside(host string) bool {
	return r.Kind == "vhost" && PrefixSpan(vhost.Escape(host)+"/").contains(r.Names)
}

// OfDemand is like Of, but tells opening a virtual host from administering it.
func OfDemand(d auth.Demand) (kind string, names Span) {
	r := d.Resource
	opensHost := r.Service == "mq" && r.Kind == "vhost" && d.Action == auth.Read
	if opensHost {
		return "vhost", OpenSpan(r.Name)
	}
	return Of(r)
}

// isHostedKind reports whether the objects of a kind belong to a virtual host.
func isHostedKind(kind string) bool { return kind == "queue" || kind == "topic" || kind == "reply" }

// isHosted reports whether a stored name is in a virtual host other than the default one.
func isHosted(kind, name string) bool { return isHostedKind(kind) && vhost.Of(name) != vhost.Default }

// hostedNames converts stored names to those of the kind vhost. A range ends with the host in which it starts.
func hostedNames(objectKind string, stored Span) Span {
	storedPrefix, _ := vhost.Cut(stored.From)
	_, prefix := InHost(vhost.Of(stored.From), objectKind)
	switch {
	case objectKind == "reply":
		return NameSpan(strings.TrimSuffix(prefix, "/"))
	case stored == NameSpan(storedPrefix): // no name stands for all, as in the default host
		return PrefixSpan(prefix)
	}
	return stored.replacePrefix(storedPrefix, prefix)
}

// replacePrefix moves a span that starts below one prefix to another, and cuts off what lies beyond.
func (s Span) replacePrefix(old, prefix string) Span {
	out := Span{
		From: prefix + s.From[len(old):],
		To:   PrefixSpan(prefix).To,
	}
	if end, ok := strings.CutPrefix(s.To, old); ok && s.To != "" {
		out.To = prefix + end
	}
	return out
}

// deniesEverywhere reports whether r is a deny rule that reaches beyond its names.
func (r *Rule) deniesEverywhere() bool {
	if !r.Deny {
		return false
	}

	// A rule on all queues, topics or replies holds in every host.
	if isHostedKind(r.Kind) {
		return r.Names == Span{}
	}

	// A rule on the objects of a host also keeps that host from being deleted.
	return r.Kind == "vhost" && r.coversDeletion()
}

// coversDeletion reports whether the rule names an action that deletes objects.
func (r *Rule) coversDeletion() bool { return r.Actions&(canAdmin|canDelete) != 0 }

// coversObjectsOf reports whether a rule that deniesEverywhere is about all queues or all topics of a host.
func (r *Rule) coversObjectsOf(host string) bool {
	if r.Kind == "reply" {
		return false
	}
	return r.Names.contains(queuesSpan(host)) || r.Names.contains(topicsSpan(host))
}

// deniedEverywhere returns the first rule that deniesEverywhere and forbids an action on names of the kind
// vhost, or nil.
func (s *spanTable) deniedEverywhere(a auth.Action, kind string, names Span) *Rule {
	if kind != "vhost" {
		return nil
	}

	host, objectKind := HostOf(kind, names)
	mayDeleteHost := objectKind == "" && a == auth.Admin
	for _, r := range s.everywhere {
		deniesAction := r.Kind == objectKind && r.Actions&actionBit(a) != 0
		protectsObjects := mayDeleteHost && r.coversObjectsOf(host) && r.coversDeletion()
		if deniesAction || protectsObjects {
			return r
		}
	}
	return nil
}

// hostEscapes converts a host from its spelling in a rule to that in stored names.
var hostEscapes = strings.NewReplacer(
	"%2A", "*",
	"%2a", "*",
	"%2E", ".",
	"%2e", ".",
	"%2f", "%2F",
)

// unescapeHosted decodes a name of the kind vhost. Its host keeps %25 and %2F.
func unescapeHosted(name string) string {
	host, _, _ := strings.Cut(name, "/")
	return hostEscapes.Replace(host) + nameEscapes.Replace(name[len(host):])
}

// findHostSlip is findSlip for the kind vhost.
func (r *Rule) findHostSlip() (problem, corrected string) {
	host, objectKind := HostOf(r.Kind, r.Names)
	if host == vhost.Default && isHostedKind(objectKind) {
		corrected = strings.TrimPrefix(r.Names.String(), vhost.Escape(host)+"/")
		return "matches nothing, because the objects of the virtual host / have kinds of their own", corrected
	}

	if r.endsInSlash() {
		return onlyExactName, r.Kind + "/" + r.Names.String() + "*"
	}

	administersHost := r.Names == NameSpan(vhost.Escape(host)) && r.Actions&canAdmin != 0
	parts := []Span{OpenSpan(host), replySpan(host), queuesSpan(host), topicsSpan(host)}
	if administersHost || slices.ContainsFunc(parts, r.Names.overlaps) {
		return "", ""
	}
	return "matches nothing in a virtual host, whose names are HOST/open, HOST/reply, HOST/queue/… and HOST/topic/…", ""
}
