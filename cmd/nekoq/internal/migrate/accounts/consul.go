package accounts

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/consulkv"
	"nekoq/internal/lazyregexp"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/access/rulewriter"
	"nekoq/services/auth"
)

// ConsulACL is the ACL system of one datacenter. Its lists decode from Consul's JSON.
type ConsulACL struct {
	Enabled       bool
	DefaultPolicy string // allow or deny
	KeyListPolicy bool   // acl.enable_key_list_policy
	Datacenter    string
	Tokens        []ConsulToken
	Roles         []ConsulRole
	Policies      []ConsulPolicy
}

// ConsulToken is a token with its secret.
type ConsulToken struct {
	AccessorID, SecretID, Description string
	ConsulGrants
	Roles          []struct{ ID string }
	Rules          string // of a legacy token
	ExpirationTime time.Time
}

// ConsulRole is a named set of grants.
type ConsulRole struct {
	ID, Name string
	ConsulGrants
}

// ConsulGrants is what both tokens and roles can have.
type ConsulGrants struct {
	Policies          []struct{ ID string }
	NodeIdentities    []struct{ NodeName, Datacenter string }
	ServiceIdentities []struct {
		ServiceName string
		Datacenters []string
	}
	TemplatedPolicies []struct {
		TemplateName      string
		TemplateVariables struct{ Name string }
		Datacenters       []string
	}
}

// ConsulPolicy is a policy with its rules.
type ConsulPolicy struct {
	ID, Name, Rules string
	Datacenters     []string
}

const (
	managementPolicyID = "00000000-0000-0000-0000-000000000001"
	anonymousTokenID   = "00000000-0000-0000-0000-000000000002"

	// Where the Consul listener keeps the services and the nodes of its datacenter.
	defaultArea  = "default/"
	nodesService = "_consul_nodes"

	maxDescription = 256
)

var (
	accessorID = lazyregexp.New(`^[\w-]{1,64}$`)
	anyName    = pattern{prefix: true}
	// lastExpiry is close to the last time that NekoQ can store.
	lastExpiry = time.Date(2262, 1, 1, 0, 0, 0, 0, time.UTC)
)

// FromConsul translates each token into a service account with one role. Policies cannot become roles,
// because a rule of one policy overrides the shorter prefixes of all others.
func FromConsul(acl ConsulACL) *Set {
	s := &Set{authenticated: acl.Enabled, ownRoles: true}
	if !acl.Enabled {
		return s
	}
	subject{s, "ACL policy", ""}.Change("each token gets one role with its access to keys, sessions and services, on the Consul listener; " +
		"no token administers NekoQ")

	t := consulTranslator{ConsulACL: acl, policies: map[string]parsedPolicy{}, roles: map[string]*ConsulGrants{}}
	for _, p := range acl.Policies {
		t.policies[p.ID] = t.parse(p)
	}
	for _, r := range acl.Roles {
		t.roles[r.ID] = &r.ConsulGrants
	}

	for i := range acl.Tokens {
		about := subject{s, "token", acl.Tokens[i].AccessorID}
		if err := t.addToken(about, &acl.Tokens[i]); err != nil {
			about.Leave("%v", err)
		}
	}
	return s
}

type consulTranslator struct {
	ConsulACL
	policies map[string]parsedPolicy
	roles    map[string]*ConsulGrants
}

type parsedPolicy struct {
	rules []consulRule
	err   error
}

func (t *consulTranslator) appliesHere(datacenters ...string) bool {
	return len(datacenters) == 0 || slices.Contains(datacenters, t.Datacenter)
}

func (t *consulTranslator) parse(p ConsulPolicy) parsedPolicy {
	switch {
	case !t.appliesHere(p.Datacenters...):
		return parsedPolicy{}
	case p.ID == managementPolicyID: // its text differs between editions
		return parsedPolicy{rules: onEverything(levelWrite)}
	}

	rules, err := parsePolicy(p.Rules, false /* legacy */)
	if err != nil {
		err = fmt.Errorf("policy %.200q: %w", p.Name, err)
	}
	return parsedPolicy{rules, err}
}

