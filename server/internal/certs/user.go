package certs

import (
	"context"
	"encoding/pem"
	"time"

	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

const maxUserTTL = 365 * 24 * time.Hour

// IssueUser signs a user's client certificate with the cluster's CA.
func (m *Manager) IssueUser(ctx context.Context, r *api.CertificateRequest) (*api.Certificate, error) {
	if !m.cluster || m.cfg.TLS.ClientName == "" || m.cfg.TLS.ClientCAFile != "" {
		return nil, errs.New(errs.FailedPrecond, "this node does not accept client certificates issued by the cluster CA: "+
			"that requires a secure cluster, tls.client_name = \"cn\" and no tls.client_ca_file")
	}
	if r.User == "" {
		return nil, errs.Invalid("user", r.User, "a user name")
	}
	ttl := time.Duration(r.TTL)
	if ttl < 0 || ttl > maxUserTTL {
		return nil, errs.Invalid("ttl", ttl, "above 0s, up to "+maxUserTTL.String())
	}

	block, _ := pem.Decode([]byte(r.Request))
	if block == nil {
		return nil, errs.New(errs.InvalidArgument, "request: not in PEM format; "+
			"want a certificate signing request, such as the output of openssl req -new").
			With(errs.Detail{Field: "request"})
	}
	key, err := pki.ReadRequest(block.Bytes)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "request: %v", err).With(errs.Detail{Field: "request"})
	}

	created, err := m.access.UserCreated(ctx, r.User)
	if err != nil {
		return nil, err
	}
	if ttl, err = m.access.CredentialLifetime(ctx, r.User, ttl); err != nil {
		return nil, err
	}
	c, err := m.trust.Load().IssueUser(r.User, created, key, ttl)
	if err != nil {
		return nil, err
	}
	return &api.Certificate{User: r.User, Certificate: string(pki.EncodeCertificates(c)), Until: c.NotAfter}, nil
}
