package accesstable

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// Rights are what a user may do, or who shows one of its tokens.
type Rights struct {
	User
	Root     bool     // with the role root, and by no token with rules of its own
	Token    *Token   // nil for the user itself
	groups   []*Group // of which it is a member
	allRoles []string
	rules    *ruleSet
	limit    *ruleSet // of the token's rules; nil is none
	networks func() policy.Networks
}

// Question is something that somebody wants to do.
type Question struct {
	Action auth.Action
	Kind   string
	Names  policy.Span
	Door   string
	From   netip.Addr
	// Areas has the rules that name an area count for those below it too. Nil is for kinds without
	// areas.
	Areas policy.Areas
}

// newRights works nothing out yet. roles are those that there are, and don't change.
func newRights(u User, groups []*Group, roles map[string]Role) *Rights {
	all := sortedSet(u.Roles, u.Given)
	for _, g := range groups {
		all = sortedSet(all, g.Roles)
	}

	return &Rights{
		User: u, Root: slices.Contains(all, Root), groups: groups, allRoles: all,
		rules: newRuleSet(func() []policy.Rule { return rulesOf(all, roles) }),
		networks: sync.OnceValue(func() policy.Networks {
			n, _ := policy.ParseNetworks("", u.Networks) // they were checked when they were set
			return n
		}),
	}
}

// AllRoles are the user's own, those of its log-in elsewhere, and those of its groups, sorted.
func (r *Rights) AllRoles() []string { return r.allRoles }

// GroupNames are those of the user's groups, sorted.
func (r *Rights) GroupNames() (names []string) {
	for _, g := range r.groups {
		names = append(names, g.Name)
	}
	return names
}

// GroupGiving names the first group from which the user has a role, "" if it has the role itself.
func (r *Rights) GroupGiving(role string) string {
	if slices.Contains(r.Roles, role) || slices.Contains(r.Given, role) {
		return ""
	}
	for _, g := range r.groups {
		if slices.Contains(g.Roles, role) {
			return g.Name
		}
	}
	return ""
}

// by gives the rights of who shows a token of the user.
func (r *Rights) by(t *Token) *Rights {
	out := *r
	out.Token = t
	if len(t.Rules) > 0 {
		out.Root = false
		out.limit = newRuleSet(func() []policy.Rule {
			rules, _ := policy.ParseAll("rules", t.Rules) // they were checked when it was made
			return rules
		})
	}
	return &out
}

// NarrowedBy returns the rights that a token with these rules would have.
func (r *Rights) NarrowedBy(rules []string) *Rights { return r.by(&Token{Rules: rules}) }

// FromUnknownAddress returns the rights for an earlier request that was allowed, but whose address was
// not recorded. Of the rules that name networks, those that allow apply, and those that deny do not.
func (r *Rights) FromUnknownAddress() *Rights {
	if !r.HasConditions() {
		return r
	}

	out := *r
	out.rules = newRuleSet(func() (rules []policy.Rule) {
		for _, rule := range r.rules.lines() {
			if !rule.Deny || len(rule.From) == 0 {
				rule.From = nil
				rules = append(rules, rule)
			}
		}
		return rules
	})
	return &out
}

// Allows tells whether the user may do something to all names that it asks for.
func (r *Rights) Allows(q *Question) bool {
	return r.Root || r.rules.in(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From) && (r.limit == nil || r.limit.in(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From))
}

// AlwaysAllowsKey is a quick yes to the most common question. After a no, ask Allows.
func (r *Rights) AlwaysAllowsKey(a auth.Action, key string) bool {
	return r.Root || r.rules.plain().AlwaysAllows(a, "key", key) && (r.limit == nil || r.limit.plain().AlwaysAllows(a, "key", key))
}

// Within gives the names of a question that are allowed.
func (r *Rights) Within(q *Question) []policy.Span {
	if r.Root {
		return []policy.Span{q.Names}
	}
	spans := r.rules.in(q).Within(q.Action, q.Kind, q.Names, q.Door, q.From)
	if r.limit != nil {
		spans = policy.Intersect(spans, r.limit.in(q).Within(q.Action, q.Kind, q.Names, q.Door, q.From))
	}
	return spans
}

// AllowsAnything reports whether any request through a listener from an address is allowed.
func (r *Rights) AllowsAnything(door string, from netip.Addr) bool {
	for _, kind := range policy.Kinds() {
		for _, action := range []auth.Action{auth.Read, auth.Watch, auth.Write, auth.Delete, auth.Admin} {
			if len(r.Within(&Question{Action: action, Kind: kind, Door: door, From: from})) > 0 {
				return true
			}
		}
	}
	return false
}

// DenyRuleOn returns a deny rule of the user or its token that names an area, "" if there is none.
// Its listeners and networks don't matter: the user can come another way later.
func (r *Rights) DenyRuleOn(area string) string {
	if r.Root {
		return ""
	}

	rules := r.rules.lines()
	if r.limit != nil {
		rules = slices.Concat(rules, r.limit.lines())
	}
	for i := range rules {
		if rules[i].Deny && rules[i].NamesArea(area) {
			return rules[i].Text
		}
	}
	return ""
}

