package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// loginFlowTTL is how long a user may take to log in at the provider.
const loginFlowTTL = 15 * time.Minute

// flow is the state of a login in progress, which the browser keeps in a cookie. It is signed, so any
// node can handle the callback.
type flow struct {
	Until  int64  `json:"until"` // expiry in Unix seconds
	Return string `json:"return"`
	Of     []byte `json:"of"` // opaque state from People.Begin
}

// singleSignOn logs users in through an external identity provider.
type singleSignOn struct {
	store      *store
	sessionKey *sessionKey
	sessions   *sessionIssuer
	auditor    *auditor
	clock      clock.Clock
	log        *slog.Logger
	provider   IdentityProvider // nil if none is configured
}

func (sso *singleSignOn) requireProvider() (IdentityProvider, error) {
	switch {
	case sso.provider == nil:
		return nil, errs.New(errs.FailedPrecond, "no OpenID Connect provider is configured; set auth.oidc.issuer")
	case !sso.store.directory().Enabled:
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no login is needed")
	}
	return sso.provider, nil
}

// CallbackPath is the path to which the provider redirects the browser.
const CallbackPath = "/v1/auth/oidc/callback"

func (sso *singleSignOn) beginOIDC(ctx context.Context, req *api.OIDCRequest) (*api.OIDCBegin, error) {
	provider, err := sso.requireProvider()
	if err != nil {
		return nil, err
	}
	returnPath := cmp.Or(req.Return, "/portal/")
	if !isLocalPath(returnPath) { // prevent an open redirect
		return nil, errs.Invalid("return", returnPath, "a path on this server, such as /portal/")
	}

	authURL, providerState, err := provider.Begin(ctx, req.At+CallbackPath)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(flow{Until: sso.clock.Now().Add(loginFlowTTL).Unix(), Return: returnPath, Of: providerState})
	if err != nil {
		return nil, err
	}
	return &api.OIDCBegin{URL: authURL, Flow: credentials.SealBytes(sso.sessionKey.get(sso.store.directory()), credentials.ForOIDC, b)}, nil
}

// isLocalPath reports whether a browser that is redirected to path stays on this server.
func isLocalPath(path string) bool {
	to, err := url.Parse(path)
	if err != nil || to.IsAbs() || to.Host != "" {
		return false
	}
	return strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") && !strings.Contains(path, `\`)
}

// auditRefusal records a login that the provider or NekoQ has refused, as for a wrong password.
func (sso *singleSignOn) auditRefusal(ctx context.Context, err error) {
	if errs.Has(err, errs.Unauthenticated) {
		sso.auditor.recordFailedLogin(ctx, "" /* user */, auth.FromContext(ctx).Addr, err)
	}
}

func (sso *singleSignOn) finishOIDC(ctx context.Context, req *api.OIDCAnswer) (_ *api.Session, err error) {
	defer func() { sso.auditRefusal(ctx, err) }()

	provider, err := sso.requireProvider()
	if err != nil {
		return nil, err
	}

	var f flow
	b, ok := credentials.OpenBytes(sso.sessionKey.get(sso.store.directory()), credentials.ForOIDC, req.Flow)
	if !ok || json.Unmarshal(b, &f) != nil || sso.clock.Now().Unix() >= f.Until {
		return nil, errs.New(errs.Unauthenticated,
			"this login was not started in this browser, or took longer than %s; start again", loginFlowTTL)
	}
	if req.Error != "" || req.Code == "" {
		return nil, errs.New(errs.Unauthenticated, "%s did not log you in: %.200s %.500s", provider.Name(), req.Error, req.Description)
	}

	person, err := provider.Finish(ctx, f.Of, req.Code, req.State)
	if err != nil {
		return nil, err
	}

	session, err := sso.logIn(ctx, person, "oidc")
	if err == nil {
		session.Return = f.Return
	}
	return session, err
}

func (sso *singleSignOn) beginDevice(ctx context.Context, _ *operation.Empty) (*api.Device, error) {
	provider, err := sso.requireProvider()
	if err != nil {
		return nil, err
	}
	device, err := provider.BeginDevice(ctx)
	if err != nil {
		return nil, err
	}
	device.Interval = int64(api.PollInterval(device.Interval) / time.Second)
	return device, nil
}

