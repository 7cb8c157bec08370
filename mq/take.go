package mq

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"strconv"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// maxTakeBytes limits the total size of the messages in one response. A single message may exceed it.
const maxTakeBytes = 4 << 20

// Take receives messages from a consumer group, and waits up to req.Wait for the first one. While it
// waits, it also receives at_most_once messages and group requests.
func (s *Service) Take(ctx context.Context, req *api.TakeRequest) (*api.Taken, error) {
	c := s.sessions.open(groupKey{req.Queue, req.Group}, req.Member, originOf(ctx))
	taken, err := s.take(ctx, c, maxTakeBytes, req)
	if err == nil {
		taken.NoPrefetch = queuetable.PrefetchHarms(s.topology(), req.Queue, req.Group)
	}

	switch {
	case err != nil && errors.Is(ctx.Err(), context.Canceled):
		s.sessions.remove(c)
	case err != nil || req.Wait == 0:
		s.sessions.close(c, time.Time{})
	default:
		s.sessions.close(c, s.lingerUntil(c))
	}
	return taken, err
}

// PullBytes is Pull with a limit on the stored size of the messages, or 0. The first message may exceed it.
func (s *Service) PullBytes(ctx context.Context, address string, maxBytes uint64, req *api.TakeRequest) (*api.Taken, error) {
	c := s.sessions.open(groupKey{req.Queue, req.Group}, req.Member, origin{protocolNATS, address})
	defer s.sessions.close(c, time.Time{})
	return s.take(ctx, c, min(cmp.Or(maxBytes, maxTakeBytes), maxTakeBytes), req)
}

func (s *Service) take(ctx context.Context, c *session, maxBytes uint64, req *api.TakeRequest) (*api.Taken, error) {
	if req.Max < 0 || req.Max > queuetable.MaxTake {
		return nil, errs.Invalid("max", req.Max, "1 to "+itoa(queuetable.MaxTake))
	}
	if maxWait := s.cfg.Load().MaxWait; req.Wait < 0 || time.Duration(req.Wait) > maxWait {
		return nil, errs.Invalid("wait", req.Wait, "0s to mq.max_wait = "+maxWait.String())
	}
	if req.AckWait < 0 {
		return nil, errs.Invalid("ack_wait", req.AckWait, "0s or more")
	}
	if err := checkTakeID(req); err != nil {
		return nil, err
	}

	if account := memory.FromContext(ctx); account != nil && req.Wait > 0 && c.key.protocol != protocolNATS { // the listener counts pulls
		user := auth.FromContext(ctx).Name
		if err := account.Budget.AddWaiter(user); err != nil {
			return nil, err
		}
		defer account.Budget.RemoveWaiter(user)
	}

	if req.ReturnOnly {
		return &api.Taken{Messages: []api.Message{}}, s.pools.returnLostTakes(ctx, req)
	}

	w := &waiter{session: c, permit: auth.FromContext(ctx).Permit, result: make(chan delivery, 1), worker: queuetable.Worker{
		Name: req.Member, MaxMessages: uint64(cmp.Or(req.Max, 1)), MaxBytes: maxBytes, HeldFor: record.Millis(time.Duration(req.AckWait)),
		Holder: queuetable.HolderOf(req.ConsumerID), TakeID: req.TakeID,
	}}
	if req.Wait > 0 {
		w.deadline = s.clock.Now().Add(time.Duration(req.Wait))
	}
	key := groupKey{req.Queue, req.Group}
	var direct *directReceiver
	var bindingsChanged <-chan struct{}
	var groupRequests <-chan *api.Message
	if req.Wait > 0 {
		direct, bindingsChanged = s.receivers.acquire(key)
		member := s.members.beginWait(key, req.Member)
		defer s.members.endWait(member)
		groupRequests = member.requests
	}
	defer func() { s.receivers.release(key, direct) }()

	// Stored messages must wait until those of lost takes are back, which needs a leader. The others do not.
	leave := func() {}
	defer func() { leave() }()
	var returned <-chan error
	if req.LostTakes == 0 {
		leave = s.pools.join(key, w)
	} else {
		returning, stop := context.WithCancel(ctx)
		defer stop()
		returned = s.pools.beginReturn(returning, req)
	}

	for {
		select {
		case err := <-returned:
			if err != nil {
				return nil, err
			}
			leave = s.pools.join(key, w)
		case d := <-w.result:
			if d.err != nil {
				return nil, d.err
			}
			return s.pools.deliver(ctx, req.Queue, &d)
		case m := <-direct.incoming():
			if s.topology().IsPaused(req.Queue, req.Group) {
				continue // it was buffered before the pause, and is lost like those that are sent during it
			}
			if err := w.permit.Check(); err != nil {
				direct.offer(m) // to the other consumers
				return nil, s.pools.abandon(req.Queue, w, err)
			}
			return s.takeDirect(ctx, req.Queue, w, direct, m, cmp.Or(req.Max, 1))
		case m := <-groupRequests:
			return s.takeDirect(ctx, req.Queue, w, nil, m, cmp.Or(req.Max, 1))
		case <-bindingsChanged:
			s.receivers.release(key, direct)
			direct, bindingsChanged = s.receivers.acquire(key)
		case <-ctx.Done():
			return nil, s.pools.abandon(req.Queue, w, ctx.Err())
		}
	}
}

