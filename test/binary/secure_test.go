package binary_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	access "nekoq/services/access/api"
	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/pki"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// issuedBy returns a CA below a company's root, whose key the nodes hold.
func issuedBy(t *testing.T, company *tlstest.Authority) harness.ExternalCA {
	cert, key := company.Intermediate()
	return harness.ExternalCA{
		RootFile:  tlstest.File(t, company.PEM()),
		InitFlags: []string{"--ca-cert", tlstest.File(t, cert), "--ca-key", tlstest.File(t, key)},
	}
}

// Clients that trust the company's root CA need no change when the cluster's CA is rotated.
func TestCompanyCARotation(t *testing.T) {
	t.Parallel()
	company := tlstest.New(t, time.Now())
	c := prepareCluster(t, 3, process.StableLeader()...)
	c.CA = issuedBy(t, company)
	c.Start()

	follower := c.Follower()
	run := func(args ...string) string { return c.runAsRoot(follower, args...) }
	require.Contains(t, run("cluster", "ca", "rotate"), "--self-signed")

	cert, key := company.Intermediate(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(72 * time.Hour) })
	rotate := []string{"cluster", "ca", "rotate", "--ca-cert", tlstest.File(t, cert), "--ca-key", tlstest.File(t, key)}
	require.Contains(t, run(rotate...), ", signing")

	next, err := pki.DecodeCertificates(cert)
	require.NoError(t, err)
	c.awaitServerCertsSignedBy(next[0])

	// The CA expires soon, and the next CA must not reuse its key.
	c.awaitOutput(follower, "server certificate expires on", "cluster", "attention")
	c.awaitOutput(follower, "needs a new key", rotate...)

	// Nodes do not present a CA that clients don't trust yet, even after a restart.
	require.Contains(t, run("cluster", "ca", "rotate", "--self-signed"), ", signing")
	follower.Kill()
	c.Restart(follower)
	c.awaitOutput(follower, "revision", "kv", "put", "a", "b")
}

func TestRemovingAStolenNodeRevokesItsKeys(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, 2, process.StableLeader()...)
	company := tlstest.New(t, time.Now())
	c.CA = issuedBy(t, company)
	c.Start()
	first, ctx := c.Nodes[0], t.Context()
	_, err := client.Call(ctx, c.Client, &access.SetUser, &access.SetUserRequest{User: "op", Password: new("sesame"), Roles: &[]string{"system:operator"}})
	require.NoError(t, err)
	session, err := client.Call(ctx, c.Client, &access.LogIn, &access.LogInRequest{User: "op", Password: "sesame"})
	require.NoError(t, err)
	signed, err := client.Call(ctx, c.Client, &access.GetAccessToken, &access.AccessTokenRequest{})
	require.NoError(t, err)

	// The login is valid on the other node too. An operator may not install a CA, which could issue a
	// certificate for root.
	_, err = client.Call(ctx, c.ConnectAs(session.Token, c.Nodes[1].Native), &peer.ChangeSecurity, &peer.SecurityRequest{Change: "authority", ByHand: true, Certificate: string(company.PEM())})
	require.ErrorContains(t, err, "deny write,admin auth")

	require.Contains(t, c.runAsRoot(first, "cluster", "remove", "n2", "--stolen"), "CN=NekoQ cluster")
	c.TrustOwnCA()
	first.WaitReady(t)
	for _, token := range []string{session.Token, signed.Text} {
		_, err := c.ConnectAs(token, first.Native).KV().Get(ctx, "a")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), "%v", err)
	}
}

func TestSecuredClusterCannotDisableAuthentication(t *testing.T) {
	t.Parallel()
	c, ctx := startInsecureCluster(t, 1), t.Context()
	_, err := client.Call(ctx, c.Client, &peer.ChangeSecurity, &peer.SecurityRequest{Change: "secure"})
	require.NoError(t, err)
	wait.For(t, "the cluster is secure", func() bool {
		notices, _ := c.Nodes[0].Get(ctx, "/v1/system/attention") // it is asked again
		security, err := client.Call(ctx, c.Client, &peer.GetSecurity, &operation.Empty{})
		return err == nil && security.Phase == "secure" && bytes.Contains(notices, []byte("Enable authentication"))
	})

	root := c.ConnectAs("Basic "+base64.StdEncoding.EncodeToString([]byte("root:sesame")), c.Nodes[0].Native)
	_, err = client.Call(ctx, c.Client, &access.Enable, &access.EnableRequest{Password: "sesame"})
	require.NoError(t, err)
	_, err = client.Call(ctx, root, &access.Disable, &operation.Empty{})
	require.Equal(t, errs.Conflict, errs.CodeOf(err), "%v", err)
}

// Without a majority a node still checks passwords, and responds before its client considers it dead.
func TestLogInWithoutAMajority(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	last, password := c.Follower(), "sesame"
	_, err := client.Call(t.Context(), c.ConnectTo(last.Native), &access.SetUser, &access.SetUserRequest{User: "alice", Password: &password, Roles: &[]string{"root"}})
	require.NoError(t, err)
	for _, n := range c.Nodes {
		if n != last {
			n.Kill()
		}
	}

	alice := c.ConnectAs("Basic "+base64.StdEncoding.EncodeToString([]byte("alice:"+password)), last.Native)
	_, err = alice.KV().Get(t.Context(), "a", client.Stale())
	require.Equal(t, errs.NotFound, errs.CodeOf(err), "%v", err)
}

// alternatePermissions switches a role between two lists of rules until stop is called. Both lists allow
// the key "open" and deny the key "closed", which a partial or mixed list would not.
func (c *cluster) alternatePermissions() (stop func()) {
	t := c.T
	ctx, cancel := context.WithCancel(t.Context())
	rules := [][]string{{"allow write key/*", "deny write key/closed"}, {"allow write key/open"}}
	_, err := client.Call(ctx, c.Client, &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: rules[1]})
	require.NoError(t, err)
	_, err = client.Call(ctx, c.Client, &access.SetUser, &access.SetUserRequest{User: "alice", Roles: &[]string{"shop"}})
	require.NoError(t, err)
	token, err := client.Call(ctx, c.Client, &access.CreateToken, &access.CreateTokenRequest{User: "alice"})
	require.NoError(t, err)
	alice := c.ConnectAs(token.Text, process.Endpoints(c.Nodes)...)

	var wg sync.WaitGroup
	allowed := 0
	wg.Go(func() {
		for round := 0; ctx.Err() == nil; round++ {
			wg.Go(func() { // a kill may leave its outcome open
				_, _ = client.Call(ctx, c.Client, &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: rules[round%2]})
			})
			for range 5 {
				_, err := alice.KV().Put(ctx, "closed", nil)
				assert.Error(t, err)
				if _, err = alice.KV().Put(ctx, "open", nil); err == nil {
					allowed++
				}
				assert.NotContains(t, []errs.Code{errs.Forbidden, errs.Unauthenticated}, errs.CodeOf(err), "%v", err)
			}
		}
	})
	t.Cleanup(wg.Wait)

	return func() {
		cancel()
		wg.Wait()
		require.Positive(t, allowed)
		_, err := c.Client.KV().Get(t.Context(), "closed")
		require.Equal(t, errs.NotFound, errs.CodeOf(err))
	}
}
