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
	largeBodyBytes  = 64 << 10 // a larger body must pass admitLargeBody
	maxJSONValues   = 20_000
	maxJSONElements = 4096
)

// readAll reads the request body. It copies the bytes to check as they arrive, so that check can abort
// the read with an error.
func (r *request) readAll(check io.Writer) ([]byte, error) {
	var body bytes.Buffer
	src := io.TeeReader(r.Body, check)

	var err error
	if r.ContentLength <= largeBodyBytes {
		_, err = io.CopyN(&body, src, largeBodyBytes+1)
	}
	if err == nil {
		if err := r.listener.admitLargeBody(r); err != nil {
			return nil, err
		}
		_, err = body.ReadFrom(src)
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

// admitLargeBody rejects an unauthenticated client, unless the policy lets it write some keys or
// services. The exact permission is checked after the body is decoded.
func (s *Door) admitLargeBody(r *request) error {
	caller := auth.FromContext(r.Context())
	policy, ok := s.deps.Auth.(auth.Policy)
	if !ok || policy.IsOff() || caller.Name != auth.Anonymous {
		return nil
	}

	for _, d := range append(api.List.Needs(&api.ListRequest{}), keys.OnKeys(auth.Write, keys.FromKey(nil))) {
		d.Action = auth.Write
		if s.deps.Auth.Allow(r.Context(), caller, d.Action, d.Resource) == nil || len(policy.See(caller, d)) > 0 {
			return nil
		}
	}
	return errs.New(errs.Forbidden, "%s may not write keys or services; send a token", caller.Name)
}
