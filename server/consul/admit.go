package consul

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
)

// Limits of a request, which are checked before it is decoded.
const (
	maxHeaderBytes  = 128 << 10
	largeBody       = 64 << 10 // above it the caller must be able to write something
	maxJSONValues   = 20_000
	maxJSONElements = 4096
)

// readAll reads the body, and copies it to check as it arrives.
func (r *request) readAll(check io.Writer) ([]byte, error) {
	var body bytes.Buffer
	from := io.TeeReader(r.Body, check)

	var err error
	if r.ContentLength <= largeBody {
		_, err = io.CopyN(&body, from, largeBody+1)
	}
	if err == nil {
		if err := r.door.admitLargeBody(r); err != nil {
			return nil, err
		}
		_, err = body.ReadFrom(from)
	}

	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, errs.New(errs.TooLarge, "the request body exceeds the limit of consul.max_body_bytes = %d", tooLarge.Limit).Wrap(err)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return nil, e
	}
	if err != nil && err != io.EOF {
		return nil, errs.New(errs.InvalidArgument, "the request body is incomplete: %v", err).Wrap(err)
	}
	return body.Bytes(), nil
}

// admitLargeBody rejects an unauthenticated client, unless the rules let it write some keys or services.
// The exact permission is checked when the body is decoded.
func (s *Door) admitLargeBody(r *request) error {
	who := auth.FromContext(r.Context())
	rules, ok := s.deps.Auth.(auth.Policy)
	if !ok || rules.IsOff() || who.Name != auth.Anonymous {
		return nil
	}

	for _, d := range append(api.List.Needs(&api.ListRequest{}), keys.OnKeys(auth.Write, keys.FromKey(nil))) {
		d.Action = auth.Write
		if s.deps.Auth.Allow(r.Context(), who, d.Action, d.Resource) == nil || len(rules.See(who, d)) > 0 {
			return nil
		}
	}
	return errs.New(errs.Forbidden, "%s may not write keys or services; send a token", who.Name)
}
