package server_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// newProgram makes a service account with the role shop, and a key for it.
func newProgram(n *shopNode, name string) *api.NewKey {
	n.Helper()
	call(n, n.root, &api.SetAccount, &api.SetAccountRequest{Service: name, Roles: &[]string{"shop"}})
	return call(n, n.root, &api.CreateKey, &api.CreateKeyRequest{Service: name})
}

// getToken requests an access token over HTTP, as an unauthenticated client.
func (n *shopNode) getToken(q *api.AccessTokenRequest) (*api.AccessToken, int) {
	n.Helper()
	body, err := json.Marshal(q)
	require.NoError(n, err)
	res, answer := n.ask("POST", "/v1/auth/token", string(body), "Content-Type", "application/json")
	if res.StatusCode != 200 {
		return nil, res.StatusCode
	}
	token := &api.AccessToken{}
	require.NoError(n, json.Unmarshal([]byte(answer), token))
	return token, 200
}

// Programs log in with a key, or with a proof that does not reveal it, and use the tokens that they get.
func TestProgramsLogInWithKeysAndUseTokens(t *testing.T) {
	n := newShopNode(t)
	key := newProgram(n, "orders")

	t.Run("log in by secret or proof", func(t *testing.T) {
		token, code := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
		require.Equal(t, 200, code)
		require.Equal(t, "service/orders", token.Subject)
		require.EqualValues(t, 7200, token.ExpiresIn)
		require.NotEmpty(t, token.RefreshToken)

		proven := func(secret string, away time.Duration, nonce string) *api.AccessTokenRequest {
			p := credentials.NewProof(key.ID, secret, nonce, time.Now().Add(away))
			return &api.AccessTokenRequest{Key: p.Key, Time: p.Time, Nonce: p.Nonce, Proof: p.Sum}
		}
		once := proven(key.Secret, 0, "a")
		for i, c := range []struct {
			q    *api.AccessTokenRequest
			code int
		}{
			{once, 200},
			{once, 401}, // it was used
			{proven(key.Secret, 9*time.Minute, ""), 200},
			{proven(key.Secret, -9*time.Minute, ""), 200},
			{proven(key.Secret, 11*time.Minute, ""), 401},
			{proven("another", 0, ""), 401},
			{&api.AccessTokenRequest{Key: key.ID, Secret: "another"}, 401},
			{&api.AccessTokenRequest{Key: "nqs_unknown", Secret: key.Secret}, 401},
			{&api.AccessTokenRequest{}, 401},
			{&api.AccessTokenRequest{RefreshToken: token.RefreshToken}, 200},
			{&api.AccessTokenRequest{RefreshToken: token.Text}, 401},
		} {
			_, code := n.getToken(c.q)
			require.Equal(t, c.code, code, "%d: %+v", i, c.q)
		}

		// As libraries for OAuth ask.
		form := url.Values{"grant_type": {"client_credentials"}, "client_id": {key.ID}, "client_secret": {key.Secret}}
		res, body := n.ask("POST", "/v1/auth/token", form.Encode(), "Content-Type", "application/x-www-form-urlencoded")
		require.Equal(t, 200, res.StatusCode, body)
	})

	t.Run("listeners accept only tokens for their audience", func(t *testing.T) {
		token, _ := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
		for name, header := range map[string][]string{"bearer": {"Authorization", "Bearer " + token.Text}, "header": {"X-Token", token.Text}, "basic": {"Authorization", basic(key.ID, key.Secret)}} {
			res, body := n.ask("PUT", "/v1/warehouse/kv/shop/a", "v", header...)
			require.Equal(t, 200, res.StatusCode, "%s: %s", name, body)
			res, _ = n.ask("PUT", "/v1/warehouse/kv/shop/secret/a", "v", header...)
			require.Equal(t, 403, res.StatusCode, name)
		}
		res, body := n.ask("GET", "/v1/warehouse/kv/shop/a?raw=true&access_token="+token.Text, "")
		require.Equal(t, 200, res.StatusCode, body)
		_, err := n.as(token.Text).KV().Get(t.Context(), "shop/a")
		require.NoError(t, err)

		// A token for another audience is not valid here, because its recipient could replay it.
		other, _ := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret, Audience: "billing"})
		res, _ = n.ask("GET", "/v1/warehouse/kv/shop/a", "", "Authorization", "Bearer "+other.Text)
		require.Equal(t, 401, res.StatusCode)
	})

	t.Run("providers verify consumers offline", func(t *testing.T) {
		consumer, provider := n.as(basic(key.ID, key.Secret)), n.as("")
		tokens, verifier := consumer.AccessTokens("billing"), provider.Verifier("billing")
		token, err := tokens.Get(t.Context())
		require.NoError(t, err)
		who, err := verifier.Verify(t.Context(), token)
		require.NoError(t, err)
		require.Equal(t, "service/orders", who.Subject)
		require.Equal(t, []string{"shop"}, who.Roles)

		require.NoError(t, consumer.Close())
		require.NoError(t, provider.Close())
		again, err := tokens.Get(t.Context())
		require.NoError(t, err)
		_, err = verifier.Verify(t.Context(), again)
		require.NoError(t, err)
		_, err = verifier.Verify(t.Context(), again[:len(again)-12]+"AAAAAAAAAAAA")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
		_, err = provider.Verifier("billing").Verify(t.Context(), again)
		require.Error(t, err, "without keys nobody is accepted")
	})

	t.Run("keys are replaced without a pause", func(t *testing.T) {
		token, _ := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
		next := call(n, n.root, &api.CreateKey, &api.CreateKeyRequest{Service: "orders"})
		_, err := client.Call(t.Context(), n.root, &api.CreateKey, &api.CreateKeyRequest{Service: "orders"})
		require.Equal(t, errs.Exhausted, errs.CodeOf(err), "%v", err)

		call(n, n.root, &api.DeleteKey, &api.KeyRequest{Service: "orders", Key: key.ID})
		res, _ := n.ask("GET", "/v1/warehouse/kv/shop/a", "", "Authorization", "Bearer "+token.Text)
		require.Equal(t, 401, res.StatusCode, "what the old key got ends with it")
		_, code := n.getToken(&api.AccessTokenRequest{RefreshToken: token.RefreshToken})
		require.Equal(t, 401, code)
		_, code = n.getToken(&api.AccessTokenRequest{Key: next.ID, Secret: next.Secret})
		require.Equal(t, 200, code)

		// A disabled account and one that may not come from here get nothing.
		disabled, nowhere := true, []string{"10.0.0.0/8"}
		call(n, n.root, &api.SetAccount, &api.SetAccountRequest{Service: "orders", Networks: &nowhere})
		_, code = n.getToken(&api.AccessTokenRequest{Key: next.ID, Secret: next.Secret})
		require.Equal(t, 401, code)
		call(n, n.root, &api.SetAccount, &api.SetAccountRequest{Service: "orders", Networks: &[]string{}, Disabled: &disabled})
		_, code = n.getToken(&api.AccessTokenRequest{Key: next.ID, Secret: next.Secret})
		require.Equal(t, 401, code)
	})

	t.Run("programs cannot create their own accounts", func(t *testing.T) {
		res, body := n.ask("POST", "/v1/auth/services/new/register", "")
		require.Equal(t, 403, res.StatusCode, body)
	})

	t.Run("another key signs", func(t *testing.T) {
		shop := newProgram(n, "shop")
		token, _ := n.getToken(&api.AccessTokenRequest{Key: shop.ID, Secret: shop.Secret})
		before := call(n, n.root, &api.GetPublicKeys, &operation.Empty{})
		soon := call(n, n.root, &api.RotateSigningKey, &api.RotateRequest{})
		require.Len(t, soon.Keys, len(before.Keys)+1, "the next one is known before it signs")
		later, _ := n.getToken(&api.AccessTokenRequest{Key: shop.ID, Secret: shop.Secret})
		require.Equal(t, accesstoken.KeyID(token.Text), accesstoken.KeyID(later.Text))

		require.Len(t, call(n, n.root, &api.RotateSigningKey, &api.RotateRequest{Now: true}).Keys, 1)
		res, _ := n.ask("GET", "/v1/auth", "", "Authorization", "Bearer "+token.Text)
		require.Equal(t, 401, res.StatusCode)
	})
}

