package mq

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

var actions = map[string]table.Action{api.Ack: table.Ack, api.Retry: table.Retry, api.Extend: table.Extend, api.Reject: table.Reject, api.Release: table.Release, api.Return: table.Return}

// Settle carries out what workers say of their messages. Of a single receipt that does not
// count it fails, of several it tells which.
func (s *Service) Settle(ctx context.Context, r *api.SettleRequest) (*api.Settled, error) {
	action, known := actions[r.Action]
	if !known {
		return nil, errs.Invalid("action", r.Action, "ack, retry, return, extend, reject or release")
	}
	if len(r.Receipts) == 0 || len(r.Receipts) > table.MaxSettle {
		return nil, errs.Invalid("receipts", len(r.Receipts), "1 to "+text(table.MaxSettle)+" receipts")
	}
	if r.Delay < 0 && r.Action != api.Retry {
		return nil, errs.Invalid("delay", r.Delay, "0s or more")
	}
	if len(r.Reason) > 256 {
		return nil, errs.Invalid("reason", r.Reason[:32]+"...", "at most 256 bytes")
	}

	receipts := storedReceipts(r.Receipts)
	if len(receipts) == 0 {
		return &api.Settled{}, nil
	}
	delay := uint64(table.ByQueue)
	if r.Delay >= 0 {
		delay = millis(time.Duration(r.Delay))
	}
	settle := table.Settle{Queue: r.Queue, Action: action, Delay: delay, Reason: r.Reason, Receipts: make([]table.Receipt, len(receipts))}
	for i, receipt := range receipts {
		var err error
		if settle.Receipts[i], err = parseReceipt(receipt); err != nil {
			return nil, err
		}
	}
	stored, _, err := replica.SubmitFor[table.Settled](ctx, s.replica, table.KindSettle, &settle)
	if err != nil {
		return nil, err
	}
	s.settled.tell()

	answer := &api.Settled{}
	for _, refusal := range stored.Refused {
		code := errs.NotFound
		if refusal.Why == table.Passed {
			code = errs.StaleToken
		}
		answer.Refused = append(answer.Refused, api.Refused{Receipt: receipts[refusal.Place], Code: string(code)})
	}
	if len(receipts) == 1 && len(answer.Refused) == 1 {
		return nil, refusedError(errs.Code(answer.Refused[0].Code), receipts[0])
	}
	return answer, nil
}

// storedReceipts leaves out those of messages that were never stored: there is nothing to settle.
func storedReceipts(receipts []string) []string {
	direct := func(receipt string) bool { return strings.HasPrefix(receipt, directReceiptPrefix) }
	if !slices.ContainsFunc(receipts, direct) {
		return receipts
	}
	return slices.DeleteFunc(slices.Clone(receipts), direct)
}

func refusedError(code errs.Code, receipt string) error {
	detail := errs.Detail{Field: "receipts", Value: receipt}
	if code == errs.StaleToken {
		return errs.New(code, "ack_wait expired and the message was redelivered to another consumer; use a longer ack_wait, or extend it in time").With(detail)
	}
	return errs.New(code, "the message was already acknowledged, expired or purged").With(detail)
}

// notifier wakes all who wait for something that has just happened on this node.
type notifier struct {
	mu sync.Mutex
	c  chan struct{}
}

// next gives a channel that is closed by the next tell.
func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.c == nil {
		n.c = make(chan struct{})
	}
	return n.c
}

func (n *notifier) tell() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.c != nil {
		close(n.c)
		n.c = nil
	}
}
