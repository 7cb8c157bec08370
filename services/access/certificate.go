package access

import (
	"context"
	"crypto/x509"
	"math"
	"strconv"

	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

// UserCreated returns the auth revision that created a user, which is embedded in the user's client certificates.
func (s *Service) UserCreated(ctx context.Context, user string) (uint64, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return 0, err
	}
	u, ok := d.User(user)
	if !ok {
		return 0, errs.New(errs.NotFound, "user: user %q not found; create it first", user).With(errs.Detail{Field: "user", Value: user})
	}
	return u.Created, nil
}

// ShownCertificate describes a client certificate as a credential. A certificate from the cluster's CA is
// not valid for a later user of the same name; other certificates carry only the name. The maximum
// revision makes the credential survive password changes.
func ShownCertificate(c *x509.Certificate) auth.Shown {
	credential := auth.Shown{Revision: math.MaxUint64}
	if holder, err := pki.HolderOf(c); err == nil {
		credential.By = credentials.ByUser + "/" + strconv.FormatUint(holder.Created, 10)
	}
	return credential
}

// ByCertificate is Identify for a caller whose only credential is a client certificate that names user.
// The user must exist and is checked on each request, so disabling or deleting it takes effect at once. A
// password change has no effect.
func (s *Service) ByCertificate(ctx context.Context, user string, credential auth.Shown, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	d := s.store.directory()
	if d == nil {
		return p, errs.New(errs.Unavailable, "the node is starting")
	}
	if !d.Enabled {
		return s.authenticator.admitUnchecked(p), nil
	}

	_, known := d.Again(user, credential, s.clock.Now())
	if !known { // the user may be too new for this node's copy
		newest, err := s.store.directoryForLogin(ctx)
		if err != nil {
			return p, err
		}
		_, known = newest.Again(user, credential, s.clock.Now())
	}
	if !known {
		return p, errs.New(errs.Unauthenticated, "the client certificate is for user %q, who is disabled, was deleted or does not exist", user)
	}
	p.Name = user
	p.Shown = credential
	return p, nil
}
