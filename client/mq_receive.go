package client

import (
	"context"
	"math/rand/v2"
	"time"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

const (
	// firstTakeIDs is so large that the subscriptions of a process, which share a consumer ID, use different numbers.
	firstTakeIDs = 1 << 40
	// lastTakeTimeout limits how long a subscription that ends waits to return the messages of its canceled take.
	lastTakeTimeout = time.Second
)

// receiver sends the takes of a subscription, one at a time. It numbers every attempt, so that the next one can
// return the messages of a response that was lost. They would otherwise wait for their deadline.
type receiver struct {
	mq      MQ
	request TakeMessages // the fields that all takes share

	lastID     uint64
	unanswered uint64 // attempts up to lastID
}

func newReceiver(m MQ, s *Subscription) *receiver {
	return &receiver{mq: m, lastID: rand.Uint64N(firstTakeIDs), request: TakeMessages{
		Queue: s.Queue, Group: s.Group, AckWait: operation.Duration(s.AckWait), Member: s.Member, ConsumerID: consumerID(),
	}}
}

// take waits for up to limit messages.
func (r *receiver) take(ctx context.Context, limit int) (api.Taken, error) {
	ctx, cancel := context.WithTimeout(ctx, receiveWait+r.mq.c.cfg.Timeout)
	defer cancel()

	request := r.request
	request.Max, request.Wait = limit, operation.Duration(receiveWait)
	return r.sendNumbered(ctx, request)
}

// returnUnanswered ends a subscription whose last take was canceled, perhaps while its response was on the way.
func (r *receiver) returnUnanswered(ctx context.Context) {
	if r.unanswered == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastTakeTimeout)
	defer cancel()

	request := r.request
	request.ReturnOnly = true
	_, _ = r.sendNumbered(ctx, request) // if it fails, the messages time out
}

func (r *receiver) sendNumbered(ctx context.Context, request TakeMessages) (api.Taken, error) {
	attempts := retrier{c: r.mq.c, req: wire.Request{Method: api.Take.Method}, avoidsBehind: true}
	var response []byte
	err := attempts.retry(ctx, func(ep *endpoint) (err error) {
		r.lastID++
		request.TakeID, request.LostTakes = r.lastID, r.unanswered
		r.unanswered++

		if attempts.req.Payload, err = encodeRequest(&request); err != nil {
			return err
		}
		response, err = attempts.attempt(ctx, ep)
		return err
	})
	if err != nil {
		return api.Taken{}, err
	}

	var taken api.Taken
	if err := operation.Decode(response, &taken); err != nil {
		return api.Taken{}, err
	}
	r.unanswered = 0
	return taken, nil
}
