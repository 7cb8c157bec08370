package oidc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"nekoq/services/errs"
)

// client sends the requests in which NekoQ authenticates itself to the provider, for both kinds of login.
//
// A provider may insist on the secret in the Authorization header or in the form, depending on how the
// client is registered, and discovery does not say which. So the client tries both, and remembers what worked.
//
// Package oauth2 cannot do this for a device login. It never sends the header with the first request, and
// takes "authorization_pending" for a reason to try the other way, whose rejection then ends the login.
type client struct {
	id, secret string
	http       *http.Client
	useForm    atomic.Bool // the way to try first
}

func newClient(id, secret string, httpClient *http.Client) *client {
	c := &client{id: id, secret: secret, http: httpClient}
	c.useForm.Store(secret == "") // a public client only names itself
	return c
}

// rejection is an error response of the provider (RFC 6749, section 5.2).
type rejection struct {
	Code        string `json:"error"`
	Description string `json:"error_description"`
}

func (r *rejection) Error() string {
	return strings.TrimSpace(fmt.Sprintf("%.100s %.500s", r.Code, r.Description))
}

// rejectionCode returns the provider's error code, or "" if err is not a rejection.
func rejectionCode(err error) string {
	if r, ok := errors.AsType[*rejection](err); ok {
		return r.Code
	}
	return ""
}

// mayRejectClient reports whether err could be about the way in which the client authenticated. Providers do
// not agree on a code for that, so only the states of a device login (RFC 8628, section 3.5) rule it out.
func mayRejectClient(err error) bool {
	switch rejectionCode(err) {
	case "", "authorization_pending", "slow_down", "access_denied", "expired_token":
		return false
	}
	return true
}

// post sends form to an endpoint of the provider, and decodes the JSON response into result.
func (c *client) post(ctx context.Context, endpoint string, form url.Values, result any) error {
	useForm := c.useForm.Load()
	first := c.postOnce(ctx, endpoint, form, useForm, result)
	if !mayRejectClient(first) {
		return first
	}

	second := c.postOnce(ctx, endpoint, form, !useForm, result)
	if mayRejectClient(second) {
		return explainRejections(first, second)
	}
	if second == nil || rejectionCode(second) != "" {
		c.useForm.Store(!useForm)
	}
	return second
}

// explainRejections returns the reason why both ways have failed. One of the rejections is probably only
// about the wrong way, and must not hide the other.
func explainRejections(first, second error) error {
	switch {
	case rejectionCode(first) == "invalid_client" && rejectionCode(second) != "invalid_client":
		return second
	case rejectionCode(second) == "invalid_client" || rejectionCode(second) == rejectionCode(first):
		return first
	}
	return errs.New(errs.Unauthenticated, "%s; at a second attempt, %s", errs.From(first).Message, errs.From(second).Message)
}

func (c *client) postOnce(ctx context.Context, endpoint string, form url.Values, useForm bool, result any) error {
	req, err := c.newRequest(ctx, endpoint, form, useForm)
	if err != nil {
		return errs.New(errs.Unavailable, "the provider's endpoint is not a valid URL: %.500v", err).Wrap(err)
	}
	res, err := c.http.Do(req)
	if ctx.Err() != nil && err != nil {
		return errs.From(ctx.Err())
	}
	if err != nil {
		return errs.New(errs.Unavailable, "the request to the provider failed: %.500v", err).Wrap(err)
	}
	defer res.Body.Close()

	body, err := io.ReadAll(res.Body) // limitedTransport has checked the size
	if err != nil {
		return errs.From(err)
	}

	// Some providers send an error with the status 200, and others send one without a JSON body.
	var r rejection
	_ = json.Unmarshal(body, &r)
	if r.Code != "" || res.StatusCode >= http.StatusMultipleChoices {
		r.Code = cmp.Or(r.Code, res.Status)
		if res.StatusCode >= http.StatusInternalServerError {
			return errs.New(errs.Unavailable, "the provider has failed: %v", &r).Wrap(&r)
		}
		return errs.New(errs.Unauthenticated, "the provider rejected the login: %v", &r).Wrap(&r)
	}
	if err := json.Unmarshal(body, result); err != nil {
		return errs.New(errs.Unavailable, "the response of %s cannot be read: %v", endpoint, err).Wrap(err)
	}
	return nil
}

func (c *client) newRequest(ctx context.Context, endpoint string, form url.Values, useForm bool) (*http.Request, error) {
	if useForm {
		form = maps.Clone(form)
		form.Set("client_id", c.id)
		if c.secret != "" {
			form.Set("client_secret", c.secret)
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}

	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	if !useForm {
		req.SetBasicAuth(url.QueryEscape(c.id), url.QueryEscape(c.secret)) // RFC 6749, section 2.3.1
	}
	return req, nil
}

// maxResponseBytes limits each response of the provider. A thousand groups take about 40 KB.
const maxResponseBytes = 1 << 20

// limitedTransport rejects responses over maxResponseBytes. Package oidc would read discovery documents, keys
// and UserInfo of any size.
type limitedTransport struct{ *http.Transport }

func (t limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxResponseBytes {
		return nil, fmt.Errorf("the response exceeds the limit of %d bytes", maxResponseBytes)
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}
