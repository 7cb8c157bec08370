package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// asRoot calls an operation that must succeed.
func asRoot[Q, A any](n *shopNode, o *operation.Call[Q, A], q *Q) *A {
	n.Helper()
	return call(n, n.root, o, q)
}

// newTeam is a node on which alice and the service account orders have the role books from the group team.
func newTeam(t *testing.T) *shopNode {
	n := newShopNode(t)
	asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "books", Rules: []string{"allow read,write key/books/*", "deny write key/shop/till"}})
	asRoot(n, &api.SetAccount, &api.SetAccountRequest{Service: "orders"})
	asRoot(n, &api.SetGroup, &api.SetUserGroupRequest{Group: "team", Roles: &[]string{"books"}, Members: &[]string{"service/orders", "alice", "alice"}})
	return n
}

func TestGroupsGrantRoles(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newTeam(t)
		mayWrite := func(user, key string) *api.Verdict {
			return asRoot(n, &api.Can, &api.CanRequest{User: user, Action: "write", Resource: "key/" + key})
		}
		require.Equal(t, "alice may write key/books/a: allow read,write key/books/* (role books of group team)", mayWrite("alice", "books/a").Reason)
		require.Equal(t, "alice may write key/shop/a: allow read,write key/shop/* (role shop)", mayWrite("alice", "shop/a").Reason)
		require.Equal(t, "alice may not write key/shop/till: deny write key/shop/till (role books of group team)", mayWrite("alice", "shop/till").Reason)

		alice := n.as(basic("alice", "sesame"))
		self, err := client.Call(t.Context(), alice, &api.GetSelf, &operation.Empty{})
		require.NoError(t, err)
		require.Equal(t, []string{"books", "shop"}, self.Roles)
		require.Equal(t, []string{"team"}, self.Groups)

		// A removed member's open watch ends, and the other members keep their permissions.
		watch, err := alice.KV().Watch(t.Context(), "books/a")
		require.NoError(t, err)
		defer watch.Close()
		asRoot(n, &api.SetGroup, &api.SetUserGroupRequest{Group: "team", Remove: []string{"alice"}})
		require.Equal(t, errs.Forbidden, errs.CodeOf(second(watch.Next(t.Context()))))
		require.True(t, mayWrite("service/orders", "books/a").Allowed)

		asRoot(n, &api.DeleteGroup, &api.UserGroupRequest{Group: "team"})
		require.False(t, mayWrite("service/orders", "books/a").Allowed)
	})
}

func TestGroupsHaveNoDanglingReferences(t *testing.T) {
	n := newTeam(t)
	for _, r := range []*api.SetUserGroupRequest{
		{Group: "team", Add: []string{"orders"}},
		{Group: "team", Remove: []string{"alcie"}},
		{Group: "team", Roles: &[]string{"none"}},
	} {
		require.Equal(t, errs.NotFound, errs.CodeOf(second(client.Call(t.Context(), n.root, &api.SetGroup, r))), "%+v", r)
	}
	_, err := client.Call(t.Context(), n.root, &api.SetGroup, &api.SetUserGroupRequest{Group: "team", New: true})
	require.Equal(t, errs.AlreadyExists, errs.CodeOf(err))

	asRoot(n, &api.DeleteUser, &api.UserRequest{User: "alice"})
	asRoot(n, &api.DeleteRole, &api.RoleRequest{Role: "books"})
	want := []api.UserGroup{{Name: "team", Members: []string{"service/orders"}, Roles: []string{}}}
	require.Equal(t, want, asRoot(n, &api.ListGroups, &operation.Empty{}).Groups)
}
