package agents

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"strconv"
	"strings"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// The principal of a host is named host:NAME. Only its Shown.By, host/REVISION, proves that it is one.
const (
	namePrefix = "host:"
	byPrefix   = "host/"
)

// IsHost reports whether a caller authenticated with a host key.
func IsHost(p *auth.Principal) bool { return strings.HasPrefix(p.Shown.By, byPrefix) }

// NameOf returns the name of a caller that is a host, and otherwise "".
func NameOf(p *auth.Principal) string {
	if !IsHost(p) {
		return ""
	}
	return strings.TrimPrefix(p.Name, namePrefix)
}

// IsPrincipalOf reports whether a caller authenticated as the named host.
func IsPrincipalOf(p *auth.Principal, host string) bool {
	return IsHost(p) && p.Name == namePrefix+host
}

// ParseActor returns the names of the principal and the host, if the actor of a command can be a host.
func ParseActor(actor string) (principal, host string, ok bool) {
	host, ok = strings.CutPrefix(actor, "native:"+namePrefix)
	return namePrefix + host, host, ok
}

func by(h *table.Host) string { return byPrefix + strconv.FormatUint(h.Revision, 10) }

func revoked(host string) error {
	return errs.New(errs.Unauthenticated,
		"host %q is not enrolled, or its key was revoked; enrol it with `nekoq host invite` and `nekoq agent join`", host)
}

// Authenticate verifies a host key, whether authentication is enabled or not.
func (r *Registry) Authenticate(ctx context.Context, key api.HostKey, addr string) (p auth.Principal, err error) {
	hash := sha256.Sum256([]byte(key.Secret))
	verify := func(view *state.View) error {
		h, err := table.GetHost(view, key.Host)
		switch {
		case errs.Has(err, errs.NotFound), err == nil && subtle.ConstantTimeCompare(hash[:], []byte(h.KeyHash)) != 1:
			return revoked(key.Host)
		case err != nil:
			return err
		case h.Hardware != key.Hardware:
			return errs.New(errs.Unauthenticated,
				"host %q was enrolled on another machine, so this looks like a cloned disk; enrol this machine under its own name with `nekoq agent join`", h.Name)
		}
		p = auth.Principal{Name: namePrefix + h.Name, Addr: addr, Shown: auth.Shown{By: by(h)}}
		return nil
	}

	if api.CheckName("host", key.Host) != nil {
		return p, errs.New(errs.Unauthenticated, "the host key is damaged; enrol the host again")
	}
	// The node's own state works without a majority, but may not have the enrolment yet.
	if err = r.Read(ctx, replica.Stale, verify); err != nil {
		err = r.Read(ctx, replica.Linearizable, verify)
	}
	return p, err
}

// Caller returns the host whose key the caller sent.
func Caller(ctx context.Context, r state.Reader) (*table.Host, error) {
	p := auth.FromContext(ctx)
	return HostOf(&p, r)
}

// ReadAsCaller calls fn with a view and the host whose key the caller sent.
func ReadAsCaller(ctx context.Context, d *platform.Deps, c replica.Consistency, fn func(*state.View, *table.Host) error) error {
	return d.Read(ctx, c, func(view *state.View) error {
		host, err := Caller(ctx, view)
		if err != nil {
			return err
		}
		return fn(view, host)
	})
}

func (r *Registry) caller(ctx context.Context, c replica.Consistency) (*table.Host, error) {
	return platform.Fetch(ctx, &r.Deps, c, func(view *state.View) (*table.Host, error) { return Caller(ctx, view) })
}

// HostOf returns the host of a principal, unless it was removed since it authenticated.
func HostOf(p *auth.Principal, r state.Reader) (*table.Host, error) {
	if !IsHost(p) {
		return nil, errs.New(errs.Forbidden, "only an agent with its host key may call this operation")
	}
	name := NameOf(p)
	h, err := table.GetHost(r, name)
	if errs.Has(err, errs.NotFound) || (err == nil && by(h) != p.Shown.By) {
		return nil, revoked(name)
	}
	return h, err
}
