package mq

import (
	"nekoq/mq/internal/table/topology"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// OwnedWork returns the webhooks of a state with their owners.
func OwnedWork(view *state.View) (all []owner.Work, err error) {
	err = topology.ScanWebhooks(view, func(queue, group string, hook topology.Webhook) {
		all = append(all, owner.Work{Subject: "webhook " + groupLabel(queue, group), Owner: hook.EffectiveOwner()})
	})
	return all, err
}
