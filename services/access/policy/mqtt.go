package policy

import (
	"net/netip"
	"slices"
	"strings"

	"nekoq/services/auth"
)

// MQTT is the kind of the rules whose name is an MQTT topic filter.
const MQTT = "mqtt"

// MQTTListener is the listener that rules count MQTT as.
const MQTTListener = "nats"

// otherSubjects are the names of the kind system on which admin allows all subjects outside topics.
var otherSubjects = PrefixSpan("mq/nats/")

// parseMQTT is parseResource for the kind mqtt.
func (r *Rule) parseMQTT(text string, hasFilter bool) (expected string) {
	const read, write = canRead | canWatch, writeActions
	if !slices.Contains([]Actions{read, write, read | write, allActions}, r.Actions) {
		return "another kind, because the actions of mqtt are only read and write"
	}
	r.Actions &^= canAdmin

	if hasFilter {
		r.Names = NameSpan(text)
		r.filter, expected = parseFilter(text)
	}
	return expected
}

// findFilterSlip is findSlip for the kind mqtt.
func findFilterSlip(text string) (problem, corrected string) {
	const literal = " literally, because the wildcards of MQTT are + and #"
	parent := text[:strings.LastIndexByte(text, '/')+1]

	switch last := text[len(parent):]; {
	case last == "*" || last == ">":
		return "takes " + last + literal, MQTT + "/" + parent + "#"
	case strings.HasSuffix(last, "*") || slices.Contains(strings.Split(text, "/"), "*"):
		return "takes *" + literal, ""
	case last == "":
		return "matches only this exact topic, and nothing below it", MQTT + "/" + text + "#"
	case strings.Contains(text, "${"):
		return "takes ${…} literally, because the placeholders are %u for the user and %c for the client ID", ""
	}
	return "", ""
}

// MQTTQuestion asks for an action on the messages that match an MQTT topic or filter.
type MQTTQuestion struct {
	Action auth.Action
	Filter string
	Topic  string // NekoQ's topic that owns the messages, or ""
	// Partly makes some of the messages suffice. With AnyTopic, those can also be in any topic.
	Partly, AnyTopic bool

	User, ClientID string
	Door           string
	From           netip.Addr
}

// allowsBroadly reports whether q has the broad permission, which needs no rule on a filter.
func (s *spanTable) allowsBroadly(q *MQTTQuestion) bool {
	if q.Topic == auth.EveryTopic {
		return s.allow(q.Action, "topic", Span{})
	}
	if q.Topic != "" {
		return s.allowsName(q.Action, "topic", q.Topic)
	}
	allowsSomeTopic := q.AnyTopic && len(s.lookup(q.Action, "topic")) > 0
	return allowsSomeTopic || s.allow(auth.Admin, "system", otherSubjects)
}

// filterTable holds the rules that decide about MQTT's messages beside the broad permission.
type filterTable struct {
	allowing, denying []*Rule // of the kind mqtt
	overriding        []*Rule // deny rules on topics or on everything, which win over allowing
}

func (t *filterTable) add(r *Rule) {
	switch {
	case r.Kind == MQTT && r.Deny:
		t.denying = append(t.denying, r)
	case r.Kind == MQTT:
		t.allowing = append(t.allowing, r)
	case r.Deny && (r.Kind == "topic" || r.Kind == "*"):
		t.overriding = append(t.overriding, r)
	}
}

// find returns the rule of the kind mqtt that decides q, or nil.
func (t *filterTable) find(q *MQTTQuestion) *Rule {
	if len(t.allowing)+len(t.denying) == 0 {
		return nil
	}

	toDeny := someTopics
	toAllow := allTopics
	if q.Partly {
		toDeny, toAllow = toAllow, toDeny
	}

	action := actionBit(q.Action)
	v := valuesOf(q.User, q.ClientID)
	for _, r := range t.denying {
		if r.Actions&action != 0 && r.match(q.Filter, v) >= toDeny {
			return r
		}
	}
	for _, r := range t.allowing {
		if r.Actions&action != 0 && r.match(q.Filter, v) >= toAllow {
			return r
		}
	}
	return nil
}

