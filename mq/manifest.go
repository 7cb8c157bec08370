package mq

import (
	"context"
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// RequireEmpty submits the condition that a topic, a queue or a virtual host is empty. One name is given.
// It fails with failed_precondition, and checks no permission.
func RequireEmpty(ctx context.Context, p replica.Proposer, topic, queue, virtualHost string) error {
	return replica.Step(p, table.KindRequireEmpty, &table.RequireEmpty{Topic: topic, Queue: queue, VirtualHost: virtualHost})(ctx)
}

// DeclaredBy reports whether a topic or a queue has settings that only AMQP or JetStream clients can declare.
func DeclaredBy(v *state.View, topic, queue string) (amqp, jetStream bool) {
	topo := topology.Read(v)
	t, _ := topo.GetTopic(topic)
	q, _ := topo.GetQueue(queue)
	groups := topo.GroupsOf(queue)
	onlyConsumers := len(groups) > 0 && !slices.ContainsFunc(groups, func(g topology.NamedGroup) bool { return g.Consumer == nil })
	onlyConfigured := q.AMQP != nil && len(q.AMQP.Arguments) == 0 && q.AMQP.MaxPriority == stored.MaxPriority // see ConfigureQueue
	return t.Exchange != nil || (q.AMQP != nil && !onlyConfigured), t.Stream != nil || onlyConsumers
}

// OmitsPinnedDeadLimits reports whether a queue has dead-letter limits from an upgrade, and spec differs from them only by
// leaving some out.
func OmitsPinnedDeadLimits(v *state.View, queue string, spec *api.QueueSpec) bool {
	q, _ := topology.Read(v).GetQueue(queue)
	given := deadLimitsOf(spec)
	return q.WithPinnedDeadLimits(given) != given
}

// VirtualHostNames returns the virtual hosts that are not being deleted.
func VirtualHostNames(v *state.View) (names []string) {
	for name, host := range topology.Read(v).VirtualHosts() {
		if !host.Deleting {
			names = append(names, name)
		}
	}
	return names
}

// HasPreviousSecret reports whether the webhook of a consumer group has a second signing key, which no response shows.
func HasPreviousSecret(v *state.View, queue, group string) (bool, error) {
	hook, _, err := statetable.Read[topology.Webhook](v, topology.Webhooks, topology.GroupKey(queue, group))
	return hook.PreviousSecret != "", err
}

// CountEventLogs returns the number of topics that are event logs.
func CountEventLogs(v *state.View) (n uint64) {
	for _, topic := range topology.Read(v).Topics() {
		if topic.Log {
			n++
		}
	}
	return n
}
