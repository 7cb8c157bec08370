package policy

import (
	"fmt"
	"slices"
	"strings"
)

// fixedNames lists how the names of some kinds begin. A test compares it with all operations.
var fixedNames = map[string][]string{
	"management": strings.Fields("management monitoring policymaker administrator"),
	"auth":       strings.Fields("users/ groups/ roles/ tokens/ enabled signing_keys audit"),
	"system": strings.Fields(`attention backup changes clients cluster disk hashes history leader log member/ metrics migration node pprof search
		security services session settings tasks transactions uplink version hosts/ mq/ numgen/ scheduling/ warehouse/`),
}

// listenerKinds lists the kinds of the listeners that serve only some.
var listenerKinds = map[string]string{
	"dns": "service", "etcd": "key lease lock election auth system", "consul": "key lease lock election service area system",
	"nats": "topic queue reply mqtt system", "amqp": "topic queue reply vhost management system", "grpc": "topic queue reply vhost telemetry system",
}

// nameParts is the number of parts in the full names of a kind that begins with an area.
var nameParts = map[string]int{"config": 3, "secret": 3, "service": 2, "job": 2, "host": 2, "app": 2, "package": 2, "worker": 2}

const onlyExactName = "matches only this exact name, and nothing below it"

// Name returns the name or prefix that the rule covers, and how: "all", "name", "prefix", "range" or "filter".
func (r *Rule) Name() (name, match string) {
	if len(r.filter) > 0 {
		return r.Names.From, "filter"
	}

	switch r.Names {
	case Span{}:
		return "", "all"
	case NameSpan(r.Names.From):
		return r.Names.From, "name"
	case PrefixSpan(r.Names.From):
		return r.Names.From, "prefix"
	}
	return r.Names.From, "range"
}

// Words returns the rule's actions as keywords.
func (r *Rule) Words() (words []string) {
	covered := Actions(0)
	for _, a := range actionWords {
		if r.Actions&a.set == a.set && covered&a.set != a.set {
			words = append(words, a.word)
			covered |= a.set
		}
	}
	return words
}

// Warning says why a rule probably matches nothing, and what it may be meant to be. It is "" for a sound rule.
// areas are the sorted names of the existing areas.
func (r *Rule) Warning(areas []string) string {
	problem, corrected := r.findSlip(areas)
	switch {
	case problem == "":
		return ""
	case corrected == "":
		return fmt.Sprintf("the rule %q %s", r.Text, problem)
	}
	return fmt.Sprintf("the rule %q %s; did you mean %q?", r.Text, problem, corrected)
}

// DeniesNothing reports whether r is a deny rule that cannot protect what it was written for. Its Warning says why.
//
// A name that only looks like a pattern, as in topic/orders/#, is not judged, because in some protocol an object
// may have just that name.
func (r *Rule) DeniesNothing(areas []string) bool {
	if problem, _ := r.findSlip(areas); !r.Deny || problem == "" {
		return false
	}

	name, _ := r.Name()
	mayBeLiteral := r.Kind == MQTT || r.Kind == "topic" || r.Kind == "queue"
	return !mayBeLiteral || r.endsInSlash() || !r.isServed() || isHosted(r.Kind, name)
}

// endsInSlash reports whether the rule covers a single name that ends in /, where its author meant all below it.
func (r *Rule) endsInSlash() bool {
	name, match := r.Name()
	isSingleName := match == "name" || match == "filter"
	return isSingleName && strings.HasSuffix(name, "/")
}

// isServed reports whether one of the rule's listeners serves its kind.
func (r *Rule) isServed() bool {
	servesKind := func(listener string) bool {
		return listenerKinds[listener] == "" || r.Kind == "*" || slices.Contains(strings.Fields(listenerKinds[listener]), r.Kind)
	}
	return len(r.Doors) == 0 || slices.ContainsFunc(r.Doors, servesKind)
}

// QueueWarning says that some rules deny reading an MQTT filter, but allow a queue that may have its messages.
// It is "" if they do not.
func QueueWarning(rules []Rule) string {
	denying := slices.IndexFunc(rules, func(r Rule) bool { return r.deniesFilter() && r.Actions&canRead != 0 })
	allowing := slices.IndexFunc(rules, func(r Rule) bool { return !r.Deny && r.coversKind("queue") && r.Actions&canRead != 0 })
	if denying < 0 || allowing < 0 {
		return ""
	}
	return fmt.Sprintf("the rule %q does not apply to messages in the queues that %q allows; check their bindings", rules[denying].Text, rules[allowing].Text)
}

