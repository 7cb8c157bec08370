package policy

import (
	"math/bits"
	"net/netip"
	"slices"
	"sort"
	"sync"

	"nekoq/internal/syncmap"
	"nekoq/internal/vhost"
	"nekoq/services/auth"
)

// kinds maps each resource keyword of rules to the Service and Kind of an auth.Resource.
var kinds = []struct{ word, service, kind string }{
	{"key", "warehouse", "kv"},
	{"lock", "warehouse", "lock"},
	{"election", "warehouse", "election"},
	{"lease", "warehouse", "lease"},
	{"area", "warehouse", "area"},
	{"config", "warehouse", "config"},
	{"secret", "warehouse", "secret"},
	{"service", "naming", "service"},
	{"topic", "mq", "topic"},
	{"queue", "mq", "queue"},
	{"reply", "mq", "reply"},
	{MQTT, "mq", auth.MQTTMessages},
	{"vhost", "mq", "vhost"},
	{"management", "mq", "management"},
	{"job", "scheduling", "job"},
	{"worker", "scheduling", "worker"},
	{"host", "hosts", "host"},
	{"command", "hosts", "command"},
	{"app", "hosts", "app"},
	{"package", "hosts", "package"},
	{"pipeline", "pipelines", "pipeline"},
	{"runtime", "pipelines", "runtime"},
	{"telemetry", "traces", "telemetry"},
	{"alert", "alerts", "alert"},
	{"id", "numgen", "generator"},
	{"auth", "auth", ""},
	{"system", "system", ""},
}

// Kinds returns the resource keywords that rules can use.
func Kinds() []string {
	out := make([]string, len(kinds))
	for i, k := range kinds {
		out[i] = k.word
	}
	return out
}

// Of converts a resource to the kind and names by which rules refer to it. A kind without its own keyword
// falls under system, with the name SERVICE/KIND/NAME.
func Of(r auth.Resource) (kind string, names Span) {
	names = Span{r.Name, r.End}
	switch {
	case r.End == "\xff":
		names.To = ""
	case r.End == "" && r.Name != "", r.End != "" && r.End <= r.Name: // an empty range is checked as its start name
		names = NameSpan(r.Name)
	}

	kind, prefix := kindAndPrefix(r)
	switch {
	case kind == "vhost" && r.Name != "":
		return kind, NameSpan(vhost.Escape(r.Name))
	case isHosted(kind, r.Name):
		return "vhost", hostedNames(kind, names)
	case prefix == "":
		return kind, names
	}
	if r.Name == "" && r.End == "" {
		if isSingle(r) {
			return kind, NameSpan(r.Kind)
		}
		return kind, PrefixSpan(prefix)
	}
	if names.To == "" {
		return kind, Span{prefix + names.From, PrefixSpan(prefix).To}
	}
	return kind, Span{prefix + names.From, prefix + names.To}
}

// isSingle reports whether a resource without a name is one thing, such as system/transactions.
// Otherwise it stands for all of a collection, such as auth/users/*.
func isSingle(r auth.Resource) bool {
	switch r.Service {
	case "system":
		return r.Kind != "member"
	case "auth":
		return r.Kind == "enabled" || r.Kind == "audit" || r.Kind == "signing_keys"
	}
	return false
}

// kindAndPrefix returns the rule keyword for a resource, and the prefix that its names have in rules.
func kindAndPrefix(r auth.Resource) (kind, prefix string) {
	switch {
	case r.Service != "mq":
	case r.Kind == "default_exchange", r.Kind == "topic_alternate":
		return "topic", ""
	case r.Kind == "queue_input", r.Kind == "private_queue", r.Kind == "queue_contents", r.Kind == "queue_delayed":
		return "queue", ""
	case r.Kind == auth.MQTTSubscription:
		return MQTT, ""
	}

	for i := range kinds {
		if k := &kinds[i]; k.service == r.Service && k.kind == r.Kind {
			return k.word, ""
		}
	}
	if r.Service == "auth" || r.Service == "system" {
		return r.Service, r.Kind + "/"
	}
	return "system", r.Service + "/" + r.Kind + "/"
}

// Back is the inverse of Of: it converts spans of rule names to ranges of names of r's kind.
func Back(r auth.Resource, ruleSpans []Span) []auth.Names {
	kind, prefix := kindAndPrefix(r)
	storedPrefix := ""
	if isHosted(kind, r.Name) {
		storedPrefix, _ = vhost.Cut(r.Name)
		_, prefix = InHost(vhost.Of(r.Name), kind)
	}

	out := make([]auth.Names, 0, len(ruleSpans))
	for _, s := range Intersect(ruleSpans, []Span{PrefixSpan(prefix)}) {
		out = append(out, auth.Names(s.replacePrefix(prefix, storedPrefix)))
	}
	return out
}

// Set evaluates the rules of one principal.
type Set struct {
	rules         []Rule
	conditional   []int // indexes of the rules with "via" or "from"
	deniesFilters bool

	unconditional func() *spanTable // built lazily from the other rules
	byConditions  syncmap.Map       // cache: which conditional rules apply (one byte each) → *spanTable
}

// NewSet returns a set of rules. Its lookup tables are built on first use.
func NewSet(rules []Rule) *Set {
	s := &Set{rules: rules, byConditions: syncmap.New()}
	for i := range rules {
		if rules[i].isConditional() {
			s.conditional = append(s.conditional, i)
		}
		s.deniesFilters = s.deniesFilters || rules[i].deniesFilter()
	}
	s.unconditional = sync.OnceValue(func() *spanTable { return newSpanTable(rules, func(i int) bool { return !rules[i].isConditional() }) })
	return s
}