// slowDownStep is added to the interval each time the provider asks for that (RFC 8628, section 3.5).
const slowDownStep = 5 * time.Second

// finishDevice polls the provider at least once, and for as long as another poll fits into api.DeviceWait. It
// never interrupts a poll, because the provider hands out the tokens only once.
func (sso *singleSignOn) finishDevice(ctx context.Context, req *api.DeviceRequest) (_ *api.DeviceSession, err error) {
	defer func() { sso.auditRefusal(ctx, err) }()

	provider, err := sso.requireProvider()
	if err != nil {
		return nil, err
	}

	interval := api.PollInterval(req.Interval)
	deadline := sso.clock.Now().Add(api.DeviceWait)
	for sleep.On(ctx, sso.clock, interval) {
		person, err := provider.PollDevice(ctx, req.Code)
		switch {
		case err == nil:
			session, err := sso.logIn(ctx, person, "device")
			if err != nil {
				return nil, err
			}
			return &api.DeviceSession{Session: *session}, nil
		case errors.Is(err, ErrSlowDown):
			interval = min(interval+slowDownStep, api.MaxPollInterval)
		case !errors.Is(err, ErrPending):
			return nil, err
		}

		if !sso.clock.Now().Add(interval).Before(deadline) {
			return &api.DeviceSession{Pending: true, Interval: int64(interval / time.Second)}, nil
		}
	}
	return nil, errs.From(ctx.Err())
}

// logIn creates a session for a user that the provider has authenticated. An oidc/ user is
// created on its first login, and each login updates the roles that it has from the provider.
func (sso *singleSignOn) logIn(ctx context.Context, person Person, method string) (*api.Session, error) {
	d, err := sso.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	roles, missing := splitRoles(d, person.Roles)
	if len(missing) > 0 {
		sso.log.Warn("auth.oidc.roles names roles that do not exist; the user logs in without them", "user", person.User, "roles", missing)
	}

	u, known := d.User(person.User)
	isOIDCUser := strings.HasPrefix(person.User, accesstable.OIDCPrefix)
	if !known && !isOIDCUser {
		return nil, errs.New(errs.Unauthenticated, "auth.oidc.users: user %q not found", person.User)
	}

	if !known || (isOIDCUser && !slices.Equal(u.Given, roles)) {
		p := accesstable.UserSettings{Name: person.User, Changes: accesstable.SetGiven, Given: roles}
		if _, _, err := replica.SubmitFor[accesstable.User](replica.AsNode(ctx, "oidc"),
			sso.store.replica(), accesstable.KindUserSet, &p); err != nil {
			return nil, err
		}
		d = sso.store.directory()
	}
	perms, ok := d.Who(person.User, "" /* token */, sso.clock.Now())
	if !ok {
		return nil, errs.New(errs.Unauthenticated, "%s is disabled", person.User)
	}
	if addr := auth.FromContext(ctx).Addr; !perms.MayComeFrom(addr) {
		return nil, addressNotAllowed(person.User, addr)
	}
	return sso.sessions.issue(ctx, d, perms, method), nil
}

// splitRoles sorts role names into those that exist and those that do not, without duplicates.
func splitRoles(d *accesstable.Directory, names []string) (existing, missing []string) {
	builtIn := accesstable.BuiltInRoles()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if _, isStored := d.Role(name); isStored || builtIn[name] != nil {
			existing = append(existing, name)
		} else {
			missing = append(missing, name)
		}
	}
	return existing, missing
}

// judgeRoles reports the roles in auth.oidc.roles that do not exist.
func (sso *singleSignOn) judgeRoles(context.Context) (notices []console.Notice) {
	d := sso.store.directory()
	if sso.provider == nil || d == nil || !d.Enabled {
		return nil
	}

	_, missing := splitRoles(d, sso.provider.Roles())
	for _, role := range missing {
		notices = append(notices, console.Notice{
			Code: "oidc_role_missing", Severity: console.Warn, Subject: "role " + role,
			Text:   "The setting auth.oidc.roles names the role " + role + ", which does not exist, so users log in without it.",
			Remedy: "Create the role, or correct the setting",
			Link:   console.Link("access", "") + "?show=roles",
		})
	}
	return notices
}