func onEverything(l level) []consulRule {
	return []consulRule{{"key", anyName, l}, {"service", anyName, l}, {"node", anyName, l}, {"session", anyName, l}}
}

func (t *consulTranslator) addToken(about subject, token *ConsulToken) error {
	all, err := t.rulesOf(about, token)
	if err != nil {
		return err
	}

	byKind := t.merge(all)
	rules := &rulewriter.List{Report: about, Via: "consul"}
	t.allowKeys(rules, byKind["key"])
	allowSessions(rules, byKind["session"])
	if token.AccessorID == anonymousTokenID {
		rules.Via = "consul,dns"
	}
	allowServices(rules, byKind["service"], byKind["node"])

	switch {
	case token.AccessorID == anonymousTokenID && len(rules.Lines) == 0:
		return nil
	case token.AccessorID == anonymousTokenID:
		about.Change("it becomes the user anonymous, so Consul and DNS clients without a token have its access")
		return about.set.addWithRole(api.ImportedUser{Name: auth.Anonymous}, "consul:"+auth.Anonymous, rules)
	case !accessorID().MatchString(token.AccessorID):
		return errors.New("it has no valid accessor ID; wait until Consul has upgraded its legacy tokens")
	case token.SecretID == "" || token.SecretID == "<hidden>":
		return errors.New("its secret is hidden; use a management token")
	}
	return about.set.addWithRole(serviceAccount(token), "consul:"+token.AccessorID, rules)
}

func serviceAccount(token *ConsulToken) api.ImportedUser {
	description := strings.ReplaceAll(token.Description, token.SecretID, "<hidden>")
	expires := token.ExpirationTime
	if expires.After(lastExpiry) {
		expires = lastExpiry
	}

	return api.ImportedUser{
		Name:        accesstable.ServicePrefix + "consul-" + token.AccessorID,
		Description: strings.ToValidUTF8(description[:min(len(description), maxDescription)], ""),
		Token:       &api.ImportedToken{ID: token.AccessorID, Hash: credentials.HashSecret(token.SecretID), Expires: expires},
	}
}

// rulesOf returns all rules of a token. It fails if a policy is unreadable, because that may deny something.
func (t *consulTranslator) rulesOf(about subject, token *ConsulToken) (rules []consulRule, err error) {
	if token.Rules != "" && len(token.Policies)+len(token.Roles)+len(token.ServiceIdentities)+len(token.NodeIdentities) == 0 {
		return parsePolicy(token.Rules, true /* legacy */)
	}

	grants := []*ConsulGrants{&token.ConsulGrants}
	for _, role := range token.Roles {
		if t.roles[role.ID] == nil {
			return nil, fmt.Errorf("its role %.64q was not listed; run the command again", role.ID)
		}
		grants = append(grants, t.roles[role.ID])
	}

	for _, g := range grants {
		for _, link := range g.Policies {
			p, ok := t.policies[link.ID]
			if !ok {
				return nil, fmt.Errorf("its policy %.64q was not listed; run the command again", link.ID)
			}
			if p.err != nil {
				return nil, p.err
			}
			rules = append(rules, p.rules...)
		}
		rules = append(rules, t.identityRules(about, g)...)
	}
	return rules, nil
}

// identityRules returns the rules for which identities and templated policies stand.
func (t *consulTranslator) identityRules(about subject, g *ConsulGrants) (rules []consulRule) {
	readServices, readNodes := consulRule{"service", anyName, levelRead}, consulRule{"node", anyName, levelRead}
	write := func(kind, name string) consulRule { return consulRule{kind, pattern{name: name}, levelWrite} }

	expand := func(template, name string, datacenters ...string) {
		switch {
		case !t.appliesHere(datacenters...):
		case template == "builtin/service":
			rules = append(rules, write("service", name), write("service", name+"-sidecar-proxy"), readServices, readNodes)
		case template == "builtin/node":
			rules = append(rules, write("node", name), readServices)
		case template == "builtin/dns":
			rules = append(rules, readServices, readNodes)
		default:
			about.Leave("the templated policy %.200q; replace it with an ordinary policy", template)
			if t.DefaultPolicy == "allow" { // its read rules would override the default
				rules = append(rules, onEverything(levelRead)...)
			}
		}
	}

	for _, id := range g.ServiceIdentities {
		expand("builtin/service", id.ServiceName, id.Datacenters...)
	}
	for _, id := range g.NodeIdentities {
		expand("builtin/node", id.NodeName, id.Datacenter)
	}
	for _, p := range g.TemplatedPolicies {
		expand(p.TemplateName, p.TemplateVariables.Name, p.Datacenters...)
	}
	return rules
}

