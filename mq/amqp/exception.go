package amqp

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

func notFound(kind, name string) error {
	return frame.NotFound.Errorf("no %s", topology.Describe(kind, name))
}

// exceptionOf translates the error of a method, which may be nil.
func exceptionOf(err error, m frame.Method) *frame.Exception {
	if e, ok := errors.AsType[*frame.Exception](err); ok {
		return &frame.Exception{Code: e.Code, Text: e.Text, Method: cmp.Or(e.Method, frame.IDOf(m))}
	}

	e := errs.From(err)
	code := replyCode(e.Code)
	if topology.IsLocked(err) {
		code = frame.ResourceLocked
	}
	return &frame.Exception{Code: code, Text: e.Message, Method: frame.IDOf(m)}
}

func replyCode(code errs.Code) frame.Code {
	switch code {
	case errs.NotFound:
		return frame.NotFound
	case errs.Forbidden:
		return frame.AccessRefused
	case errs.StorageFull, errs.TooManyRequests:
		return frame.ResourceError
	case errs.Unimplemented, errs.VersionTooOld:
		return frame.NotImplemented
	case errs.Internal, errs.Corrupt:
		return frame.InternalError
	case errs.Unauthenticated, errs.SessionExpired, errs.OutcomeUnknown, errs.Canceled:
		return frame.ConnectionForced
	}

	if errs.InfoOf(code).Retryable { // another node may do better
		return frame.ConnectionForced
	}
	return frame.PreconditionFailed
}

// exception is exceptionOf, but logs the cause of an internal error, which the client does not see.
func (c *connection) exception(err error, m frame.Method) *frame.Exception {
	e := exceptionOf(err, m)
	if _, translated := err.(*frame.Exception); e.Code == frame.InternalError && !translated {
		c.listener.deps.Logger.Error("amqp: internal error", "from", c.caller.Load().Addr, "method", e.Method, "error", err)
	}
	return e
}

func (m *metrics) count(e *frame.Exception) {
	m.exceptions.WithLabelValues(strconv.Itoa(int(e.Code))).Inc()
}

// protect turns a panic in do into an internal error, so that it costs only one connection.
func protect(do func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return do()
}
