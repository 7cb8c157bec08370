package operation

import (
	"context"
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// reserveResponse reserves the memory for encoding the response of a read. It is too late to reject a
// write, so a write with a large response must reserve before it proposes.
func reserveResponse(ctx context.Context, op *Operation, response any) error {
	if op.Effect >= Write || op.append != nil { // AppendTo handlers make their own reservations
		return nil
	}
	if k, ok := response.(interface{ KeptJSON() []byte }); ok && k.KeptJSON() != nil {
		return nil // all callers share its encoding
	}

	account := memory.FromContext(ctx)
	if account == nil {
		return nil
	}
	return account.Cover(memory.SizeOf(response))
}

// MaxResponseBytes bounds a response that has neither pages nor a limit of its own.
const MaxResponseBytes = 64 << 20

// ResponseTooLarge is the error of a response that would exceed limit bytes. help names the way out.
func ResponseTooLarge(limit int64, help string) error {
	return errs.New(errs.TooLarge, "the response would exceed the limit of %d bytes; %s", limit, help).
		With(errs.Detail{Field: errs.ResponseField, Limit: strconv.FormatInt(limit, 10) + " bytes", Help: help})
}

// ResponseLimit bounds the responses of the steps of a transaction together. A transaction can be
// rejected only before it is proposed, so a step declares the size of its response before it submits
// its command, with ExpectResponse. The steps take turns, and need no lock.
type ResponseLimit struct {
	limit, size int
	binary      bool
	final       bool
}

type responseLimitKey struct{}

// NewResponseLimit returns a limit in bytes on responses, which are measured in the client port's
// encoding if binary is set and as JSON otherwise.
func NewResponseLimit(limit int, binary bool) *ResponseLimit {
	return &ResponseLimit{limit: limit, binary: binary}
}

// NewContext returns the context for the steps.
func (l *ResponseLimit) NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, responseLimitKey{}, l)
}

// Add counts n bytes. It fails when the limit is exceeded, unless Finish was called.
func (l *ResponseLimit) Add(n int) error {
	if l.size += n; l.size > l.limit && !l.final {
		return ResponseTooLarge(int64(l.limit), "use fewer steps, or request less data in them")
	}
	return nil
}

// Finish ends the counting, because the transaction is about to be proposed.
func (l *ResponseLimit) Finish() { l.final = true }

// ExpectResponse declares the approximate size of a step's response, as JSON and in the client port's
// encoding. It does nothing outside a transaction.
func ExpectResponse(ctx context.Context, json, binary int) error {
	l, ok := ctx.Value(responseLimitKey{}).(*ResponseLimit)
	switch {
	case !ok:
		return nil
	case l.binary:
		return l.Add(binary)
	}
	return l.Add(json)
}