// merge groups rules by kind, and adds the default policy.
func (t *consulTranslator) merge(rules []consulRule) map[string]consulRules {
	byKind := map[string]consulRules{"key": {}, "service": {}, "node": {}, "session": {}}
	for _, r := range rules {
		if r.prefix || r.name != "" { // nothing has an empty name
			byKind[r.kind][r.pattern] = max(byKind[r.kind][r.pattern], r.level)
		}
	}

	if t.DefaultPolicy == "allow" {
		for _, merged := range byKind {
			merged[anyName] = cmp.Or(merged[anyName], levelWrite)
		}
	}
	return byKind
}

func (t *consulTranslator) allowKeys(rules *rulewriter.List, keys consulRules) {
	read, write := keys.allowed(levelRead), keys.allowed(levelWrite)
	if t.KeyListPolicy {
		if hidden := read.Without(listable(keys)); len(hidden) > 0 {
			rules.Leave("read without list on keys such as %.200q, because read includes list in NekoQ; grant list", hidden[0])
			read = read.Without(hidden)
		}
	}

	rules.Allow("read", "key", read.Without(write))
	rules.Allow("read,write", "key", write)
	if others := (rulewriter.Names{policy.PrefixSpan(consulkv.AreaPrefix)}); len(read.And(others)) > 0 {
		rules.Deny("*", "key", others)
	}
}

// listable returns the keys whose names are no secret: a list of some prefix shows them, or a rule names them.
func listable(keys consulRules) rulewriter.Names {
	var spans []policy.Span
	for p, l := range keys {
		if l.allows(levelList) {
			spans = append(spans, policy.PrefixSpan(p.name))
		} else if !p.prefix {
			spans = append(spans, p.span())
		}
	}
	return policy.Merge(spans)
}

// allowSessions grants only what the token may do on every node, because leases belong to none.
func allowSessions(rules *rulewriter.List, sessions consulRules) {
	read, write := sessions.allowed(levelRead), sessions.allowed(levelWrite)
	switch {
	case write.IsAll():
		rules.Allow("read,write", "lease", rulewriter.All)
	case read.IsAll():
		rules.Allow("read", "lease", rulewriter.All)
	}

	if (len(write) > 0 && !write.IsAll()) || (len(read) > 0 && !read.IsAll()) {
		rules.Leave(`its access to the sessions of only some nodes; grant session_prefix ""`)
	}
}

func allowServices(rules *rulewriter.List, services, nodes consulRules) {
	folded := services.folded()
	if !maps.Equal(folded, services) {
		rules.Change("its rules for services ignore case, as service names do in NekoQ")
	}

	catalog := rulewriter.One(nodesService)
	read, write := folded.allowed(levelRead).Without(catalog), folded.allowed(levelWrite).Without(catalog)
	if writableNodes := nodes.allowed(levelWrite); writableNodes.IsAll() {
		write = write.Or(catalog)
	} else if len(writableNodes) > 0 {
		rules.Change(`it cannot register or deregister nodes in the catalog, which needs write on node_prefix ""`)
	}

	// Consul hides the instances on nodes that the token may not read.
	if nodes.allowed(levelRead).IsAll() {
		read = read.Or(catalog)
	} else if len(read.Without(write)) > 0 {
		rules.Change(`it sees only the services that it may write, because it lacks read on node_prefix ""`)
		read = write
	}

	rules.Allow("read", "service", read.Without(write).Below(defaultArea))
	rules.Allow("read,write", "service", write.Below(defaultArea))
	if len(read) > 0 { // all other areas would inherit these rules
		rules.Deny("*", "service", rulewriter.All.Without(rulewriter.All.Below(defaultArea)))
	}
}
