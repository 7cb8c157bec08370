package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	areas "nekoq/warehouse/areas/api"
)

// Otherwise a message that is not in the log could overtake the change on its way to a subscriber.
func TestAChangeOfAccessReturnsWhenAllNodesHaveIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		near, far := c.Client(c.Followers()[0]), c.Followers()[1]
		for _, name := range []string{"a", "b"} {
			_, err := client.Call(t.Context(), near, &areas.Create, &areas.CreateRequest{Name: name})
			require.NoError(t, err)
		}
		require.NoError(t, errorOf(client.Call(t.Context(), near, &api.SetRole, &api.SetRoleRequest{Role: "team", Rules: []string{"allow * *"}})))
		c.Slow(far, 20*time.Millisecond)

		for name, change := range map[string]func() error{
			"role": func() error {
				return errorOf(client.Call(t.Context(), near, &api.SetRole, &api.SetRoleRequest{Role: "team"}))
			},
			"user": func() error {
				return errorOf(client.Call(t.Context(), near, &api.SetUser, &api.SetUserRequest{User: "ann"}))
			},
			"area": func() error {
				return errorOf(client.Call(t.Context(), near, &areas.Update, &areas.UpdateRequest{Name: "a", Parent: new("b")}))
			},
		} {
			before := far.App.Access().Version()
			require.NoError(t, change(), name)
			require.NotSame(t, before, far.App.Access().Version(), name)
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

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