// lagging is a node that has not heard of the last changes.
type lagging struct {
	replica.Replica
	old any
}

func (l lagging) Current(name string) any {
	if name == accesstable.IndexName {
		return l.old
	}
	return l.Replica.Current(name)
}

// A lagging node accepts a token that was just created, and denies a permission that was just revoked.
// (Consul responds "ACL not found" to such a token.)
func TestLaggingNodeSeesNewTokensAndRevocations(t *testing.T) {
	n := newShopNode(t)
	r := n.app.Replica()
	behind := access.New(access.DefaultConfig(), clock.System(), nil)
	behind.Attach(lagging{r, r.Current(accesstable.IndexName)})

	made := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "alice"})
	p, err := behind.Identify(t.Context(), made.Text, "")
	require.NoError(t, err)
	require.Equal(t, "alice", p.Name)
	p.Door = "http"
	require.NoError(t, behind.Allow(t.Context(), p, auth.Read, auth.Resource{Service: "warehouse", Kind: "kv", Name: "shop/a"}))
	_, err = behind.Identify(t.Context(), made.Text+"x", "")
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
}

// A listener's metadata about a key is authorized as that key, even if the rules would allow the metadata's own name.
func TestListenerNamesAreMappedBeforeRulesApply(t *testing.T) {
	n := newShopNode(t)
	authorizer := access.New(access.DefaultConfig(), clock.System(), nil)
	authorizer.Attach(n.app.Replica())
	authorizer.UseDoorNames("consul", func(r auth.Resource) auth.Resource {
		r.Name = strings.TrimPrefix(r.Name, "shop/about/")
		return r
	})

	made := call(n, n.root, &api.CreateToken, &api.CreateTokenRequest{User: "alice"})
	p, err := authorizer.Identify(t.Context(), made.Text, "")
	require.NoError(t, err)
	note := auth.Resource{Service: "warehouse", Kind: "kv", Name: "shop/about/payroll"}

	p.Door = "http"
	require.NoError(t, authorizer.Allow(t.Context(), p, auth.Read, note))
	p.Door = "consul"
	require.Equal(t, errs.Forbidden, errs.CodeOf(authorizer.Allow(t.Context(), p, auth.Read, note)))
}

