package access

import (
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// plainKeys stands for the cluster key.
type plainKeys struct{}

func (plainKeys) Seal(_ string, plain []byte) ([]byte, error)     { return plain, nil }
func (plainKeys) Open(_ string, encrypted []byte) ([]byte, error) { return encrypted, nil }
func (plainKeys) IsNewest([]byte) bool                            { return true }

func (f *ownerFixture) Leader() (string, uint64) {
	if f.leaderless {
		return "", 1
	}
	return "n1", 1
}

func newRevokeFixture(t *testing.T) *ownerFixture {
	f := newOwnerFixture(t, clusterversion.Revocations)
	f.service.UseKeys(plainKeys{})
	f.addUser("service/ci", "team")
	return f
}

func (f *ownerFixture) token(ctx context.Context, req api.CreateTokenRequest) *api.NewToken {
	token, err := f.service.createToken(ctx, &req)
	require.NoError(f.t, err)
	return token
}

func (f *ownerFixture) basic(user, password, addr string) (context.Context, error) {
	p, err := f.service.Identify(f.t.Context(), "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)), addr)
	p.Door, p.Guard = "http", f.service.Guard()
	return auth.NewContext(f.t.Context(), p), err
}

func (f *ownerFixture) logIn(user, password string) context.Context {
	ctx, err := f.basic(user, password, "10.0.0.1:5000")
	require.NoError(f.t, err)
	return ctx
}

func (f *ownerFixture) revoke(ctx context.Context, id string, cascade bool) (created []string) {
	revoked, err := f.service.revokeToken(ctx, &api.TokenRequest{ID: id, Cascade: cascade, KeepCreated: !cascade})
	require.NoError(f.t, err)
	for _, c := range revoked.Created {
		created = append(created, c.ID)
	}
	return created
}

func TestRevokingATokenReachesWhatItCreated(t *testing.T) {
	f := newRevokeFixture(t)
	s, root := f.service, f.request("root", "")
	first := f.token(root, api.CreateTokenRequest{User: "ann"})
	leaked := f.token(f.logIn("", first.Text), api.CreateTokenRequest{})
	key, err := s.createKey(f.logIn("", leaked.Text), &api.CreateKeyRequest{Service: "ci"})
	require.NoError(t, err)
	between := f.token(f.logIn(key.ID, key.Secret), api.CreateTokenRequest{})
	hidden := f.token(f.logIn("", between.Text), api.CreateTokenRequest{})
	require.Equal(t, []string{hidden.ID}, f.revoke(root, between.ID, false))

	byKey, err := f.Caller(f.logIn(key.ID, key.Secret))
	require.NoError(t, err)
	require.ElementsMatch(t, []string{key.ID, hidden.ID}, f.revoke(root, leaked.ID, false))
	require.NoError(t, f.Check(byKey))
	f.logIn("", hidden.Text)

	// A user reaches only its own credentials.
	f.setRules("allow * key")
	_, err = s.revokeToken(f.request("ann", ""), &api.TokenRequest{ID: leaked.ID, Cascade: true})
	require.Equal(t, errs.Forbidden, errs.CodeOf(err))
	_, err = s.revokeToken(f.request("ann", ""), &api.TokenRequest{ID: between.ID, Cascade: true})
	require.Equal(t, errs.NotFound, errs.CodeOf(err))

	require.ElementsMatch(t, []string{key.ID, hidden.ID}, f.revoke(root, leaked.ID, true))
	require.ErrorContains(t, f.Check(byKey), "used a key that was revoked")
	require.Equal(t, []string{first.ID}, s.store.directory().TokenIDs())
	require.Empty(t, s.store.directory().AccountKeys("service/ci"))
}

func TestOnlyARevocationBlocksStoredWork(t *testing.T) {
	f := newOwnerFixture(t, clusterversion.Floor)
	f.service.UseKeys(plainKeys{})
	root := f.request("root", "")
	old := f.token(root, api.CreateTokenRequest{User: "ann"})
	beforeUpgrade := f.caller("ann", old.ID)
	beforeUpgrade.Credential = "" // as earlier releases have stored it
	f.revoke(root, old.ID, false)
	require.NoError(t, f.Check(beforeUpgrade))

	f.addUser("service/ci", "team")
	key, err := f.service.createKey(root, &api.CreateKeyRequest{Service: "ci"})
	require.NoError(t, err)
	rotated, err := f.Caller(f.logIn(key.ID, key.Secret))
	require.NoError(t, err)
	_, err = f.service.deleteKey(root, &api.KeyRequest{Service: "ci", Key: key.ID})
	require.NoError(t, err)
	require.NoError(t, f.Check(rotated))

	short := f.token(root, api.CreateTokenRequest{User: "ann", TTL: operation.Duration(time.Hour)})
	expired := f.caller("ann", short.ID)
	f.now = short.Expires
	long := f.token(root, api.CreateTokenRequest{User: "ann"})
	require.Equal(t, []string{long.ID}, f.service.store.directory().TokenIDs())
	require.NoError(t, f.Check(expired))

	revoked := f.caller("ann", long.ID)
	f.revoke(root, long.ID, false)
	require.ErrorContains(t, f.Check(revoked), "its owner ann used a token that was revoked")
}

func TestATokenCreatesNoneThatOutlivesIt(t *testing.T) {
	f := newRevokeFixture(t)
	f.setRules("allow * key")
	root := f.request("root", "")
	for user, isLimited := range map[string]bool{"ann": true, "root": false} {
		parent := f.token(root, api.CreateTokenRequest{User: user, TTL: operation.Duration(time.Hour)})
		for _, ttl := range []time.Duration{0, 2 * time.Hour} {
			child := f.token(f.logIn("", parent.Text), api.CreateTokenRequest{TTL: operation.Duration(ttl)})
			require.Equal(t, isLimited, child.Expires.Equal(parent.Expires), "%s, %s", user, ttl)
		}
	}
}

func TestTheLongestLifetimeEndsInTheFuture(t *testing.T) {
	f := newRevokeFixture(t)
	f.addUser("service/ci", "team")
	root := f.request("root", "")

	token := f.token(root, api.CreateTokenRequest{User: "ann", TTL: math.MaxInt64})
	require.Equal(t, 2262, token.Expires.Year())

	key, err := f.service.createKey(root, &api.CreateKeyRequest{Service: "ci", TTL: math.MaxInt64})
	require.NoError(t, err)
	require.Equal(t, 2262, key.Expires.Year())
}

func TestAUsersOwnTokensAreLimited(t *testing.T) {
	f := newRevokeFixture(t)
	f.setRules("allow * key")
	large := api.CreateTokenRequest{Rules: slices.Repeat([]string{"allow read key/" + strings.Repeat("k", 4000)}, 200)}
	f.token(f.request("ann", ""), large)
	_, err := f.service.createToken(f.request("ann", ""), &large)
	require.Equal(t, errs.Exhausted, errs.CodeOf(err))

	large.User = "ann"
	f.token(f.request("root", ""), large)
}

func TestEndingACredentialStopsItsWritesInFlight(t *testing.T) {
	f := newRevokeFixture(t)
	s, root := f.service, f.request("root", "")
	requireStopped := func(inFlight context.Context) {
		_, err := s.deleteRole(inFlight, &api.RoleRequest{Role: "team"})
		require.True(t, accesstable.Changed(err), "got %v", err)
	}

	token := f.token(root, api.CreateTokenRequest{User: "ann"})
	inFlight := f.logIn("", token.Text)
	f.revoke(root, token.ID, false)
	requireStopped(inFlight)

	key, err := s.createKey(root, &api.CreateKeyRequest{Service: "ci"})
	require.NoError(t, err)
	inFlight = f.logIn(key.ID, key.Secret)
	_, err = s.deleteKey(root, &api.KeyRequest{Service: "ci", Key: key.ID})
	require.NoError(t, err)
	requireStopped(inFlight)

	p, err := s.Identify(root, f.newSession().Token, "")
	require.NoError(t, err)
	p.Door, p.Guard = "http", s.Guard()
	_, err = s.logOut(auth.NewContext(root, p), nil)
	require.NoError(t, err)
	requireStopped(auth.NewContext(root, p))
}

func (f *ownerFixture) newSession() *api.Session {
	ann, _ := f.service.store.directory().User("ann")
	return f.service.sessions.issue(f.t.Context(), f.service.store.directory(), ann, "password")
}

func TestASessionFromATimeWithoutALeaderIsListedAndEnds(t *testing.T) {
	f := newRevokeFixture(t)
	s, root := f.service, f.request("root", "")
	f.leaderless = true
	ended, kept := f.newSession(), f.newSession()
	f.leaderless = false

	p, err := s.Identify(root, ended.Token, "")
	require.NoError(t, err)
	_, err = s.logOut(auth.NewContext(root, p), nil)
	require.NoError(t, err)
	_, err = s.Identify(root, ended.Token, "")
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))

	ctx, cancel := context.WithCancel(root)
	f.onPropose = cancel
	s.sessions.retryUnlisted(ctx)
	p, err = s.Identify(root, kept.Token, "")
	require.NoError(t, err)
	listed, err := s.listSessions(root, &api.SessionsRequest{})
	require.NoError(t, err)
	require.Len(t, listed.Sessions, 1)
	require.Equal(t, sessionIDOf(&p), listed.Sessions[0].ID)
}