// findSlip returns the problem of a rule and, if there is a likely one, the resource that was meant.
func (r *Rule) findSlip(areas []string) (problem, corrected string) {
	name, match := r.Name()
	resource := r.Kind + "/" + r.Names.String()
	isName := match == "name"
	known, hasFixedNames := fixedNames[r.Kind]

	switch {
	case !r.isServed():
		return "matches nothing, because no " + r.Kind + " is served via " + strings.Join(r.Doors, ","), ""
	case r.Kind == "secret" && r.Actions&(canRead|canAdmin) == 0:
		return "matches nothing, because the rules on config decide who may change a secret", "config/" + r.Names.String()
	case match == "all":
	case r.Kind == MQTT:
		return findFilterSlip(name)
	case r.Kind == "vhost":
		return r.findHostSlip()
	case isHosted(r.Kind, name):
		return "matches nothing, because the kind " + r.Kind + " covers only the virtual host /", "vhost/" + hostedNames(r.Kind, r.Names).String()
	case r.Kind == "lease":
		return "cannot select leases, which have no names", "lease"
	case HasAreas(r.Kind) && !r.isInAny(areas):
		return r.findAreaSlip(name, areas)
	case r.Kind == "topic" && (strings.Contains(name, "/") || strings.HasSuffix(name, ".>")):
		return findTopicSlip(name)
	case match != "range" && nameParts[r.Kind] > 0 && strings.Count(name, "/") >= nameParts[r.Kind]:
		parts := strings.Split(name, "/")[:nameParts[r.Kind]]
		return "matches nothing, because the name has too many parts", r.Kind + "/" + strings.Join(parts, "/")
	case r.endsInSlash():
		return onlyExactName, resource + "*"
	case isName && (strings.Count(name, "/")+1 < nameParts[r.Kind] || slices.Contains(known, name+"/")):
		return "matches nothing, because the name is incomplete", resource + "/*"
	case isName && r.Kind == "queue" && strings.HasSuffix(name, ".>"), isName && strings.HasSuffix(name, ".#"):
		return "matches only this exact name, because * is the only wildcard", resource[:len(resource)-1] + "*"
	case hasFixedNames && !slices.ContainsFunc(known, r.coversFixed):
		return "matches nothing; the names of this kind are " + strings.ReplaceAll(strings.Join(known, ", "), "/", "/…"), ""
	}
	return "", ""
}

// findTopicSlip explains a name that looks like an MQTT topic or a NATS subject.
func findTopicSlip(name string) (problem, corrected string) {
	problem = "matches nothing in MQTT or NATS, where the first level alone names the topic"
	if at := strings.IndexAny(name, "/."); at > 0 && strings.Trim(name[at+1:], "#>") == "" {
		return problem, "topic/" + name[:at]
	}
	return problem + "; give this part a topic of its own, or use mqtt/FILTER for MQTT clients", ""
}

func (r *Rule) coversFixed(name string) bool {
	return r.Names.overlaps(NameSpan(name)) || (strings.HasSuffix(name, "/") && r.Names.overlaps(PrefixSpan(name))) || r.Names == NameSpan(strings.TrimSuffix(name, "/"))
}

// isInAny reports whether the rule covers one of the areas, or a name in one.
func (r *Rule) isInAny(areas []string) bool {
	area, _, _ := strings.Cut(r.Names.From, "/")
	at, exists := slices.BinarySearch(areas, area)
	if exists {
		return areaSeparators[r.Kind] != "" || area == r.Names.From
	}
	return at < len(areas) && r.Names.overlaps(NameSpan(areas[at]+areaSeparators[r.Kind]))
}

func (r *Rule) findAreaSlip(name string, areas []string) (problem, corrected string) {
	area, _, _ := strings.Cut(name, "/")
	problem = fmt.Sprintf("matches nothing, because %q is no known area", area)
	names := r.Names.String()
	similar := slices.IndexFunc(areas, func(a string) bool { return strings.EqualFold(a, area) })
	parts := strings.Count(name, "/") + 1

	switch isWhole := areaSeparators[r.Kind] == ""; {
	case isWhole && similar >= 0:
		return "matches nothing, because it must name an area exactly, which includes its descendants", r.Kind + "/" + areas[similar]
	case similar >= 0:
		return problem, r.Kind + "/" + areas[similar] + names[len(area):]
	case r.Kind == "worker" && names == area+"/*":
		names = area
	case isWhole || parts >= nameParts[r.Kind]:
		return problem, ""
	case parts+1 < nameParts[r.Kind] && !strings.HasSuffix(names, "*"):
		names += "/*"
	}
	return problem + ", and a name of this kind begins with one", r.Kind + "/default/" + names
}
