package accesstable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/queueowner"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/state"
)

var ownedInDefaultHost = policy.PrefixSpan(queueowner.Owned)

// CheckQueueActions rejects rules with publish or consume while the cluster may have nodes that cannot parse them.
func CheckQueueActions(rules []policy.Rule, version uint32) error {
	namesQueueAction := slices.ContainsFunc(rules, func(r policy.Rule) bool { return r.NamesQueueAction })
	if namesQueueAction && version < clusterversion.QueueActions {
		return state.ErrVersionTooOld("rules with the action publish or consume", clusterversion.QueueActions, version)
	}
	return nil
}

// ForeignQueues returns the names in q that are closed because they are server-named queues of other users.
// Those need admin on all queues of the virtual host besides the permission itself, or for a read, that on all queues.
func (r *Rights) ForeignQueues(q *Question) []policy.Span {
	host, kind := policy.HostOf(q.Kind, q.Names)
	if kind != "queue" || q.Publishes {
		return nil
	}
	_, prefix := policy.InHost(host, kind)
	ownedQueues := ownedInDefaultHost
	if prefix != "" {
		ownedQueues = policy.PrefixSpan(prefix + queueowner.Owned)
	}
	if q.Names.From >= ownedQueues.To || (q.Names.To != "" && q.Names.To <= ownedQueues.From) {
		return nil
	}

	all := *q
	all.Names = policy.PrefixSpan(prefix)
	readsAll := (q.Action == auth.Read || q.Action == auth.Watch) && r.rulesAllow(&all)
	all.Action = auth.Admin
	if readsAll || r.rulesAllow(&all) {
		return nil
	}

	owned := policy.Intersect([]policy.Span{q.Names}, []policy.Span{ownedQueues})
	return policy.Subtract(owned, []policy.Span{policy.PrefixSpan(prefix + queueowner.Prefix(r.Name, r.Created))})
}

// LacksOnlyOwnership reports whether the rules allow q, but it includes ForeignQueues.
func (r *Rights) LacksOnlyOwnership(q *Question) bool {
	return r.rulesAllow(q) && len(r.ForeignQueues(q)) > 0
}
