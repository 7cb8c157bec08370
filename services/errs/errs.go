// Package errs defines NekoQ's error type, which has a stable code, a message that is safe to show to
// users, optional details and a cause.
//
// [Table] lists the codes. Each listener translates an *Error into its protocol in one place. Callers
// match on codes, never on message text. Errors are immutable and safe to share. The package imports no
// other NekoQ package.
package errs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Detail describes one problem: the field, the given value and the violated limit. Empty fields are
// omitted on the wire.
type Detail struct {
	Field string `json:"field,omitempty"`
	Value string `json:"value,omitempty"`
	Limit string `json:"limit,omitempty"`
	Help  string `json:"help,omitempty"`
}

// RetryAfterField is the Field of a Detail whose Value is the number of seconds to wait before retrying.
const RetryAfterField = "retry_after"

// ResponseField is the Field of a TooLarge error's Detail if the response, or the memory needed to serve
// the request, exceeds a limit. The etcd listener maps such an error to ResourceExhausted.
const ResponseField = "answer"

// Error is an error with a code from Table.
type Error struct {
	Code    Code
	Message string
	Details []Detail
	cause   error
}

// New returns an error with a formatted message. The message should say what was wrong and what to do,
// and must not contain secrets.
func New(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Invalid returns an invalid_argument error for one field. Both its message and its detail name the
// field, the value and the limit. A long value is truncated, and its length is added.
func Invalid(field string, value any, limit string) *Error {
	text := fmt.Sprint(value)
	if n := len(text); n > maxQuotedBytes {
		text = fmt.Sprintf("%s… (%d bytes)", strings.ToValidUTF8(text[:maxQuotedBytes], ""), n)
	}
	return New(InvalidArgument, "%s: %q is not valid: want %s", field, text, limit).
		With(Detail{Field: field, Value: text, Limit: limit})
}

// maxQuotedBytes limits the value quoted by Invalid. It exceeds the maximum length of any name.
const maxQuotedBytes = 512

// MaxFindings is the number of problems in one input after which a validator stops.
const MaxFindings = 20

// maxDetails limits Error.Details. It allows callers to add details to a validator's findings.
const maxDetails = 2 * MaxFindings

// With returns a copy of e with d appended. Details after the first 40 are dropped, which bounds the cost of a call.
func (e *Error) With(d Detail) *Error {
	c := *e
	if len(e.Details) < maxDetails {
		c.Details = append(slices.Clip(e.Details), d)
	}
	return &c
}

// Wrap returns a copy of e whose cause is err. The cause is for logs and errors.Is; listeners do not send
// it to clients.
func (e *Error) Wrap(err error) *Error {
	c := *e
	c.cause = err
	return &c
}

// Error returns "code: message" followed by the cause, for logs.
func (e *Error) Error() string {
	if e.cause != nil {
		return fmt.Sprintf("%s: %s: %v", e.Code, e.Message, e.cause)
	}
	return fmt.Sprintf("%s: %s", e.Code, e.Message)
}

func (e *Error) Unwrap() error { return e.cause }

// Is makes errors.Is(err, errs.New(code, "")) compare codes.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Retryable reports whether the same request may be retried unchanged.
func (e *Error) Retryable() bool { return InfoOf(e.Code).Retryable }

// From returns the first *Error in err's chain. If there is none, it wraps err: a Damage as Corrupt, a
// context error as DeadlineExceeded or Canceled, and anything else as Internal. It returns nil for nil.
func From(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		if e == nil { // a typed nil, as from From(nil); fail the request instead of panicking
			return New(Internal, "internal error")
		}
		return e
	}
	if d, ok := errors.AsType[*Damage](err); ok {
		return New(Corrupt, "a record in the state file cannot be read; restore this node from a snapshot of another").Wrap(d)
	}

	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return New(DeadlineExceeded, "the deadline passed").Wrap(err)
	case errors.Is(err, context.Canceled):
		return New(Canceled, "the request was cancelled").Wrap(err)
	}
	return New(Internal, "internal error").Wrap(err)
}

// CodeOf returns the code of From(err), or "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	return From(err).Code
}

// Has reports whether CodeOf(err) is code.
func Has(err error, code Code) bool { return CodeOf(err) == code }
