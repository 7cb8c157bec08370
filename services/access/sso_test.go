package access

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// fixedProvider authenticates every browser as oidc/bob.
type fixedProvider struct{ IdentityProvider }

func (fixedProvider) Begin(context.Context, string) (string, []byte, error) { return "", nil, nil }

func (fixedProvider) Finish(context.Context, []byte, string, string) (Person, error) {
	return Person{User: "oidc/bob", Roles: []string{"team"}}, nil
}

func TestSingleSignOnAcceptsOnlyItsOwnRecentFlows(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		service := newRevokeFixture(t).service
		var audited []string
		service.OnNoted(func(_ auth.Principal, _, _, action string, _ error) { audited = append(audited, action) })
		sso := service.sso
		sso.provider = fixedProvider{}
		begun, err := sso.beginOIDC(t.Context(), &api.OIDCRequest{Return: "/portal/jobs"})
		require.NoError(t, err)

		answer := &api.OIDCAnswer{Flow: begun.Flow, Code: "code"}
		session, err := sso.finishOIDC(t.Context(), answer)
		require.NoError(t, err)
		require.Equal(t, "oidc/bob", session.User)
		require.Equal(t, []string{"team"}, session.Roles)
		require.Equal(t, "/portal/jobs", session.Return)

		_, err = sso.finishOIDC(t.Context(), &api.OIDCAnswer{Flow: "x" + begun.Flow, Code: "code"})
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))

		time.Sleep(loginFlowTTL)
		_, err = sso.finishOIDC(t.Context(), answer)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
		require.Equal(t, []string{"log-in", "log-in"}, audited, "the two refusals")
	})
}

func (fixedProvider) Roles() []string { return []string{"team", "system:reader", "tpyo", "tpyo"} }

func (fixedProvider) MapsTo(user string) bool { return user == "ann" || user == "root" }

func TestMissingRoleIsReportedAndLocksNobodyOut(t *testing.T) {
	f := newRevokeFixture(t)
	sso := f.service.sso
	sso.provider = fixedProvider{}
	logIn := func(roles ...string) []string {
		session, err := sso.logIn(t.Context(), Person{User: "oidc/bob", Roles: roles}, "oidc")
		require.NoError(t, err)
		return session.Roles
	}

	require.Equal(t, []string{"system:reader", "team"}, logIn(sso.provider.Roles()...))
	require.Empty(t, logIn("tpyo"), "the roles of the last login do not stay")
	notices := sso.judgeRoles(t.Context())
	require.Len(t, notices, 1)
	require.Contains(t, notices[0].Text, "tpyo")

	f.do(accesstable.KindRoleSet, &accesstable.RoleRules{Name: "tpyo"})
	require.Empty(t, sso.judgeRoles(t.Context()))
	require.Equal(t, []string{"tpyo"}, logIn("tpyo"))
}

// polledProvider gives its responses in order, and then authenticates oidc/bob.
type polledProvider struct {
	IdentityProvider
	responses []error
	start     time.Time
	polledAt  []int // seconds since start
}

func (p *polledProvider) PollDevice(context.Context, string) (Person, error) {
	p.polledAt = append(p.polledAt, int(time.Since(p.start)/time.Second))
	if poll := len(p.polledAt) - 1; poll < len(p.responses) {
		return Person{}, p.responses[poll]
	}
	return Person{User: "oidc/bob"}, nil
}

func TestDeviceLoginPollsAtTheProvidersPace(t *testing.T) {
	for name, c := range map[string]struct {
		interval  int64
		responses []error
		polledAt  []int
	}{
		"no interval":            {0, slices.Repeat([]error{ErrPending}, 4), []int{5, 10, 15, 20, 25}},
		"a short interval":       {1, []error{ErrPending}, []int{1, 2}},
		"longer than a request":  {30, []error{ErrPending}, []int{30, 60}},
		"slowing down stays":     {5, []error{ErrSlowDown, ErrPending, ErrSlowDown}, []int{5, 15, 25, 40}},
		"longer than is allowed": {math.MaxInt64, []error{ErrSlowDown}, []int{60, 120}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				sso := newRevokeFixture(t).service.sso
				provider := &polledProvider{responses: c.responses, start: time.Now()}
				sso.provider = provider

				result := &api.DeviceSession{Pending: true, Interval: c.interval}
				for result.Pending {
					req := &api.DeviceRequest{Interval: result.Interval}
					began := time.Now()
					var err error
					result, err = sso.finishDevice(t.Context(), req)
					require.NoError(t, err)
					require.LessOrEqual(t, time.Since(began), req.Waits())
				}
				require.Equal(t, "oidc/bob", result.User)
				require.Equal(t, c.polledAt, provider.polledAt)
			})
		})
	}
}

// releasedProvider has only the methods of People. Its user enters the code during the second call.
type releasedProvider struct {
	People
	calls int
}

func (p *releasedProvider) FinishDevice(ctx context.Context, _ string, _ time.Duration) (Person, error) {
	p.calls++
	if p.calls == 1 {
		<-ctx.Done()
	}
	return Person{User: "oidc/bob"}, ctx.Err()
}

func TestDeviceLoginAtAProviderWithOnlyTheReleasedMethods(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		service := newRevokeFixture(t).service
		service.UsePeople(&releasedProvider{})

		first, err := service.sso.finishDevice(t.Context(), &api.DeviceRequest{Code: "code"})
		require.NoError(t, err)
		require.True(t, first.Pending)

		second, err := service.sso.finishDevice(t.Context(), &api.DeviceRequest{Code: "code"})
		require.NoError(t, err)
		require.Equal(t, "oidc/bob", second.User)
	})
}

func TestIsLocalPath(t *testing.T) {
	require.True(t, isLocalPath("/portal/?tab=jobs"))
	for _, path := range []string{"portal", "https://a.example/", "//a.example", "///a.example", `/\a.example`, "/\t/a.example"} {
		require.False(t, isLocalPath(path), path)
	}
}