func TestOneClientCannotLockOutAnother(t *testing.T) {
	const shared, elsewhere = "10.0.0.1:5000", "10.0.0.2:5000"
	f := newRevokeFixture(t)
	root := f.request("root", "")
	token, outdated := f.token(root, api.CreateTokenRequest{User: "ann"}), f.token(root, api.CreateTokenRequest{User: "ann"})
	f.revoke(root, outdated.ID, false)
	key, err := f.service.createKey(root, &api.CreateKeyRequest{Service: "ci"})
	require.NoError(t, err)
	expect := func(code errs.Code, user, password, addr string) {
		t.Helper()
		_, err := f.basic(user, password, addr)
		require.Equal(t, code, errs.CodeOf(err), "%s: %v", password, err)
	}
	setPassword := func(password string) {
		_, err := f.service.setUser(root, &api.SetUserRequest{User: "ann", Password: &password})
		require.NoError(t, err)
	}

	setPassword("right")
	for i := range 30 {
		expect(errs.Unauthenticated, "ann", outdated.Text, shared)
		expect(errs.Unauthenticated, key.ID, fmt.Sprint("wrong", i), shared)
	}
	setPassword(outdated.Text) // it is no longer wrong, although it is shaped like a token
	f.logIn("ann", outdated.Text)

	setPassword("right")
	expect(errs.CodeOf(nil), "ann", "right", elsewhere)
	for range 12 { // the pause is long enough for a slow machine
		f.service.passwords.Guesses.Failed("ann", shared, time.Now().Add(time.Hour))
	}
	expect(errs.TooManyRequests, "ann", "right", shared)
	f.logIn("ann", token.Text)
	f.logIn(key.ID, key.Secret)
}