// TokenRefuses tells whether the token's own rules refuse something, whatever its user may.
func (r *Rights) TokenRefuses(q *Question) bool {
	return r.limit != nil && !r.limit.in(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From)
}

// Deciding gives the rule that decides; nil when no rule speaks of it.
func (r *Rights) Deciding(q *Question) *policy.Rule {
	if r.Root { // no denial of another role counts
		return &rulesOf([]string{Root}, nil)[0]
	}
	if r.TokenRefuses(q) {
		return r.limit.in(q).Deciding(q.Action, q.Kind, q.Names, q.Door, q.From)
	}
	return r.rules.in(q).Deciding(q.Action, q.Kind, q.Names, q.Door, q.From)
}

// MayComeFrom tells whether the user may come from an address, given as host:port.
func (r *Rights) MayComeFrom(addr string) bool {
	if len(r.Networks) == 0 {
		return true
	}
	n := r.networks()
	return n.Has(policy.AddressOf(addr))
}

// MayRead and MayWrite tell the etcd door whether the whole range [key, end) is allowed: end empty
// is the key alone, "\x00" every key from key on. from is the client's address.
func (r *Rights) MayRead(key, end []byte, from netip.Addr) bool {
	return r.MayOnKeys(auth.Read, key, end, from)
}

// MayWrite is MayRead for writes.
func (r *Rights) MayWrite(key, end []byte, from netip.Addr) bool {
	return r.MayOnKeys(auth.Write, key, end, from)
}

// MayDeleteWhatItWrites tells the etcd door that no key is allowed to be written but not deleted.
func (r *Rights) MayDeleteWhatItWrites(from netip.Addr) bool {
	q := Question{Action: auth.Write, Kind: "key", Door: "etcd", From: from}
	for _, names := range r.Within(&q) {
		if q.Action, q.Names = auth.Delete, names; !r.Allows(&q) {
			return false
		}
	}
	return true
}

// MayOnKeys is MayRead for any action.
func (r *Rights) MayOnKeys(a auth.Action, key, end []byte, from netip.Addr) bool {
	if r.Root {
		return true
	}
	names := policy.Span{From: unsafe.String(unsafe.SliceData(key), len(key))} // for the time of the call
	switch {
	case len(end) == 0:
		names = policy.NameSpan(names.From)
	case len(end) > 1 || end[0] != 0:
		names.To = unsafe.String(unsafe.SliceData(end), len(end))
		if names.To <= names.From {
			names = policy.NameSpan(names.From) // an empty range is judged by its beginning
		}
	}
	return r.Allows(&Question{Action: a, Kind: "key", Names: names, Door: "etcd", From: from})
}

// ruleSet is rules that are worked out at the first question.
type ruleSet struct {
	lines  func() []policy.Rule
	plain  func() *policy.Set
	placed atomic.Pointer[placedSet] // for the areas of the last question
}

type placedSet struct {
	areas policy.Areas
	set   *policy.Set
}

func newRuleSet(read func() []policy.Rule) *ruleSet {
	lines := sync.OnceValue(read)
	return &ruleSet{lines: lines, plain: sync.OnceValue(func() *policy.Set { return policy.NewSet(lines()) })}
}

// in gives the rules as they count for a question.
func (s *ruleSet) in(q *Question) *policy.Set {
	if q.Areas == nil || !policy.HasAreas(q.Kind) {
		return s.plain()
	}
	if p := s.placed.Load(); p != nil && p.areas == q.Areas {
		return p.set
	}
	set := policy.NewSet(policy.InAreas(s.lines(), q.Areas))
	s.placed.Store(&placedSet{q.Areas, set})
	return set
}

// rulesOf gathers the rules of roles.
func rulesOf(names []string, roles map[string]Role) (rules []policy.Rule) {
	for _, name := range names {
		role := roles[name]
		parsed, err := policy.ParseAll("rules", slices.Concat(builtIn[name], role.Rules))
		if err != nil {
			continue // it was refused when it was applied
		}
		for i := range role.Permissions {
			parsed = append(parsed, role.Permissions[i].rules()...)
		}

		for i := range parsed {
			parsed[i].Role = name
		}
		rules = append(rules, parsed...)
	}
	return rules
}

// PermissionRules gives the permissions of etcd clients as rules.
func (r *Role) PermissionRules() (out []string) {
	for i := range r.Permissions {
		for _, rule := range r.Permissions[i].rules() {
			out = append(out, rule.Text)
		}
	}
	return out
}

// rules says the same as the permission of an etcd client. One that ends before it begins allows
// nothing.
func (p *Permission) rules() []policy.Rule {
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
	return []policy.Rule{policy.Allow(words, "key", names)}
}

// HasConditions tells whether the door or the address of a question can matter.
func (r *Rights) HasConditions() bool {
	return !r.Root && (r.rules.plain().HasConditions() || r.limit != nil && r.limit.plain().HasConditions())
}
