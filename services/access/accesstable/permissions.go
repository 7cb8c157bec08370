package accesstable

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"
	"unsafe"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// Rights holds the effective permissions of a user, or of one of the user's API tokens.
type Rights struct {
	User
	Root       bool   // has the role root and is not restricted by token rules
	Token      *Token // nil for the user itself
	account    *account
	rules      *ruleSet
	ownRules   *ruleSet // see LacksRabbitRead
	tokenRules *ruleSet // further restricts rules; nil if there are no token rules
	networks   func() policy.Networks

	tokenDigest func() *policy.MQTTDigest // tokenRules for ApplierRights
}

// Question is a permission check in the terms of rules: an action on a span of names, requested on the
// listener Door from the address From.
type Question struct {
	Action auth.Action
	Kind   string
	Names  policy.Span
	Door   string
	From   netip.Addr
	// Areas makes rules that name an area apply to its descendants. It may be nil for kinds without areas.
	Areas policy.Areas
	// Topics makes deny rules on MQTT's filters apply to the kinds topic and system. It is nil for other kinds.
	Topics auth.TopicMap
	// Publishes marks a request that only adds a message to a queue, which the queue's owner cannot reserve.
	Publishes bool
}

// newRights returns a user's permissions. roles must not change afterwards, because rules are parsed lazily.
func newRights(u *account, roles *roleSet) *Rights {
	rules := roles.rulesOfUser(u.allRoles)
	return &Rights{
		User: u.User, Root: u.allRoles.has(Root), account: u,
		rules:    rules,
		ownRules: rules.derive(roles.withoutTranslated),
		networks: sync.OnceValue(func() policy.Networks {
			n, _ := policy.ParseNetworks("", u.Networks) // validated when they were stored
			return n
		}),
	}
}

// AllRoles returns the sorted roles that the user has directly, from single sign-on and from groups.
func (r *Rights) AllRoles() []string { return r.account.allRoles.all() }

// Roles returns the sorted roles that the user has directly. It hides the field of User, which lacks the separate ones.
func (r *Rights) Roles() []string { return r.account.ownRoles.all() }

// HasRoleFunc reports whether match accepts one of Roles.
func (r *Rights) HasRoleFunc(match func(role string) bool) bool {
	return r.account.ownRoles.hasFunc(match)
}

// WithRoles returns the user, with a list of all Roles.
func (r *Rights) WithRoles() *User {
	u := r.User
	u.Roles = r.Roles()
	return &u
}

// GroupNames returns the sorted names of the user's groups.
func (r *Rights) GroupNames() (names []string) {
	for _, g := range r.account.groups {
		names = append(names, g.Name)
	}
	return names
}

// GroupGiving returns the first group from which the user inherits a role, or "" if the user has the role
// directly or not at all.
func (r *Rights) GroupGiving(role string) string {
	if r.account.ownRoles.has(role) || slices.Contains(r.Given, role) {
		return ""
	}
	for _, g := range r.account.groups {
		if slices.Contains(g.Roles, role) {
			return g.Name
		}
	}
	return ""
}

// withToken returns the permissions of one of the user's API tokens.
func (r *Rights) withToken(t *Token) *Rights {
	out := *r
	out.Token = t
	if len(t.Rules) > 0 {
		out.Root = false
		out.tokenRules = newRuleSet(t.parseRules)
		out.tokenDigest = sync.OnceValue(func() *policy.MQTTDigest { return policy.NewMQTTDigest(t.parseRules()) })
	}
	return &out
}

func (t *Token) parseRules() []policy.Rule {
	rules, _ := policy.ParseAll("rules", t.Rules) // validated when the token was created
	return rules
}

// NarrowedBy returns the permissions that a token with these rules would have.
func (r *Rights) NarrowedBy(rules []string) *Rights { return r.withToken(&Token{Rules: rules}) }

// FromUnknownAddress returns the permissions for an earlier request that was allowed, but whose address
// was not recorded. Allow rules with "from" apply, and deny rules with "from" do not.
func (r *Rights) FromUnknownAddress() *Rights {
	if !r.HasConditions() {
		return r
	}

	out := *r
	out.rules = r.rules.derive(func(all []policy.Rule) (rules []policy.Rule) {
		for _, rule := range all {
			if !rule.Deny || len(rule.From) == 0 {
				rule.From = nil
				rules = append(rules, rule)
			}
		}
		return rules
	})
	return &out
}

// Allows reports whether the action is allowed on all names of q.
func (r *Rights) Allows(q *Question) bool {
	return (r.rulesAllow(q) && len(r.ForeignQueues(q)) == 0) || r.impliesOnHost(q)
}

