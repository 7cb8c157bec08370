package mq

import (
	"context"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/console"
	"nekoq/services/owner"
)

// checkWebhookOwner returns an error unless the webhook's owner still has permission to set it.
func (s *Service) checkWebhookOwner(queue string, hook *topology.Webhook) error {
	return s.owners.Check(hook.EffectiveOwner(), api.SetWebhook.Needs(&api.Webhook{Queue: queue})...)
}

// awaitOwner blocks while the webhook's owner lacks permission, which leaves the messages in the queue.
// It returns false if the sender is stopped.
func (w *sender) awaitOwner() bool {
	for w.ctx.Err() == nil {
		changed := w.s.owners.Changed()
		if w.s.checkWebhookOwner(w.key.queue, &w.hook) == nil {
			return true
		}
		select {
		case <-changed:
		case <-w.ctx.Done():
		}
	}
	return false
}

// blockedNotices reports the webhooks that their owners may no longer run.
func (s *Service) blockedNotices(ctx context.Context) (notices []console.Notice) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	// Ignore the error: the leader logs corrupt rows.
	_ = topology.ScanWebhooks(view, func(queue, group string, hook topology.Webhook) {
		if err := s.checkWebhookOwner(queue, &hook); err != nil {
			notices = append(notices, owner.Notice("webhook "+groupLabel(queue, group), "/portal/messages/webhooks", err))
		}
	})
	return notices
}
