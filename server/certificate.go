package server

import (
	"context"
	"encoding/pem"
	"time"

	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// mostCertificateLife bounds the certificates of users.
const mostCertificateLife = 365 * 24 * time.Hour

// certifyUser signs a client certificate by the cluster's authority.
func (a *App) certifyUser(ctx context.Context, r *api.CertificateRequest) (*api.Certificate, error) {
	if !a.cluster() || a.cfg.TLS.ClientName == "" || a.cfg.TLS.ClientCAFile != "" {
		return nil, errs.New(errs.FailedPrecond, "this node does not accept client certificates issued by the cluster CA: that requires a secure cluster, tls.client_name = \"cn\" and no tls.client_ca_file")
	}
	if r.User == "" {
		return nil, errs.Invalid("user", r.User, "a user name")
	}
	life := time.Duration(r.TTL)
	if life < 0 || life > mostCertificateLife {
		return nil, errs.Invalid("ttl", life, "above 0s, up to "+mostCertificateLife.String())
	}

	block, _ := pem.Decode([]byte(r.Request))
	if block == nil {
		return nil, errs.New(errs.InvalidArgument, "request: not in PEM format; want a certificate signing request, such as the output of openssl req -new").With(errs.Detail{Field: "request"})
	}
	key, err := pki.ReadRequest(block.Bytes)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "request: %v", err).With(errs.Detail{Field: "request"})
	}

	created, err := a.access.UserCreated(ctx, r.User)
	if err != nil {
		return nil, err
	}
	c, err := Find[*trust.Keeper](a).IssueUser(r.User, created, key, life)
	if err != nil {
		return nil, err
	}
	return &api.Certificate{User: r.User, Certificate: string(pki.EncodeCertificates(c)), Until: c.NotAfter}, nil
}