func TestALaterCascadeReachesPastOtherRevocations(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
		for _, ancestor := range order {
			f := newRevokeFixture(t)
			root := f.request("root", "")
			chain := []*api.NewToken{f.token(root, api.CreateTokenRequest{User: "ann"})}
			for i := range order {
				chain = append(chain, f.token(f.logIn("", chain[i].Text), api.CreateTokenRequest{}))
			}
			for _, i := range order {
				f.revoke(root, chain[i].ID, false)
			}

			require.Equal(t, []string{chain[3].ID}, f.revoke(root, chain[ancestor].ID, true), "order %v, cascade from %d", order, ancestor)
			require.Empty(t, f.service.store.directory().TokenIDs())
		}
	}
}

// rotate makes a token create the next one and then revokes it, n times. It returns the chain from first on.
func (f *ownerFixture) rotate(first *api.NewToken, n int) []*api.NewToken {
	chain := []*api.NewToken{first}
	for i := range n {
		chain = append(chain, f.token(f.logIn("", chain[i].Text), api.CreateTokenRequest{}))
		f.revoke(f.request("root", ""), chain[i].ID, false)
	}
	return chain
}

func TestACascadeStartsFromAnyTokenOfALongChain(t *testing.T) {
	const rotations = 50
	for _, leaked := range []int{0, 15, 16, rotations / 2, rotations - 17, rotations - 16, rotations - 1} {
		f := newRevokeFixture(t)
		f.apply(state.SetClusterVersion(clusterversion.RevokedChains))
		root := f.request("root", "")
		chain := f.rotate(f.token(root, api.CreateTokenRequest{User: "ann"}), rotations)
		unrelated := f.rotate(f.token(root, api.CreateTokenRequest{User: "ann"}), rotations)

		require.Equal(t, []string{chain[rotations].ID}, f.revoke(root, chain[leaked].ID, true), leaked)
		require.Equal(t, []string{unrelated[rotations].ID}, f.service.store.directory().TokenIDs())
	}
}

func TestACascadeFollowsOnlyTheBranchesBelowItsToken(t *testing.T) {
	const rotations = 40
	f := newRevokeFixture(t)
	f.apply(state.SetClusterVersion(clusterversion.RevokedChains))
	root := f.request("root", "")

	// Revoking the fork last joins two full lineages.
	trunk := f.rotate(f.token(root, api.CreateTokenRequest{User: "ann"}), rotations)
	fork := trunk[rotations]
	var branches [3][]*api.NewToken
	for i := range branches {
		branches[i] = f.rotate(f.token(f.logIn("", fork.Text), api.CreateTokenRequest{}), rotations)
	}
	f.revoke(root, fork.ID, false)

	require.Equal(t, []string{branches[0][rotations].ID}, f.revoke(root, branches[0][rotations/2].ID, true))
	require.ElementsMatch(t, []string{branches[1][rotations].ID, branches[2][rotations].ID}, f.revoke(root, trunk[rotations/2].ID, true))
}

func TestAnUpgradeKeepsTheRevokedTokensThatAChainStillLists(t *testing.T) {
	const rotations = 40
	for leaked, isRemembered := range map[int]bool{0: true, rotations / 2: false, rotations - 1: true} {
		f := newRevokeFixture(t)
		root := f.request("root", "")
		before := f.rotate(f.token(root, api.CreateTokenRequest{User: "ann"}), rotations)
		f.apply(state.SetClusterVersion(clusterversion.RevokedChains))
		after := f.rotate(before[rotations], rotations)

		require.Equal(t, isRemembered, slices.Contains(f.revoke(root, before[leaked].ID, true), after[rotations].ID), leaked)
	}
}