// findOverriding returns a rule that denies q although a rule on a filter allows it, or nil.
func (t *filterTable) findOverriding(q *MQTTQuestion) *Rule {
	for _, r := range t.overriding {
		coversTopic := q.Topic == auth.EveryTopic || (q.Topic != "" && r.Names.overlaps(NameSpan(q.Topic)))
		if r.Actions&actionBit(q.Action) != 0 && (r.Kind == "*" || coversTopic) {
			return r
		}
	}
	return nil
}

// AllowsMQTT reports whether q is allowed. The rule is nil if the broad permission has decided that.
func (s *Set) AllowsMQTT(q *MQTTQuestion) (bool, *Rule) {
	table := s.tableFor(q.Door, q.From)

	var overriding *Rule
	if r := table.filters.find(q); r != nil {
		if r.Deny {
			return false, r
		}
		if overriding = table.filters.findOverriding(q); overriding == nil {
			return true, r
		}
	}

	if table.allowsBroadly(q) {
		return true, nil
	}
	return false, overriding
}

// DecidingMQTT is like Deciding.
func (s *Set) DecidingMQTT(q *MQTTQuestion) *Rule {
	allowed, r := s.AllowsMQTT(q)
	topics := s.Within(q.Action, "topic", Span{}, q.Door, q.From)
	switch {
	case r != nil:
		return r
	case q.Topic != "":
		return s.Deciding(q.Action, "topic", NameSpan(q.Topic), q.Door, q.From)
	case !allowed: // a deny rule on system would not keep a rule on a filter from allowing it
		return nil
	case q.AnyTopic && len(topics) > 0:
		return s.Deciding(q.Action, "topic", topics[0], q.Door, q.From)
	}
	return s.Deciding(auth.Admin, "system", otherSubjects, q.Door, q.From)
}

// UsesClientID reports whether a rule on an action has the placeholder %c.
func (s *Set) UsesClientID(a auth.Action) bool {
	return slices.ContainsFunc(s.rules, func(r Rule) bool {
		return r.Actions&actionBit(a) != 0 && slices.ContainsFunc(r.filter, level.hasClientID)
	})
}

// DeniesFilters reports whether the set has a deny rule of the kind mqtt.
func (s *Set) DeniesFilters() bool { return s.deniesFilters }

func (r *Rule) deniesFilter() bool { return r.Deny && r.Kind == MQTT }

// BeyondMQTT returns the rules for other protocols, which can allow a topic only as a whole. Each deny rule on
// a filter gets copies that close what has messages of that filter. Copies keep the text of the original.
func BeyondMQTT(rules []Rule, topics auth.TopicMap) []Rule {
	out := slices.Clone(rules)
	for i := range rules {
		if rules[i].deniesFilter() {
			out = append(out, rules[i].copiesBeyondMQTT(topics)...)
		}
	}
	return out
}

func (r *Rule) copiesBeyondMQTT(topics auth.TopicMap) (copies []Rule) {
	widest := r.filter.widest()
	reach := topics.Reach(widest)
	if reach.OnlyMQTT {
		return nil
	}

	// The first level is closed even before it names a topic, which the user may be about to create.
	first, _, _ := strings.Cut(widest, "/")
	onTopic := *r
	onTopic.Kind = "topic"
	for _, name := range append(reach.Topics, first) {
		onTopic.Names = NameSpan(name)
		if reach.AnyTopic {
			onTopic.Names = Span{From: "\x00"} // the zero Span would reach other virtual hosts too
		}
		copies = append(copies, onTopic)
	}

	appliesToNATS := len(r.Doors) == 0 || slices.Contains(r.Doors, MQTTListener)
	if reach.Outside && appliesToNATS {
		onSubjects := *r
		onSubjects.Actions = canAdmin
		onSubjects.Kind = "system"
		onSubjects.Names = otherSubjects
		onSubjects.Doors = []string{MQTTListener}
		copies = append(copies, onSubjects)
	}
	return copies
}
