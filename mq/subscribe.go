package mq

import (
	"cmp"
	"context"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

const defaultPrefetch = 32

// Subscribe gives messages as they come, at most prefetch at a time.
func (s *Service) Subscribe(_ context.Context, r *api.SubscribeRequest) (operation.Source[api.Taken], error) {
	if r.Prefetch < 0 || r.Prefetch > table.MaxTake {
		return nil, errs.Invalid("prefetch", r.Prefetch, "1 to "+text(table.MaxTake))
	}
	return &subscription{s: s, r: *r, prefetch: cmp.Or(r.Prefetch, defaultPrefetch)}, nil
}

// subscription takes messages for one reader.
type subscription struct {
	s        *Service
	r        api.SubscribeRequest
	prefetch int
	held     []table.Receipt
}

// settlePoll is how often a full subscription looks whether messages were settled through
// another node. What this node settled it knows at once.
const settlePoll = 200 * time.Millisecond

// Next implements operation.Source.
func (b *subscription) Next(ctx context.Context) (*api.Taken, error) {
	room, err := longpoll.Until(ctx, b.room)
	if err != nil {
		return nil, err
	}

	// A take both reads and waits, so a long poll begins with one that its wait cannot cancel.
	if request := longpoll.ReadContext(ctx); request != ctx && b.hasReady(request) {
		if taken, err := b.take(request, room, 0); taken != nil || err != nil {
			return taken, err
		}
	}

	wait := min(time.Minute, b.s.cfg.Load().MaxWait)
	for {
		if taken, err := b.take(ctx, room, wait); taken != nil || err != nil {
			return taken, err
		}
	}
}

// room returns how many more messages the reader may hold.
func (b *subscription) room(ctx context.Context) (int, longpoll.Wait, error) {
	settled := b.s.settled.next()
	if err := b.forgetSettled(ctx); err != nil {
		return 0, nil, err
	}
	if len(b.held) >= b.prefetch {
		return 0, longpoll.SignalOrAfter(settled, clock.System(), settlePoll), nil
	}
	return b.prefetch - len(b.held), nil, nil
}

// hasReady reports whether this node knows of messages to take. It saves the poll of an empty queue a write.
func (b *subscription) hasReady(ctx context.Context) bool {
	view, err := b.s.view(ctx, true)
	if err != nil {
		return false // the take that waits reports it
	}
	defer view.Release()

	group, found := table.ReadTopology(view).GetGroup(b.r.Queue, b.r.Group)
	if !found || group.Paused {
		return false
	}
	ready, _ := table.Deliverable(view, group.Number, uint64(b.s.clock.Now().UnixMilli()))
	return ready
}

// take receives up to n messages and remembers their receipts. It returns nil if none came in time.
func (b *subscription) take(ctx context.Context, n int, wait time.Duration) (*api.Taken, error) {
	taken, err := b.s.Take(ctx, &api.TakeRequest{
		Queue: b.r.Queue, Group: b.r.Group, Max: n, Wait: operation.Duration(wait), AckWait: b.r.AckWait, Member: b.r.Member,
	})
	if err != nil || len(taken.Messages) == 0 {
		return nil, err
	}

	for i := range taken.Messages {
		if receipt, err := parseReceipt(taken.Messages[i].Receipt); err == nil {
			b.held = append(b.held, receipt)
		}
	}
	return taken, nil
}

// forgetSettled drops the receipts of messages that the reader has no more.
func (b *subscription) forgetSettled(ctx context.Context) error {
	if len(b.held) == 0 {
		return nil
	}

	if b.r.AutoAck { // the reader has had what was given before
		_, _, err := replica.SubmitFor[table.Settled](ctx, b.s.replica, table.KindSettle, &table.Settle{Action: table.Ack, Receipts: b.held})
		if err == nil {
			b.held = nil
		}
		return err
	}

	view, err := b.s.view(ctx, true)
	if err != nil {
		return err
	}
	defer view.Release()

	still := b.held[:0]
	for _, receipt := range b.held {
		if table.IsHeld(view, receipt) {
			still = append(still, receipt)
		}
	}
	b.held = still
	return nil
}

// Close implements operation.Source. What the reader has not settled comes again when its time
// is over: it may still be at it.
func (b *subscription) Close() {}
