package wire

import (
	"context"
	"errors"
	"sync"

	"nekoq/internal/latency"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/memory"
)

// call is a request in progress on the server, and also its handler's context. It provides the deadline,
// cancellation and context values in one allocation. It has no timer, because the connection sweeps all
// deadlines. Calls are not pooled, since a handler may retain its context.
type call struct {
	link.Context
	sc        *serverConn
	method    *method
	id        uint32
	start     int64 // link.Nano()
	requestID command.RequestID
	req       *buffer
	account   memory.Account
	wait      latency.Wait

	mu          sync.Mutex
	credit      int64         // bytes that a stream may still send
	creditAdded chan struct{} // capacity 1; nil unless the call is a stream
}

// requestIDKey is package command's unexported context key for the request ID.
var requestIDKey = link.KeyOf(func(ctx context.Context) { command.RequestIDFrom(ctx) })

type messagesKey struct{}

// RequireSupportedClient rejects what a Go client or CLI from before the last release cannot do safely. Such a
// client drops the fields that it does not know when it reads an object, so its update would erase them. action
// completes "too old to", as in "update a job". Requests on other listeners pass.
func RequireSupportedClient(ctx context.Context, action string) error {
	if messages, isNative := ctx.Value(messagesKey{}).(int); !isNative || messages >= oldestSupportedMessages {
		return nil
	}
	return errs.New(errs.VersionTooOld,
		"this program is too old to %s, because it would drop the options that it does not know; upgrade it to %s or later; nothing was changed",
		action, oldestSupportedRelease)
}

func (c *call) Value(key any) any {
	switch key {
	case auth.ContextKey:
		return &c.sc.principal
	case memory.ContextKey:
		return &c.account
	case latency.ContextKey:
		return &c.wait
	case messagesKey{}:
		return c.sc.messages
	case requestIDKey:
		if c.requestID == (command.RequestID{}) {
			return nil
		}
		return c.requestID
	}
	return nil
}

// endCause returns the cause that was passed to end, or nil.
func (c *call) endCause() *errs.Error {
	e, _ := c.Cause().(*errs.Error)
	return e
}

// end cancels the context; later calls do nothing. A non-nil cause is sent to the client if the handler
// returns only a context error.
func (c *call) end(err error, cause *errs.Error) {
	if cause == nil {
		c.Cancel(err, nil)
		return
	}
	c.Cancel(err, cause)
}

// addCredit lets a stream send n more bytes. It returns false if the credit would exceed its maximum.
func (c *call) addCredit(n uint64) bool {
	const maxCredit = 1 << 40
	c.mu.Lock()
	ok := n <= maxCredit && c.credit+int64(n) <= maxCredit
	if ok {
		c.credit += int64(n)
	}
	c.mu.Unlock()
	wake.Notify(c.creditAdded)
	return ok
}

// takeCredit waits until the credit is positive and subtracts n. The credit may become negative, so that
// a message larger than the window can still be sent.
func (c *call) takeCredit(n int) error {
	for {
		if err := c.Err(); err != nil {
			return err
		}
		c.mu.Lock()
		if c.credit > 0 {
			c.credit -= int64(n)
			c.mu.Unlock()
			return nil
		}
		c.mu.Unlock()
		wake.Wait(c, c.creditAdded)
	}
}

// fail ends the call with an error response. If the handler only reported that its context ended, the
// client gets the cause of the cancellation instead.
func (c *call) fail(err error) errs.Code {
	var e *errs.Error
	if _, ok := errors.AsType[*errs.Error](err); !ok || errs.Has(err, errs.Canceled) {
		e = c.endCause()
	}
	if e == nil {
		e = errs.From(err)
	}
	if e.Code == errs.Internal {
		c.sc.srv.log.Error("a request failed", "method", c.method.name, "error", err)
	}
	c.sc.unregister(c)
	c.end(context.Canceled, nil)
	c.sc.sendError(c.id, e)
	return e.Code
}
