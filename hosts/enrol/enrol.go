// Package enrol exchanges an enrolment token for the credentials of a host, and turns those into a
// client configuration.
//
// The token pins one certificate, which authenticates the cluster before any secret is sent. The
// package keeps no state: the agent and a child cluster store the credentials themselves.
package enrol

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"net"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/pki"
)

// requestTimeout applies to each request, with its retries, if the context has no deadline.
const requestTimeout = 15 * time.Second

// NewSecret returns a random secret for a host key.
func NewSecret() string { return rand.Text() }

// Join enrols req.Host with a secret that the caller has stored, and fills in req.Token and req.KeyHash. It is
// idempotent, so the caller can repeat it after a crash or a timeout, even if that attempt spent the token.
func Join(ctx context.Context, token, secret string, req api.EnrolRequest) (Credentials, error) {
	return JoinThrough(ctx, nil, token, secret, req)
}

// Dialer opens a connection to an address of the cluster. nil is plain TCP.
type Dialer = func(ctx context.Context, address string) (net.Conn, error)

// JoinThrough is Join for a caller that restricts where it connects.
func JoinThrough(ctx context.Context, dial Dialer, token, secret string, req api.EnrolRequest) (Credentials, error) {
	parsed, err := pki.ParseHostToken(token)
	if err != nil {
		return Credentials{}, errs.New(errs.InvalidArgument, "%v", err).Wrap(err)
	}
	if err := api.CheckName("name", req.Host); err != nil {
		return Credentials{}, err
	}

	creds := Credentials{Host: req.Host, Secret: secret, Addresses: parsed.Addresses}
	if !parsed.Authority.IsZero() {
		if creds.Trust, err = pinnedTrust(ctx, dial, parsed); err != nil {
			return Credentials{}, err
		}
	}

	hash := sha256.Sum256([]byte(secret))
	req.Token, req.KeyHash = strings.Join(strings.Fields(token), ""), hash[:]
	anonymous := creds.ClientConfig(req.Hardware)
	anonymous.Token = ""
	if _, err := callOnce(ctx, dial, anonymous, &api.Enrol, &req); err != nil {
		return Credentials{}, err
	}

	// The host is enrolled now. If this fails, a later refresh learns the other nodes.
	if endpoints, err := callOnce(ctx, dial, creds.ClientConfig(req.Hardware), &api.GetEndpoints, &operation.Empty{}); err == nil {
		creds.Update(endpoints)
	}
	return creds, nil
}

// pinnedTrust fetches the certificate that the token pins. The server cannot be verified yet, so the
// connection carries no secret and everything else in the response is ignored.
func pinnedTrust(ctx context.Context, dial Dialer, token pki.JoinToken) (api.Trust, error) {
	unverified := client.Config{Endpoints: token.Addresses, TLS: &tls.Config{InsecureSkipVerify: true}}
	endpoints, err := callOnce(ctx, dial, unverified, &api.GetEndpoints, &operation.Empty{})
	if err != nil {
		return api.Trust{}, err
	}

	offered, _ := pki.DecodeCertificates([]byte(endpoints.Certificates)) // without any, the pin matches none
	pinned := pki.Bundle(offered).ByPin(token.Authority)
	if pinned == nil {
		return api.Trust{}, errs.New(errs.FailedPrecond,
			"the server at %s does not have the CA that the token names: it belongs to another cluster, "+
				"or its CA has changed; create a new token with `nekoq host invite`", strings.Join(token.Addresses, ", "))
	}
	return api.Trust{Certificates: string(pki.EncodeCertificates(pinned))}, nil
}

// callOnce makes one call on a connection of its own.
func callOnce[Q, A any](ctx context.Context, dial Dialer, cfg client.Config, call *operation.Call[Q, A], q *Q) (*A, error) {
	cfg.Timeout, cfg.DialTimeout, cfg.AnyNode, cfg.NoDiscovery = requestTimeout, dialTimeout, true, true
	cfg.Dialer = dial
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	return client.Call(ctx, c, call, q)
}
