package accesstable

import (
	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// AllowsMQTT reports whether the user's rules and those of the token allow q. MQTT's appliers call it, so a change
// of its results needs a new cluster version.
func (r *Rights) AllowsMQTT(q *policy.MQTTQuestion) bool {
	if r.Root {
		return true
	}

	allowed, byFilter := r.rules.base().AllowsMQTT(q)
	if !allowed || r.tokenRules == nil {
		return allowed
	}

	token := r.tokenRules.base()
	allowed, rule := token.AllowsMQTT(q)
	if allowed || rule != nil {
		return allowed
	}

	// "allow read *" opens nothing outside topics, but in a token it keeps what the user's filters allow.
	return byFilter != nil && q.Topic == "" && token.Allows(q.Action, "*", policy.Span{}, q.Door, q.From)
}

// DecidingMQTT returns the rule that decides q, or nil, and whether only the token's own rules deny q.
func (r *Rights) DecidingMQTT(q *policy.MQTTQuestion) (rule *policy.Rule, tokenRefuses bool) {
	if r.Root {
		return rootRule(), false
	}
	if allowed, _ := r.rules.base().AllowsMQTT(q); allowed && !r.AllowsMQTT(q) {
		return r.tokenRules.base().DecidingMQTT(q), true
	}
	return r.rules.base().DecidingMQTT(q), false
}

// DeniesFilters reports whether the user or the token has a deny rule of the kind mqtt.
func (r *Rights) DeniesFilters() bool {
	return !r.Root && (r.rules.base().DeniesFilters() || (r.tokenRules != nil && r.tokenRules.base().DeniesFilters()))
}

// UsesClientID reports whether a rule of the user or of the token on an action has the placeholder %c.
func (r *Rights) UsesClientID(a auth.Action) bool {
	if r.Root {
		return false
	}
	return r.rules.base().UsesClientID(a) || (r.tokenRules != nil && r.tokenRules.base().UsesClientID(a))
}

// setBeyondMQTT is the result of policy.BeyondMQTT for one version of the topics.
type setBeyondMQTT struct {
	topics auth.TopicMap
	set    *policy.Set
}

func (s *ruleSet) setForTopics(topics auth.TopicMap) *policy.Set {
	if cached := s.beyondMQTT.Load(); cached != nil && cached.topics == topics {
		return cached.set
	}

	set := policy.NewSet(policy.BeyondMQTT(s.parsed(), topics))
	s.beyondMQTT.Store(&setBeyondMQTT{topics, set})
	return set
}
