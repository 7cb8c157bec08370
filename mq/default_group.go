package mq

import (
	"context"
	"slices"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
)

// keepsDefaultGroup reports whether a queue's default group must stay when a named group is created. The applier
// would replace one that has had no message, because it does not know the consumers that wait.
func (d *consumerDirectory) keepsDefaultGroup(ctx context.Context, queue, group string) (bool, error) {
	view, err := d.view(ctx, false /* stale */)
	if err != nil {
		return false, err
	}
	_, groupExists := topology.Read(view).GetGroup(queue, group)
	_, hasDefault := topology.Read(view).GetGroup(queue, topology.DefaultGroup)
	_, hasWebhook := view.Get(topology.Webhooks, topology.GroupKey(queue, topology.DefaultGroup))
	view.Release()

	if groupExists || !hasDefault {
		return false, nil
	}
	if hasWebhook {
		return true, nil
	}

	// A queue that only the draft of a manifest has cannot have consumers yet.
	if _, exists := d.topology().GetQueue(queue); !exists {
		return false, nil
	}
	list, err := d.list(ctx, &api.ListConsumersRequest{Queue: queue})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(list.Consumers, func(c api.Consumer) bool { return c.Group == topology.DefaultGroup }), nil
}
