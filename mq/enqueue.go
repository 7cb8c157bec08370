package mq

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Enqueue publishes messages straight to a queue, through the default exchange of AMQP.
func (s *Service) Enqueue(ctx context.Context, req *api.EnqueueRequest) (*api.Published, error) {
	if err := api.CheckResourceName("queue", req.Queue); err != nil {
		return nil, err
	}

	exchange, key := vhost.Cut(req.Queue)
	messages := slices.Clone(req.Messages)
	hasIDs := false
	for i := range messages {
		m := &messages[i]
		if m.Key != "" && m.Key != key {
			return nil, withMessageNumber(i, errs.Invalid("key", m.Key, "no key: the routing key is the name of the queue"))
		}
		m.Key = key
		hasIDs = hasIDs || m.ID != ""
	}

	kind := queuetable.KindPublish
	if hasIDs || req.Delay != 0 || !req.At.IsZero() {
		kind = queuetable.KindEnqueue
	}
	publish := &api.PublishRequest{Topic: exchange, Messages: messages, Delay: req.Delay, At: req.At}
	return s.submitPublish(ctx, kind, publish, nil /* originals */)
}

// CancelEnqueued cancels a delayed message that was published straight to a queue.
func (s *Service) CancelEnqueued(ctx context.Context, req *api.CancelEnqueuedRequest) (*api.Moved, error) {
	if err := api.CheckResourceName("queue", req.Queue); err != nil {
		return nil, err
	}

	notFound := errs.New(errs.NotFound,
		"id: delayed message %s not found in queue %q; it was already delivered or cancelled, or must be cancelled in its topic", req.ID, req.Queue)
	return s.cancel(ctx, &queuetable.Cancel{Queue: req.Queue}, req.ID, notFound)
}

// delayedFilter returns a function that reports whether a list of delayed messages includes a message.
func (s *Service) delayedFilter(ctx context.Context, view *state.View, req *api.DelayedRequest) (func(*queuetable.DelayedMessage) bool, error) {
	if req.Topic != "" && req.Queue != "" {
		return nil, errs.New(errs.InvalidArgument, "topic, queue: specify only one of them").With(errs.Detail{Field: "queue"})
	}

	topics := auth.SightOf(ctx, "mq", "topic")
	readableQueues := map[string]bool{}
	return func(d *queuetable.DelayedMessage) bool {
		queue := d.Queue()
		if queue == "" {
			return req.Queue == "" && selects(req.VirtualHost, req.Topic, d.Topic) && topics.Shows(d.Topic)
		}
		if req.Topic != "" || !selects(req.VirtualHost, req.Queue, queue) || !d.IsAwaited(topology.Read(view)) {
			return false
		}

		// A list without a filter needs a permission only on topics, which must not reveal the messages of a queue.
		if _, checked := readableQueues[queue]; !checked {
			readableQueues[queue] = auth.May(ctx, s.auth, api.Peek.Needs(&api.PeekRequest{Queue: queue}))
		}
		return readableQueues[queue]
	}, nil
}

func toStoredDedupeWindow(window operation.Duration) uint64 {
	if window < 0 {
		return topology.NoDedupeWindow
	}
	return record.Millis(time.Duration(window))
}

// toAPIDedupeWindow returns 0 for the default.
func toAPIDedupeWindow(window uint64) operation.Duration {
	if window == topology.NoDedupeWindow {
		return operation.Duration(-time.Second)
	}
	return operation.Duration(record.Duration(window))
}