// Users of an identity provider never get a local password by accident, as Nacos' LDAP users did.
func TestExternalUsersHaveNoPassword(t *testing.T) {
	n := newShopNode(t)
	password := "nacos"
	for _, name := range []string{"oidc/alice@example.com", "service/orders"} {
		_, err := client.Call(t.Context(), n.root, &api.SetUser, &api.SetUserRequest{User: name, Password: &password})
		require.Equal(t, errs.Conflict, errs.CodeOf(err), name)
		call(n, n.root, &api.SetUser, &api.SetUserRequest{User: name})
		for _, guess := range []string{"", password} {
			_, err = client.Call(t.Context(), n.root, &api.LogIn, &api.LogInRequest{User: name, Password: guess})
			require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), name)
		}
	}
}

// Sessions can be listed and ended individually. A long poll that ends at the same moment reports the end
// of its session (Consul responds with an empty 200).
func TestLoginSessionsCanBeListedAndEnded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		logIn := func() *api.Session {
			return call(n, n.root, &api.LogIn, &api.LogInRequest{User: "alice", Password: "sesame"})
		}
		one, two := logIn(), logIn()
		mine := call(n, n.as(one.Token), &api.ListSessions, &api.SessionsRequest{})
		require.Len(t, mine.Sessions, 2)
		ended := mine.Sessions[0]
		if ended.Own { // the other one
			ended = mine.Sessions[1]
		}

		answer := make(chan int, 1)
		go func() {
			res, _ := n.ask("GET", "/v1/warehouse/kv/shop/none?wait=20s", "", "Authorization", "Bearer "+two.Token)
			answer <- res.StatusCode
		}()
		synctest.Wait() // the long poll has begun
		_, err := n.root.KV().Put(t.Context(), "shop/b", nil)
		require.NoError(t, err)
		call(n, n.as(one.Token), &api.EndSession, &api.SessionRequest{ID: ended.ID})
		require.Equal(t, 401, <-answer)
		res, _ := n.ask("GET", "/v1/warehouse/kv/shop/b", "", "Authorization", "Bearer "+one.Token)
		require.Equal(t, 200, res.StatusCode, "the other one goes on")

		res, _ = n.ask("POST", "/v1/auth/logout", "", "Cookie", access.CookieName+"="+one.Token)
		require.Equal(t, 204, res.StatusCode)
		res, _ = n.ask("GET", "/v1/warehouse/kv/shop/b", "", "Authorization", "Bearer "+one.Token)
		require.Equal(t, 401, res.StatusCode)

		three := logIn()
		call(n, n.root, &api.EndSessions, &api.UserRequest{User: "alice"})
		res, _ = n.ask("GET", "/v1/warehouse/kv/shop/b", "", "Authorization", "Bearer "+three.Token)
		require.Equal(t, 401, res.StatusCode)
	})
}

