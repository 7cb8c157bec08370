package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// All listeners check passwords this way, and their clients give up if one is called wrong.
func TestNodeThatIsBehindCallsNoPasswordWrong(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		behind, admin := c.Followers()[0], c.Client(c.Leader())
		addUser := func(name string) {
			_, err := client.Call(t.Context(), admin, &api.SetUser, &api.SetUserRequest{User: name, Password: new("a password")})
			require.NoError(t, err)
		}
		logIn := func(name, password string) error {
			_, err := server.Find[*access.Service](behind.App).LogIn(wait.Context(t), &api.LogInRequest{User: name, Password: password})
			return err
		}

		addUser("old")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(logIn("old", "wrong")))

		c.Isolate(behind)
		addUser("new")
		require.NoError(t, logIn("old", "a password"))
		err := logIn("new", "a password")
		require.Error(t, err)
		require.True(t, errs.From(err).Retryable(), err)
	})
}