func (r *Rights) rulesAllow(q *Question) bool {
	return r.Root || (r.rules.setFor(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From) &&
		(r.tokenRules == nil || r.tokenRules.setFor(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From)))
}

// AlwaysAllowsKey is a fast path for the most common check, that of a single key. If it returns false,
// the caller must fall back to Allows.
func (r *Rights) AlwaysAllowsKey(a auth.Action, key string) bool {
	return r.Root || (r.rules.base().AlwaysAllows(a, "key", key) && (r.tokenRules == nil || r.tokenRules.base().AlwaysAllows(a, "key", key)))
}

// Within returns the parts of q.Names on which the action is allowed.
func (r *Rights) Within(q *Question) []policy.Span {
	if r.Root {
		return []policy.Span{q.Names}
	}
	spans := r.rules.setFor(q).Within(q.Action, q.Kind, q.Names, q.Door, q.From)
	if r.tokenRules != nil {
		spans = policy.Intersect(spans, r.tokenRules.setFor(q).Within(q.Action, q.Kind, q.Names, q.Door, q.From))
	}
	return policy.Subtract(spans, r.ForeignQueues(q))
}

// AllowsAnything reports whether any request through a listener from an address is allowed.
func (r *Rights) AllowsAnything(listener string, from netip.Addr) bool {
	return r.allowsAny([]auth.Action{auth.Read, auth.Watch}, listener, from) || r.AllowsAnyChange(listener, from)
}

// AllowsAnyChange is AllowsAnything for the requests that change something.
func (r *Rights) AllowsAnyChange(listener string, from netip.Addr) bool {
	return r.allowsAny(auth.ChangeActions(), listener, from)
}

func (r *Rights) allowsAny(actions []auth.Action, listener string, from netip.Addr) bool {
	for _, kind := range policy.Kinds() {
		for _, action := range actions {
			if len(r.Within(&Question{Action: action, Kind: kind, Door: listener, From: from})) > 0 {
				return true
			}
		}
	}
	return false
}

// DenyRuleOn returns a deny rule of the user or token that names an area, or "" if there is none. It
// ignores "via" and "from", because the user may connect differently later.
func (r *Rights) DenyRuleOn(area string) string {
	if r.Root {
		return ""
	}

	rules := r.rules.parsed()
	if r.tokenRules != nil {
		rules = slices.Concat(rules, r.tokenRules.parsed())
	}
	for i := range rules {
		if rules[i].Deny && rules[i].NamesArea(area) {
			return rules[i].Text
		}
	}
	return ""
}

// TokenRefuses reports whether the token's own rules deny q, regardless of the user's permissions.
func (r *Rights) TokenRefuses(q *Question) bool {
	return r.tokenRules != nil && !r.tokenRules.setFor(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From)
}

// Deciding returns the rule that decides q, or nil if no rule matches.
func (r *Rights) Deciding(q *Question) *policy.Rule {
	if r.Root { // root overrides the deny rules of other roles
		return rootRule()
	}
	rule := r.rules.setFor(q).Deciding(q.Action, q.Kind, q.Names, q.Door, q.From)
	if r.TokenRefuses(q) && (rule == nil || !rule.Deny) {
		return r.tokenRules.setFor(q).Deciding(q.Action, q.Kind, q.Names, q.Door, q.From)
	}
	return rule
}

func rootRule() *policy.Rule { return &newRoleSet().parse([]string{Root})[0] }

// MayComeFrom reports whether the user may connect from addr, given as host:port.
func (r *Rights) MayComeFrom(addr string) bool {
	if len(r.Networks) == 0 {
		return true
	}
	n := r.networks()
	return n.Has(policy.AddressOf(addr))
}

// MayRead reports whether an etcd client at the address from may read the whole range [key, end). An
// empty end selects key alone, and "\x00" selects all keys from key on.
func (r *Rights) MayRead(key, end []byte, from netip.Addr) bool {
	return r.MayOnKeys(auth.Read, key, end, from)
}

// MayWrite is MayRead for writes.
func (r *Rights) MayWrite(key, end []byte, from netip.Addr) bool {
	return r.MayOnKeys(auth.Write, key, end, from)
}

// MayOnKeys is MayRead for any action.
func (r *Rights) MayOnKeys(a auth.Action, key, end []byte, from netip.Addr) bool {
	if r.Root {
		return true
	}
	names := policy.Span{From: unsafe.String(unsafe.SliceData(key), len(key))} // not retained after the call
	switch {
	case len(end) == 0:
		names = policy.NameSpan(names.From)
	case len(end) > 1 || end[0] != 0:
		names.To = unsafe.String(unsafe.SliceData(end), len(end))
		if names.To <= names.From {
			names = policy.NameSpan(names.From) // an empty range is checked as its start key
		}
	}
	return r.Allows(&Question{Action: a, Kind: "key", Names: names, Door: "etcd", From: from})
}