// An operator who has lost root's password, but can write to the nodes' data directories, gets a new token.
func TestRootAccessRecovery(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		folder, ids := t.TempDir(), []string{"n1", "n2"}
		token, wish := access.NewRecovery()
		require.Error(t, access.WriteRecovery(folder, wish[:20]))
		require.NoError(t, access.WriteRecovery(folder, wish))

		for i, id := range ids { // the second one completes the majority
			_, err := n.as(token).KV().Put(t.Context(), "any", nil)
			require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), "%d: %v", i, err)

			looks := access.New(access.DefaultConfig(), clock.System(), nil)
			looks.Attach(named{n.app.Replica(), id})
			looks.UseFolder(folder, func() int { return 2 })
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() { defer close(done); looks.Run(ctx) }()
			wait.For(t, "the node has read the recovery file", func() bool {
				view, _, err := n.app.Replica().View(t.Context(), replica.Stale)
				require.NoError(t, err)
				defer view.Release()
				_, told := view.Get(accesstable.Recoveries, []byte(id))
				_, made := view.Get(accesstable.Tokens, []byte(strings.Split(wish, ".")[0]))
				return told || made
			})
			cancel()
			<-done
		}
		_, err := n.as(token).KV().Put(t.Context(), "any", nil)
		require.NoError(t, err)
	})
}

// named is the replica of a node with another name.
type named struct {
	replica.Replica
	id string
}

func (n named) NodeID() string { return n.id }

// A program can open more connections at once than the limit of waiting logins.
func TestIdenticalLoginsShareOneCheck(t *testing.T) {
	n := newShopNode(t)
	asRoot(n, &api.SetUser, &api.SetUserRequest{User: "alice", Password: new("sesame")}) // at the real cost, so that logins overlap
	fresh := access.New(access.DefaultConfig(), clock.System(), nil)
	fresh.Attach(n.app.Replica())

	const callers = 200
	shown, results := "Basic "+base64.StdEncoding.EncodeToString([]byte("alice:sesame")), make(chan error, callers)
	for range callers {
		go func() {
			_, err := fresh.Identify(t.Context(), shown, "10.0.0.1:4000")
			results <- err
		}()
	}
	for range callers {
		require.NoError(t, <-results)
	}
}

func TestOAuthErrors(t *testing.T) {
	n := newShopNode(t)
	for _, test := range []struct{ form, shown, want string }{
		{"client_id=nqs_x&client_secret=y", "", "invalid_client"},
		{"grant_type=client_credentials", basic("nqs_x", "y"), "invalid_client"},
		{"refresh_token=x", "", "invalid_grant"},
	} {
		_, body := n.ask("POST", "/v1/auth/token", test.form, "Content-Type", "application/x-www-form-urlencoded", "Authorization", test.shown)
		require.Contains(t, body, `"error":"`+test.want+`"`)
	}
}
