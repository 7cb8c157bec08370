package mq

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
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
	if err := checkSettle(ctx, req); err != nil {
		return nil, err
	}
	receipts := storedReceipts(req.Receipts)
	if len(receipts) == 0 {
		return &api.Settled{}, nil
	}

	settle, err := s.settleCommand(ctx, req, receipts)
	if err != nil {
		return nil, err
	}
	stored, _, err := replica.SubmitFor[queuetable.Settled](ctx, s.replica, queuetable.KindSettle, settle)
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

func checkSettle(ctx context.Context, req *api.SettleRequest) error {
	_, isKnown := actions[req.Action]
	isFailure := req.Action == api.Retry || req.Action == api.Reject

	switch {
	case !isKnown:
		return errs.Invalid("action", req.Action, "ack, retry, return, extend, reject or release")
	case len(req.Receipts) == 0 || len(req.Receipts) > queuetable.MaxSettle:
		return errs.Invalid("receipts", len(req.Receipts), "1 to "+itoa(queuetable.MaxSettle)+" receipts")
	case req.Delay < 0 && req.Action != api.Retry:
		return errs.Invalid("delay", req.Delay, "0s or more")
	case len(req.Reason) > 256:
		return errs.Invalid("reason", req.Reason[:32]+"...", "at most 256 bytes")
	case len(req.Stack) > queuetable.MaxStackBytes:
		return errs.Invalid("stack", len(req.Stack), "at most "+itoa(queuetable.MaxStackBytes)+" bytes")
	case req.Stack != "" && !isFailure:
		return errMisplaced("stack", "it applies only to retry and reject, not to "+req.Action)
	case req.Late && req.Action != api.Ack:
		return errMisplaced("late", "it applies only to ack, not to "+req.Action)
	case req.Late && replica.IsStep(ctx):
		return errMisplaced("late", "a transaction needs the receipt of the latest delivery, or its other steps could be applied twice")
	case len(req.Unstarted) > 0 && !req.Late:
		return errMisplaced("unstarted", "it applies only together with late")
	}
	return nil
}

func errMisplaced(field, why string) error {
	return errs.New(errs.InvalidArgument, "%s: %s; omit it", field, why).With(errs.Detail{Field: field})
}

// settleCommand converts a request that has passed checkSettle.
func (s *Service) settleCommand(ctx context.Context, req *api.SettleRequest, receipts []string) (_ *queuetable.Settle, err error) {
	settle := &queuetable.Settle{Queue: req.Queue, Action: actions[req.Action], Delay: queuetable.ByQueue, Reason: req.Reason}
	if req.Delay >= 0 {
		settle.Delay = record.Millis(time.Duration(req.Delay))
	}
	if settle.Receipts, err = parseReceipts("receipts", receipts); err != nil {
		return nil, err
	}
	if req.Stack == "" && !req.Late {
		return settle, nil
	}

	// During a rolling upgrade the outcome must still be stored, so these fields are left out and not rejected.
	version, err := replica.Read(ctx, s.replica, replica.Stale, (*state.View).ClusterVersion)
	if err != nil {
		return nil, err
	}
	if version >= clusterversion.HandlerStacks {
		settle.Stack = req.Stack
	}
	if version >= clusterversion.CompletedWork {
		settle.Late = req.Late
		settle.Unstarted, err = parseReceipts("unstarted", storedReceipts(req.Unstarted))
	}
	return settle, err
}

func parseReceipts(field string, texts []string) (_ []queuetable.Receipt, err error) {
	receipts := make([]queuetable.Receipt, len(texts))
	for i, text := range texts {
		if receipts[i], err = parseReceipt(text); err != nil {
			return nil, errs.Invalid(field, text, "the receipt of a received message")
		}
	}
	return receipts, nil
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