// ruleSet parses and compiles rules on first use.
type ruleSet struct {
	parsed     func() []policy.Rule
	base       func() *policy.Set
	expanded   atomic.Pointer[expandedSet]   // cached for the most recent area tree
	beyondMQTT atomic.Pointer[setBeyondMQTT] // cached for the most recent topics

	// withHostRoles returns the set that also has the user's host roles for some names of the kind vhost. It is nil
	// unless there are host roles, which the other fields leave out. See roleSet.
	withHostRoles func(names policy.Span) *ruleSet
}

// expandedSet is a rule set with the inherited rules for one version of the area tree.
type expandedSet struct {
	areas policy.Areas
	set   *policy.Set
}

func newRuleSet(parse func() []policy.Rule) *ruleSet {
	parsed := sync.OnceValue(parse)
	return &ruleSet{parsed: parsed, base: sync.OnceValue(func() *policy.Set { return policy.NewSet(parsed()) })}
}

// derive returns the set with the rules that convert makes of these. convert must not change its argument.
func (s *ruleSet) derive(convert func([]policy.Rule) []policy.Rule) *ruleSet {
	out := newRuleSet(func() []policy.Rule { return convert(s.parsed()) })
	if s.withHostRoles != nil {
		out.withHostRoles = func(names policy.Span) *ruleSet { return s.withHostRoles(names).derive(convert) }
	}
	return out
}

// setFor returns the rules for evaluating q, including those inherited from parent areas if q's kind has areas.
func (s *ruleSet) setFor(q *Question) *policy.Set {
	if q.Kind == "vhost" && s.withHostRoles != nil {
		return s.withHostRoles(q.Names).base()
	}
	if q.Topics != nil {
		return s.setForTopics(q.Topics)
	}
	if q.Areas == nil || !policy.HasAreas(q.Kind) {
		return s.base()
	}
	if p := s.expanded.Load(); p != nil && p.areas == q.Areas {
		return p.set
	}
	set := policy.NewSet(policy.InAreas(s.parsed(), q.Areas))
	s.expanded.Store(&expandedSet{q.Areas, set})
	return set
}

// OnlyInEtcd ends the text of an etcd permission that no rule can express, and makes it invalid as a rule.
const OnlyInEtcd = " (only in etcd)"

// exactText returns a text that allows the same keys when it is written back as a rule. A key of etcd may
// contain spaces, *, .. or any other bytes.
func exactText(rule *policy.Rule) string {
	start, _, _ := strings.Cut(rule.Text, "/")
	names := rule.Names
	if names == (policy.Span{From: "\x00"}) { // no key is empty
		names = policy.Span{}
	}

	asRange := strconv.Quote(names.From + ".." + names.To)
	for _, form := range []string{names.String(), strconv.Quote(names.String()), asRange} {
		if parsed, err := policy.Parse("", start+"/"+form); err == nil && parsed.Names == names && utf8.ValidString(form) {
			return start + "/" + form
		}
	}
	return start + "/" + asRange + OnlyInEtcd
}

// PermissionRules returns the role's etcd permissions in rule syntax.
func (r *Role) PermissionRules() (out []string) {
	for i := range r.Permissions {
		rule := r.Permissions[i].rule()
		out = append(out, exactText(&rule))
	}
	return out
}

// rule converts an etcd permission to a rule. A range that ends before it starts allows nothing.
func (p *Permission) rule() policy.Rule {
	names := policy.Span{From: string(p.Key), To: string(p.End)}
	switch {
	case len(p.End) == 0:
		names = policy.NameSpan(string(p.Key))
	case len(p.End) == 1 && p.End[0] == 0:
		names.To = ""
	}

	var words []string
	if p.Right != Write {
		words = append(words, "read")
	}
	if p.Right != Read {
		words = append(words, "write")
	}
	return policy.Allow(words, "key", names)
}

// HasConditions reports whether the listener or client address can affect a permission check.
func (r *Rights) HasConditions() bool {
	if r.Root {
		return false
	}
	hasHostRoles := r.rules.withHostRoles != nil // their rules name a listener
	tokenHasConditions := r.tokenRules != nil && r.tokenRules.base().HasConditions()
	return hasHostRoles || r.rules.base().HasConditions() || tokenHasConditions
}
