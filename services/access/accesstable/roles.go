package accesstable

import (
	"slices"
	"strings"

	"nekoq/internal/syncmap"
	"nekoq/internal/vhost"
	"nekoq/services/access/policy"
)

// roleSet is one version of the stored roles, with all that was derived from it so far.
//
// A user can have a role for each of 10,000 virtual hosts. Such a host role matters only for questions about its
// host, and its name tells which that is, so a check never reads the others. All other roles are general.
type roleSet struct {
	rows tree[*Role]
	// lookalikes are the general roles that are named like host roles, such as those that someone has widened.
	lookalikes tree[struct{}]

	// These caches need no limit, since they grow only with the rows.
	rights  syncmap.Map // *account or *Token → *Rights
	digests syncmap.Map // name → *policy.MQTTDigest
}

func newRoleSet() *roleSet {
	return &roleSet{rows: newTree[*Role](), lookalikes: newTree[struct{}](), rights: syncmap.New(), digests: syncmap.New()}
}

// clone returns a copy with empty caches, which can be changed.
func (s *roleSet) clone() *roleSet {
	return &roleSet{rows: copyTree(s.rows), lookalikes: copyTree(s.lookalikes), rights: syncmap.New(), digests: syncmap.New()}
}

func (s *roleSet) put(r *Role) {
	s.rows.Set(r.Name, r)
	if strings.HasPrefix(r.Name, hostRolesPrefix) && !r.isHostRole() {
		s.lookalikes.Set(r.Name, struct{}{})
	}
}

// remove returns the role that it has removed, or nil.
func (s *roleSet) remove(name string) *Role {
	s.lookalikes.Delete(name)
	old, _ := s.rows.Delete(name)
	return old
}

const hostRolesPrefix = "rabbitmq/"

// HostRolePrefix returns the start of the names of the roles that hold RabbitMQ's permissions in a virtual host
// other than the default one.
func HostRolePrefix(host string) string { return hostRolesPrefix + vhost.Escape(host) + "/" }

// isHostRole reports whether a role comes from RabbitMQ's permissions, and has only rules for AMQP in the virtual
// host that its name contains.
func (r *Role) isHostRole() bool {
	host := r.Grant.VirtualHost
	if !strings.HasPrefix(r.Name, HostRolePrefix(host)) || !strings.HasPrefix(r.Origin, RabbitOrigin) || len(r.Permissions) > 0 {
		return false
	}
	rules, err := policy.ParseAll("rules", r.Rules)
	if err != nil {
		return false
	}

	for i := range rules {
		isAMQPOnly := slices.Equal(rules[i].Doors, []string{"amqp"})
		if !isAMQPOnly || !rules[i].StaysInside(host) {
			return false
		}
	}
	return true
}

// general returns the sorted names without those of host roles.
func (s *roleSet) general(names roleNames) []string {
	from, to := prefixRange(names.listed, hostRolesPrefix)
	if from == to && names.separate == nil {
		return names.listed
	}

	// Intersect the two sets by going through the smaller one.
	var candidates []string
	if s.lookalikes.Len() < names.count() {
		candidates = s.lookalikes.Keys()
	} else {
		candidates = names.withPrefix(hostRolesPrefix)
	}
	var lookalikes []string
	for _, name := range candidates {
		if _, isLookalike := s.lookalikes.Get(name); isLookalike && names.has(name) {
			lookalikes = append(lookalikes, name)
		}
	}
	return slices.Concat(names.listed[:from], lookalikes, names.listed[to:])
}

// rulesOfUser returns the rules of a user's roles.
func (s *roleSet) rulesOfUser(names roleNames) *ruleSet {
	lazily := func(names []string) *ruleSet {
		return newRuleSet(func() []policy.Rule { return s.parse(names) })
	}
	generalNames := s.general(names)
	general := lazily(generalNames)
	if len(generalNames) == names.count() {
		return general
	}

	all := newRuleSet(func() []policy.Rule { return s.parse(names.all()) })
	byHost := syncmap.New()
	general.withHostRoles = func(asked policy.Span) *ruleSet {
		host, isOne := policy.OnlyHostOf(asked)
		if !isOne {
			return all
		}
		if cached, ok := byHost.Load(host); ok {
			return cached.(*ruleSet)
		}

		ofHost := names.withPrefix(HostRolePrefix(host))
		if len(ofHost) == 0 {
			return general // not cached, because a client can ask for any name
		}
		rules := lazily(sortedSet(generalNames, ofHost))
		byHost.Store(host, rules)
		return rules
	}
	return general
}

// parse returns the rules and etcd permissions of the named roles.
func (s *roleSet) parse(names []string) (rules []policy.Rule) {
	for _, name := range names {
		builtIn := builtInRules[name]
		role, isStored := s.rows.Get(name)
		if !isStored {
			role = &Role{}
		} else if IsTagRole(name) { // it is older than the built-in role
			builtIn = nil
		}

		parsed, err := policy.ParseAll("rules", slices.Concat(builtIn, role.Rules))
		if err != nil {
			continue // the applier stores only valid rules
		}
		for i := range role.Permissions {
			parsed = append(parsed, role.Permissions[i].rule())
		}

		for i := range parsed {
			parsed[i].Role = name
		}
		rules = append(rules, parsed...)
	}
	return rules
}

func (s *roleSet) digest(name string) *policy.MQTTDigest {
	if cached, ok := s.digests.Load(name); ok {
		return cached.(*policy.MQTTDigest)
	}

	digest := policy.NewMQTTDigest(s.parse([]string{name}))
	s.digests.Store(name, digest)
	return digest
}

func (s *roleSet) rightsOfUser(a *account) *Rights {
	if cached, ok := s.rights.Load(a); ok {
		return cached.(*Rights)
	}

	rights := newRights(a, s)
	s.rights.Store(a, rights)
	return rights
}

func (s *roleSet) rightsOfToken(t *Token, user *account) *Rights {
	if cached, ok := s.rights.Load(t); ok && cached.(*Rights).account == user {
		return cached.(*Rights)
	}

	rights := s.rightsOfUser(user).withToken(t)
	s.rights.Store(t, rights)
	return rights
}