// abandonTimeout limits the wait for a take, which takes longer without a leader.
const abandonTimeout = 2 * time.Second

// abandon ends a wait and returns cause. Messages that were taken for the waiter go back first, so that no
// later message overtakes them when the caller retries, and a node that stops does not leave them held.
func (ps *poolSet) abandon(queue string, w *waiter, cause error) error {
	if !w.claim() {
		ps.returnMessages(queue, <-w.result)
	} else if done := w.lastTake.Load(); done != nil {
		wake.Notify(w.wakePool) // it withdraws a take that the leader holds
		sleep.Unless(*done, abandonTimeout)
	}
	return cause
}

// deliver builds the response for a delivery. It requeues the messages if the caller has disconnected or
// lost its access, or the node is overloaded. That happens before the caller can retry, so that no
// later message overtakes them.
func (ps *poolSet) deliver(ctx context.Context, queue string, d *delivery) (*api.Taken, error) {
	taken, err := ps.readDelivery(ctx, d)
	assigned := *d
	switch denied := auth.FromContext(ctx).Permit.Check(); {
	case denied != nil:
		ps.returnMessages(queue, assigned)
		return nil, denied
	case err == nil:
		memory.FromContext(ctx).OnDiscard(func() { ps.returnMessages(queue, assigned) })
	case ctx.Err() != nil, errs.From(err).Retryable():
		ps.returnMessages(queue, assigned)
	}
	return taken, err
}

// readDelivery reads the messages of a delivery. A stale read suffices, because this node has applied the take.
func (ps *poolSet) readDelivery(ctx context.Context, d *delivery) (*api.Taken, error) {
	resp := &api.Taken{Messages: make([]api.Message, 0, len(d.messages)), Paused: d.taken.Paused}
	if len(d.messages) == 0 {
		return resp, nil
	}

	view, err := ps.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	reserved := false
	err = queuetable.ScanTaken(view, d.taken.Group, d.messages, func(item queuetable.Delivery, entry *queuetable.Entry, stored []byte) error {
		// Reserve an estimate for the whole response in one step, so that the request can wait for the memory.
		if len(stored)*len(d.messages) > memory.Small && !reserved {
			if err := memory.Reserve(ctx, min(len(stored)*len(d.messages), max(len(stored), maxTakeBytes))); err != nil {
				return err
			}
			reserved = true
		}

		message, err := toAPIMessage(item.ID, entry, stored)
		if err != nil {
			return err
		}
		message.Attempt, message.Priority, message.AckWait = item.Attempt, int(item.Priority), operation.Duration(record.Duration(item.HeldFor))
		message.Receipt = formatReceipt(queuetable.Receipt{Group: d.taken.Group, Priority: item.Priority, ID: item.ID, Token: d.taken.Token})
		if entry.Order != 0 {
			message.Order = strconv.FormatUint(entry.Order, 36)
		}
		resp.Messages = append(resp.Messages, *message)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func formatReceipt(r queuetable.Receipt) string {
	return base64.RawURLEncoding.EncodeToString(queuetable.AppendReceipt(make([]byte, 0, 32), r))
}

func parseReceipt(text string) (queuetable.Receipt, error) {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	r, ok := queuetable.ReadReceipt(raw)
	if err != nil || !ok {
		return r, errs.Invalid("receipts", text, "the receipt of a received message")
	}
	return r, nil
}
