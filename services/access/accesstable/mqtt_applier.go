package accesstable

import (
	"sync"

	"nekoq/services/access/policy"
)

// maxApplierTokenBytes limits the text of a token's rules in an applier, since users write those themselves. A larger
// token is judged as its user. The limit affects the results of appliers.
const maxApplierTokenBytes = 64 << 10

// ApplierRights checks MQTT's messages in an applier. That can meet every user at once, so it keeps no parsed rules
// of its own, but shares those of each role.
type ApplierRights struct {
	Weight int // of the rules; the time of a check grows with it

	directory *Directory
	roles     []string
	token     *Token // nil unless its rules apply
}

// ForApplier returns the permissions of a user or a token for an applier.
func (d *Directory) ForApplier(r *Rights) *ApplierRights {
	a := &ApplierRights{directory: d, roles: r.allRoles}
	for _, name := range r.allRoles {
		a.Weight += weightOf(d.roles[name])
	}
	if r.tokenRules != nil && bytesOf(r.Token.Rules) <= maxApplierTokenBytes {
		a.token = r.Token
		a.Weight += weightOf(Role{Rules: r.Token.Rules})
	}
	return a
}

// AllowsMQTT has the result of Rights.AllowsMQTT for a single MQTT topic, unless the user is root.
func (a *ApplierRights) AllowsMQTT(q *policy.MQTTQuestion) bool {
	d := a.directory

	var ofRoles []policy.Rule
	for _, name := range a.roles {
		rules := d.ruleCache.get(ruleSource{role: name}, a.Weight, func() ([]policy.Rule, int) {
			return rulesOf([]string{name}, d.roles), weightOf(d.roles[name])
		})
		ofRoles = q.AppendRelevant(ofRoles, rules)
	}
	if len(ofRoles) == 0 {
		return false
	}

	relevant := Rights{rules: newRuleSet(func() []policy.Rule { return ofRoles })}
	if a.token != nil {
		rules := d.ruleCache.get(ruleSource{token: a.token}, a.Weight, func() ([]policy.Rule, int) {
			return a.token.parseRules(), weightOf(Role{Rules: a.token.Rules})
		})
		relevant.tokenRules = newRuleSet(func() []policy.Rule { return q.AppendRelevant(nil, rules) })
	}
	return relevant.AllowsMQTT(q)
}

// weightOf returns the bytes of a role's rules, plus an overhead. Parsed, they take up to 30 times as much.
func weightOf(role Role) int {
	const roleOverhead, ruleOverhead = 64, 32

	weight := roleOverhead + ruleOverhead*(len(role.Rules)+len(role.Permissions)) + bytesOf(role.Rules)
	for _, p := range role.Permissions {
		weight += len(p.Key) + len(p.End)
	}
	return weight
}

func bytesOf(texts []string) (size int) {
	for _, text := range texts {
		size += len(text)
	}
	return size
}

// spareCacheWeight is the room of a ruleCache beside the rules of its largest user.
const spareCacheWeight = 2 << 20

// ruleCache shares parsed rules between users, and starts over when it is full.
type ruleCache struct {
	mu            sync.Mutex
	rules         map[ruleSource][]policy.Rule
	weight, limit int
}

// ruleSource is a role or a token.
type ruleSource struct {
	role  string
	token *Token
}

// get returns the rules of a source. userWeight is that of all sources of the user who is being checked.
func (c *ruleCache) get(source ruleSource, userWeight int, parse func() (rules []policy.Rule, weight int)) []policy.Rule {
	c.mu.Lock()
	defer c.mu.Unlock()
	if rules, isCached := c.rules[source]; isCached {
		return rules
	}

	rules, weight := parse()
	c.limit = max(c.limit, userWeight+spareCacheWeight)
	if c.rules == nil || c.weight+weight > c.limit {
		c.rules = map[ruleSource][]policy.Rule{}
		c.weight = 0
	}

	c.rules[source] = rules
	c.weight += weight
	return rules
}
