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

// UserCreated gives the auth revision that made a user, which its certificates carry.
func (s *Service) UserCreated(ctx context.Context, user string) (uint64, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return 0, err
	}
	u, ok := d.User(user)
	if !ok {
		return 0, errs.New(errs.NotFound, "user: user %q not found; create it first", user).With(errs.Detail{Field: "user", Value: user})
	}
	return u.Created, nil
}

// ShownCertificate says how who shows a client certificate is judged. One that the cluster has signed
// counts for the user of then alone; others know nothing but a name.
func ShownCertificate(c *x509.Certificate) auth.Shown {
	shown := auth.Shown{Revision: math.MaxUint64}
	if holder, err := pki.HolderOf(c); err == nil {
		shown.By = credentials.ByUser + "/" + strconv.FormatUint(holder.Created, 10)
	}
	return shown
}

// ByCertificate is Identify for who has shown nothing but a client certificate that stands for a
// user. The user must be there, and is judged at each request: one that is disabled or deleted is
// refused at once. Another password does not end it.
func (s *Service) ByCertificate(ctx context.Context, user string, shown auth.Shown, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	d := s.directory()
	if d == nil {
		return p, errs.New(errs.Unavailable, "the node is starting")
	}
	if !d.Enabled {
		return s.admitUnchecked(p), nil
	}

	_, known := d.Again(user, shown, s.clock.Now())
	if !known { // it may have been made a moment ago, on another node
		newest, err := s.newestForLogIn(ctx)
		if err != nil {
			return p, err
		}
		_, known = newest.Again(user, shown, s.clock.Now())
	}
	if !known {
		return p, errs.New(errs.Unauthenticated, "the client certificate is for user %q, who is disabled, was deleted or does not exist", user)
	}
	p.Name, p.Shown = user, shown
	return p, nil
}
