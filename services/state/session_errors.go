package state

import (
	"strings"

	"nekoq/services/errs"
)

// A session stores the errors of rejected requests for their retries. Their wording differs between
// releases, so the nodes of a cluster that is being upgraded store different bytes. Only an error's
// code is therefore part of the state that nodes compare.

// maxCachedErrorBytes bounds the text of a stored error, from cluster version 2 on.
const maxCachedErrorBytes = 4 << 10

// truncateError returns e with as much of its text as fits into maxCachedErrorBytes.
func truncateError(e *errs.Error) *errs.Error {
	truncated := &errs.Error{Code: e.Code, Message: e.Message}
	if len(e.Message) > maxCachedErrorBytes {
		truncated.Message = strings.ToValidUTF8(e.Message[:maxCachedErrorBytes], "")
	}

	remaining := maxCachedErrorBytes - len(truncated.Message)
	for _, d := range e.Details {
		if remaining -= len(d.Field) + len(d.Value) + len(d.Limit) + len(d.Help); remaining < 0 {
			break
		}
		truncated.Details = append(truncated.Details, d)
	}
	return truncated
}

// withoutWording returns a session's row with its errors reduced to their codes.
func withoutWording(key, row []byte) []byte {
	s, err := decodeSession(key, row)
	if err != nil {
		return row // hashed as it is, so the comparison finds the damage
	}

	hasErrors := false
	for i, o := range s.results {
		if o.err != nil {
			s.results[i].err, hasErrors = &errs.Error{Code: o.err.Code}, true
		}
	}
	if !hasErrors {
		return row
	}
	return s.encode()
}
