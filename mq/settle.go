package mq

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

var actions = map[string]queuetable.Action{
	api.Ack:     queuetable.Ack,
	api.Retry:   queuetable.Retry,
	api.Extend:  queuetable.Extend,
	api.Reject:  queuetable.Reject,
	api.Release: queuetable.Release,
	api.Return:  queuetable.Return,
}

// Settle applies an action, such as ack or retry, to received messages. Rejected receipts are listed in
// the response, except that a request with a single receipt fails with an error.
func (s *Service) Settle(ctx context.Context, req *api.SettleRequest) (*api.Settled, error) {
	action, known := actions[req.Action]
	if !known {
		return nil, errs.Invalid("action", req.Action, "ack, retry, return, extend, reject or release")
	}
	if len(req.Receipts) == 0 || len(req.Receipts) > queuetable.MaxSettle {
		return nil, errs.Invalid("receipts", len(req.Receipts), "1 to "+itoa(queuetable.MaxSettle)+" receipts")
	}
	if req.Delay < 0 && req.Action != api.Retry {
		return nil, errs.Invalid("delay", req.Delay, "0s or more")
	}
	if len(req.Reason) > 256 {
		return nil, errs.Invalid("reason", req.Reason[:32]+"...", "at most 256 bytes")
	}

	receipts := storedReceipts(req.Receipts)
	if len(receipts) == 0 {
		return &api.Settled{}, nil
	}
	delay := uint64(queuetable.ByQueue)
	if req.Delay >= 0 {
		delay = record.Millis(time.Duration(req.Delay))
	}
	settle := queuetable.Settle{Queue: req.Queue, Action: action, Delay: delay, Reason: req.Reason, Receipts: make([]queuetable.Receipt, len(receipts))}
	for i, receipt := range receipts {
		var err error
		if settle.Receipts[i], err = parseReceipt(receipt); err != nil {
			return nil, err
		}
	}
	stored, _, err := replica.SubmitFor[queuetable.Settled](ctx, s.replica, queuetable.KindSettle, &settle)
	if err != nil {
		return nil, err
	}
	s.settled.Notify()

	resp := &api.Settled{}
	for _, rejected := range stored.Rejected {
		code := errs.NotFound
		if rejected.Reason == queuetable.Passed {
			code = errs.StaleToken
		}
		resp.Refused = append(resp.Refused, api.Refused{Receipt: receipts[rejected.Index], Code: string(code)})
	}
	if len(receipts) == 1 && len(resp.Refused) == 1 {
		return nil, receiptError(errs.Code(resp.Refused[0].Code), receipts[0])
	}
	return resp, nil
}

// storedReceipts filters out the receipts of direct messages, which need no settling.
func storedReceipts(receipts []string) []string {
	direct := func(receipt string) bool { return strings.HasPrefix(receipt, streams.DirectReceiptPrefix) }
	if !slices.ContainsFunc(receipts, direct) {
		return receipts
	}
	return slices.DeleteFunc(slices.Clone(receipts), direct)
}

func receiptError(code errs.Code, receipt string) error {
	detail := errs.Detail{Field: "receipts", Value: receipt}
	if code == errs.StaleToken {
		return errs.New(code,
			"ack_wait expired and the message was redelivered to another consumer; use a longer ack_wait, or extend it in time").With(detail)
	}
	return errs.New(code, "the message was already acknowledged, expired or purged").With(detail)
}
