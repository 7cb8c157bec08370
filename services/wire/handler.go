package wire

import (
	"context"
	"runtime/debug"
	"time"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// run serves the request.
func (c *call) run() {
	sc := c.sc
	c.account.Budget = sc.srv.opts.Requests
	defer c.account.Close()

	var code errs.Code
	var size int
	if err := c.account.Reserve(c, int64(len(c.req.b))); err != nil {
		code = c.fail(err)
	} else if c.method.unary != nil {
		code, size = c.runUnary()
	} else {
		code, size = c.runStream()
	}
	if after := sc.srv.opts.After; after != nil {
		after(Result{
			Name: c.method.name, Stream: c.creditAdded != nil, Code: code, Duration: time.Duration(link.Nano() - c.start),
			RequestBytes: len(c.req.b), ResponseBytes: size, Waited: c.wait.HasBegun(),
		})
	}
	putBuffer(c.req)
}

func (c *call) runUnary() (errs.Code, int) {
	sc := c.sc
	dst := getBuffer()
	defer putBuffer(dst)
	if size := int(c.method.responseSizeHint.Load()); cap(dst.b) < size {
		dst.b = make([]byte, 0, size)
	}

	var out []byte
	err := c.invoke(func() (err error) {
		out, err = c.method.unary(c, c.req.b, dst.b)
		return err
	})
	if err == nil && len(out)+minLength > sc.maxOut {
		err = tooLarge("response", len(out)+minLength, sc.maxOut)
	}

	if err != nil {
		return c.fail(err), 0
	}
	if n := int64(len(out)); n > c.method.responseSizeHint.Load() && n <= maxPooledBytes {
		c.method.responseSizeHint.Store(n)
	}

	idle := sc.unregister(c)
	c.end(context.Canceled, nil)
	switch err := sc.w.BeginResponse(nil, len(out)); err {
	case nil:
		sc.w.Buf = appendFrame(sc.w.Buf, frameResponse, c.id, out)
		sc.w.End(idle)
	case link.ErrMemoryLimit:
		c.account.Discard()
		sc.sendError(c.id, errs.New(errs.OutcomeUnknown, "%s was executed, but its response of %d bytes cannot be buffered: %s",
			c.method.name, len(out), link.ErrMemoryLimit.Message))
		return errs.OutcomeUnknown, 0
	}
	return "", len(out)
}

func (c *call) runStream() (errs.Code, int) {
	sc := c.sc
	total := 0
	err := c.invoke(func() error {
		return c.method.stream(c, c.req.b, func(msg []byte) error {
			total += len(msg)
			return c.send(msg)
		})
	})
	if err != nil {
		return c.fail(err), total
	}
	sc.unregister(c)
	c.end(context.Canceled, nil)
	if sc.w.Begin(nil, nil, false /* urgent */) == nil {
		sc.w.Buf = appendFrame(sc.w.Buf, frameEnd, c.id, nil)
		sc.w.End(false /* lone */)
	}
	return "", total
}

// send queues one stream message, after waiting for credit and buffer space.
func (c *call) send(msg []byte) error {
	if len(msg)+minLength > c.sc.maxOut {
		return tooLarge("message", len(msg)+minLength, c.sc.maxOut)
	}
	if err := c.takeCredit(headerSize + len(msg)); err != nil {
		return err
	}
	w := c.sc.w
	if err := w.BeginResponse(c.Done(), len(msg)); err != nil {
		if errs.CodeOf(err) == errs.Internal {
			return context.Canceled // the connection has ended, and the call is about to
		}
		return err
	}
	w.Buf = appendFrame(w.Buf, frameMessage, c.id, msg)
	w.End(false /* lone */)
	return nil
}

// invoke runs the Before hook and the handler, and converts a panic into an internal error.
func (c *call) invoke(handler func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			c.sc.srv.log.Error("a handler panicked", "method", c.method.name, "panic", p, "stack", string(debug.Stack()))
			err = errs.New(errs.Internal, "%s: internal server error; see the server log for details", c.method.name)
		}
	}()
	if before := c.sc.srv.opts.Before; before != nil {
		in := Info{Method: c.method.id, Name: c.method.name, Stream: c.creditAdded != nil, Principal: c.sc.principal, Request: c.req.b}
		if err := before(c, in); err != nil {
			return err
		}
	}
	return handler()
}
