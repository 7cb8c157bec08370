package accesstable

import (
	"slices"
	"strings"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// RabbitMQ's permissions translate to more than they mean. Its configure becomes admin and delete, which also purge a
// queue and give an exchange an alternate, whereas RabbitMQ demands read for both. No rule can say that, and NekoQ's
// own rules keep their meaning, so the difference is made when a request is checked.

// LacksRabbitRead reports whether only translated permissions of RabbitMQ allow q, and the user may not read its names.
func (r *Rights) LacksRabbitRead(q *Question) bool {
	if r.Root {
		return false
	}

	rules := r.rules.setFor(q)
	if !rules.Allows(q.Action, q.Kind, q.Names, q.Door, q.From) {
		return false
	}
	if rules.Allows(auth.Watch, q.Kind, q.Names, q.Door, q.From) { // all that RabbitMQ's read becomes includes watch
		return false
	}
	return !r.ownRules.setFor(q).Allows(q.Action, q.Kind, q.Names, q.Door, q.From)
}

// withoutTranslated returns the rules without those that stand for RabbitMQ's configure and write.
func (s *roleSet) withoutTranslated(rules []policy.Rule) []policy.Rule {
	return slices.DeleteFunc(slices.Clone(rules), func(rule policy.Rule) bool {
		role, isStored := s.rows.Get(rule.Role)
		if !isStored {
			return false
		}
		isFromRabbitMQ := role.Grant.User != "" || strings.HasPrefix(role.Origin, RabbitOrigin)
		return isFromRabbitMQ && looksTranslated(rule.Text)
	})
}

// looksTranslated tells a translation's rules from those that an operator has added to its role.
func looksTranslated(rule string) bool {
	hasActions := strings.HasPrefix(rule, "allow admin,delete ") || strings.HasPrefix(rule, "allow write ")
	return hasActions && strings.HasSuffix(rule, " via amqp")
}