// Allows reports whether an action is allowed on all names of a span, for a request on the given listener
// and from the given address.
func (s *Set) Allows(a auth.Action, kind string, names Span, listener string, from netip.Addr) bool {
	return s.tableFor(listener, from).allow(a, kind, names)
}

// AlwaysAllows is an allocation-free fast path of Allows for a single name. It returns false if the set
// has conditional rules, so the caller must fall back to Allows.
func (s *Set) AlwaysAllows(a auth.Action, kind, name string) bool {
	if len(s.conditional) > 0 {
		return false
	}
	return s.unconditional().allowsName(a, kind, name)
}

// Within returns the parts of a span on which an action is allowed.
func (s *Set) Within(a auth.Action, kind string, names Span, listener string, from netip.Addr) []Span {
	table := s.tableFor(listener, from)
	if table.deniedEverywhere(a, kind, names) != nil {
		return nil
	}
	return Intersect(table.lookup(a, kind), []Span{names})
}

// Spans returns the names of a kind on which an action is allowed through a listener. It ignores rules with "from".
func (s *Set) Spans(a auth.Action, kind, listener string) []Span {
	return s.tableFor(listener, netip.Addr{}).lookup(a, kind)
}

// Deciding returns the rule that decides a request: the first matching deny rule, or else an allow rule,
// which may cover only part of names. It returns nil if no rule matches.
func (s *Set) Deciding(a auth.Action, kind string, names Span, listener string, from netip.Addr) *Rule {
	if r := s.tableFor(listener, from).deniedEverywhere(a, kind, names); r != nil {
		return r
	}

	var allowing *Rule
	for i := range s.rules {
		r := &s.rules[i]
		if r.Actions&actionBit(a) == 0 || !r.coversKind(kind) || !r.Names.overlaps(names) || !r.appliesTo(listener, from) {
			continue
		}
		if r.Deny {
			return r
		}
		if allowing == nil || !allowing.Names.contains(names) {
			allowing = r
		}
	}
	return allowing
}

// tableFor returns the cached table of the rules that apply to a listener and client address.
func (s *Set) tableFor(listener string, from netip.Addr) *spanTable {
	if len(s.conditional) == 0 {
		return s.unconditional()
	}

	matching := make([]byte, len(s.conditional))
	for i, at := range s.conditional {
		if s.rules[at].appliesTo(listener, from) {
			matching[i] = 1
		}
	}
	if table, ok := s.byConditions.Load(string(matching)); ok {
		return table.(*spanTable)
	}
	table := newSpanTable(s.rules, func(i int) bool {
		at, conditional := slices.BinarySearch(s.conditional, i)
		return !conditional || matching[at] == 1
	})
	s.byConditions.Store(string(matching), table)
	return table
}

// spanTable holds the allowed names by kind and action, with denied names subtracted. The spans are
// merged, so one binary search decides whether a range is allowed.
type spanTable struct {
	byKind     map[string]*[numActions][]Span
	otherKinds [numActions][]Span // for kinds that no rule names
	everywhere []*Rule            // see deniesEverywhere
	filters    filterTable
}

const numActions = 9

func newSpanTable(rules []Rule, applies func(i int) bool) *spanTable {
	out := &spanTable{byKind: map[string]*[numActions][]Span{"management": {}}}
	for i := range rules {
		if !applies(i) {
			continue
		}

		out.filters.add(&rules[i])
		if rules[i].deniesEverywhere() {
			out.everywhere = append(out.everywhere, &rules[i])
		}
		if kind := rules[i].Kind; kind != "*" && out.byKind[kind] == nil {
			out.byKind[kind] = new([numActions][]Span)
		}
	}

	fill := func(kind string, dst *[numActions][]Span) {
		for bit := range dst {
			var allowed, denied []Span
			for i := range rules {
				r := &rules[i]
				switch {
				case r.Actions&(1<<bit) == 0 || !r.coversKind(kind) || !applies(i):
				case r.Deny:
					denied = append(denied, r.Names)
				default:
					allowed = append(allowed, r.Names)
				}
			}
			dst[bit] = Subtract(Merge(allowed), Merge(denied))
		}
	}
	for kind, dst := range out.byKind {
		fill(kind, dst)
	}
	fill("", &out.otherKinds)
	return out
}

func (s *spanTable) lookup(a auth.Action, kind string) []Span {
	bit := bits.TrailingZeros16(uint16(actionBit(a)))
	if bit >= numActions || (a == auth.Draft && kind != draftKind) {
		return nil
	}
	if byKind := s.byKind[kind]; byKind != nil {
		return byKind[bit]
	}
	return s.otherKinds[bit]
}

func (s *spanTable) allow(a auth.Action, kind string, names Span) bool {
	return covers(s.lookup(a, kind), names) && s.deniedEverywhere(a, kind, names) == nil
}

func (s *spanTable) allowsName(a auth.Action, kind, name string) bool {
	allowed := s.lookup(a, kind)
	after := sort.Search(len(allowed), func(i int) bool { return allowed[i].From > name })
	return after > 0 && (allowed[after-1].To == "" || name < allowed[after-1].To)
}

// HasConditions reports whether any rule is restricted to listeners or networks.
func (s *Set) HasConditions() bool { return len(s.conditional) > 0 }
