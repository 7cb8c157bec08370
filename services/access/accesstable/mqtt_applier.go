package accesstable

import "nekoq/services/access/policy"

// ApplierRights checks MQTT's messages in an applier. That can meet every user at once, so it keeps no parsed rules,
// but shares a digest of each role.
type ApplierRights struct {
	roles    []*policy.MQTTDigest
	token    *policy.MQTTDigest // nil without token rules
	scanWork int
}

// A unit of work takes a few microseconds. These are the bytes of rules that it scans or parses.
const (
	scannedBytesPerUnit = 2 << 10
	parsedBytesPerUnit  = 64
)

// ForApplier returns the permissions of a user or a token for an applier.
func (d *Directory) ForApplier(r *Rights) *ApplierRights {
	a := &ApplierRights{}
	bytes := 0
	for _, name := range d.GeneralRoles(r) { // the others apply only to AMQP
		role := d.roles.digest(name)
		a.roles = append(a.roles, role)
		bytes += len(name) + role.Bytes
	}
	if r.tokenRules != nil {
		a.token = r.tokenDigest()
		bytes += a.token.Bytes
	}

	a.scanWork = bytes / scannedBytesPerUnit
	return a
}

// AllowsMQTT has the result of Rights.AllowsMQTT for a single MQTT topic, unless the user is root. The units of work
// depend only on the rules and on q.
func (a *ApplierRights) AllowsMQTT(q *policy.MQTTQuestion) (allowed bool, work int) {
	var ofRoles, ofToken []policy.Rule
	for _, role := range a.roles {
		ofRoles = role.AppendRelevant(ofRoles, q)
	}
	if len(ofRoles) == 0 {
		return false, a.scanWork
	}

	relevant := Rights{rules: newRuleSet(func() []policy.Rule { return ofRoles })}
	if a.token != nil {
		ofToken = a.token.AppendRelevant(nil, q)
		relevant.tokenRules = newRuleSet(func() []policy.Rule { return ofToken })
	}
	return relevant.AllowsMQTT(q), a.scanWork + (bytesOf(ofRoles)+bytesOf(ofToken))/parsedBytesPerUnit
}

func bytesOf(rules []policy.Rule) (size int) {
	for i := range rules {
		size += len(rules[i].Text)
	}
	return size
}
