package coordination

import (
	"crypto/ed25519"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// startWithAccounts starts a node with authentication, and returns a key for each named service account.
func startWithAccounts(t *testing.T, names ...string) (w namingFixture, keys []*api.NewKey) {
	w = startNaming(t)
	call(w, &api.SetRole, &api.SetRoleRequest{Role: "discovery", Rules: []string{"allow read,write service"}})
	for _, name := range names {
		call(w, &api.SetAccount, &api.SetAccountRequest{Service: name, Roles: &[]string{"discovery"}})
		keys = append(keys, call(w, &api.CreateKey, &api.CreateKeyRequest{Service: name}))
	}
	call(w, &api.Enable, &api.EnableRequest{Password: "long secret"})
	return w, keys
}

func (w namingFixture) connectWithToken(token string) *client.Client {
	return nodes.Connect(w.T, client.Config{Endpoints: []string{w.node.Config.Native.Listen}, Token: token})
}

func (w namingFixture) connectWithKey(key *api.NewKey) *client.Client {
	return w.connectWithToken("Basic " + base64.StdEncoding.EncodeToString([]byte(key.ID+":"+key.Secret)))
}

func TestAccessTokensAreRenewedAndRefreshed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w, keys := startWithAccounts(t, "orders")
		tokens := w.connectWithKey(keys[0]).AccessTokens("")
		current := func() string {
			token, err := tokens.Get(t.Context())
			require.NoError(t, err)
			return token
		}
		use := func(token string) error {
			_, err := client.Call(t.Context(), w.connectWithToken(token), &api.GetSelf, &operation.Empty{})
			return err
		}
		skip := func(d time.Duration) { // A running node would compute for all that time.
			w.node.Stop()
			time.Sleep(d)
			w.node.Start()
		}
		first := current()
		login := call(w, &api.GetAccessToken, &api.AccessTokenRequest{Key: keys[0].ID, Secret: keys[0].Secret})

		skip(time.Hour)
		require.Equal(t, first, current())

		skip(50 * time.Minute)
		renewed := current()
		require.NotEqual(t, first, renewed, "ten minutes before the token expires")
		require.NoError(t, use(first))

		skip(20 * time.Minute)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(use(first)))
		require.NoError(t, use(renewed))

		require.Equal(t, errs.Unauthenticated, errs.CodeOf(use(login.Text)))
		refreshed := call(w, &api.GetAccessToken, &api.AccessTokenRequest{RefreshToken: login.RefreshToken})
		require.Equal(t, "service/orders", refreshed.Subject)
		require.NoError(t, use(refreshed.Text))
	})
}

// serveBilling registers an HTTP server that responds with the subject of the caller's token, or with an error code.
func serveBilling(t *testing.T, provider *client.Client) {
	verifier := provider.Verifier("billing")
	server := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := verifier.Verify(r.Context(), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		if err != nil {
			_, _ = io.WriteString(w, string(errs.CodeOf(err)))
			return
		}
		_, _ = io.WriteString(w, caller.Subject)
	}))

	addr, err := net.ResolveTCPAddr("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	_, err = provider.Naming().Register(t.Context(), client.Registration{
		Service: "billing", InstanceSpec: client.InstanceSpec{Addresses: []string{addr.IP.String()}, Port: addr.Port},
	})
	require.NoError(t, err)
}

func signWithAnotherKey(token string) string {
	content := token[:strings.LastIndex(token, ".")]
	signature := ed25519.Sign(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []byte(content))
	return content + "." + base64.RawURLEncoding.EncodeToString(signature)
}

func TestProviderVerifiesConsumersWhileTheServerIsDown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w, keys := startWithAccounts(t, "orders", "billing")
		serveBilling(t, w.connectWithKey(keys[1]))

		consumer, web := w.connectWithKey(keys[0]), loopback.Client(t)
		tokenFrom := func(tokens *client.AccessTokens) string {
			token, err := tokens.Get(t.Context())
			require.NoError(t, err)
			return token
		}
		callBilling := func(token string) string {
			found, err := consumer.Naming().Resolve(t.Context(), "billing", client.InstanceFilter{})
			require.NoError(t, err)
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+found.Instances[0].ID, nil)
			require.NoError(t, err)
			request.Header.Set("Authorization", "Bearer "+token)
			response, err := web.Do(request)
			require.NoError(t, err)
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			return string(body)
		}
		tokens := consumer.AccessTokens("billing")
		first := tokenFrom(tokens)
		require.Equal(t, "service/orders", callBilling(first))

		time.Sleep(time.Second)
		unseen, otherAudience := tokenFrom(consumer.AccessTokens("billing")), tokenFrom(consumer.AccessTokens("stock"))
		require.NotEqual(t, first, unseen)

		w.node.Kill()
		require.Equal(t, "service/orders", callBilling(unseen))
		require.EqualValues(t, errs.Unauthenticated, callBilling(signWithAnotherKey(first)))
		require.EqualValues(t, errs.Unauthenticated, callBilling(otherAudience))

		// In these 112 minutes the provider fails to refresh its keys, and the consumer to renew its token.
		for range 14 {
			time.Sleep(8 * time.Minute)
			require.Equal(t, "service/orders", callBilling(tokenFrom(tokens)))
		}

		time.Sleep(9 * time.Minute)
		require.EqualValues(t, errs.Unauthenticated, callBilling(first), "the token has expired")
	})
}
