package mq

import (
	"context"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/internal/table/topology"
)

// The receiver of an aborted request may still handle it, and then gets its message twice. So a node that loses the
// leadership or begins to stop only takes no more messages. The next leader cannot take those of the running
// requests, which stay held for the webhook's timeout.

// startSender returns a running sender, or nil if the node is stopping. It takes messages until term ends.
func (h *webhooks) startSender(term context.Context, key groupKey, hook topology.Webhook, replaced *sender) *sender {
	h.startMu.Lock()
	defer h.startMu.Unlock()
	if h.taking.Err() != nil {
		return nil
	}

	w := newSender(term, h, key, hook)
	h.senders.Go(func() {
		defer context.AfterFunc(h.taking, w.stop)()
		defer context.AfterFunc(h.sending, w.abort)()
		w.run(replaced)
	})
	return w
}

// StopWebhooks makes this node start no more requests of webhooks, for good. It does not wait for the running ones.
func (s *Service) StopWebhooks() {
	s.webhooks.startMu.Lock()
	defer s.webhooks.startMu.Unlock()
	s.webhooks.stopTaking()
}

// AwaitWebhooks follows StopWebhooks. It returns when the outcomes of the running requests are stored, or ctx ends.
func (s *Service) AwaitWebhooks(ctx context.Context) { _ = wake.WaitGroup(ctx, &s.webhooks.senders) }

// returnTimeout limits the wait for the messages of aborted requests to return to their queues, which needs a leader.
const returnTimeout = 2 * time.Second

// abortWebhooks ends the requests that are still running when the node closes.
func (s *Service) abortWebhooks(ctx context.Context) {
	s.StopWebhooks()
	s.webhooks.abort()

	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	s.AwaitWebhooks(ctx)
}
