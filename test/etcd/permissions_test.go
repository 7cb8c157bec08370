package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/api"
)

// The listener asks the authorizer for the permissions that the warehouse operations declare.
func TestPermissionsMatchWarehouseOperations(t *testing.T) {
	deny := authtest.DenyAll()
	c := client(t, nodeWith(t, server.Deps{Auth: deny}))
	ctx := wait.Context(t)

	key, prefix := api.One([]byte("k")), api.Prefix([]byte("p/"))
	for name, test := range map[string]struct {
		needs []auth.Demand
		ask   func(ctx context.Context) error
	}{
		"get": {api.Get.Needs(&api.GetRequest{Key: key.Key}), func(ctx context.Context) error { _, err := c.Get(ctx, "k"); return err }},
		"range": {api.Range.Needs(&api.RangeRequest{Span: prefix}), func(ctx context.Context) error {
			_, err := c.Get(ctx, "p/", clientv3.WithPrefix())
			return err
		}},
		"range without end": {api.Range.Needs(&api.RangeRequest{Span: api.FromKey([]byte("k"))}), func(ctx context.Context) error {
			_, err := c.Get(ctx, "k", clientv3.WithFromKey())
			return err
		}},
		"put":    {api.Put.Needs(&api.PutOp{Key: key.Key}), func(ctx context.Context) error { _, err := c.Put(ctx, "k", ""); return err }},
		"delete": {api.Delete.Needs(&api.DeleteOp{Span: key}), func(ctx context.Context) error { _, err := c.Delete(ctx, "k"); return err }},
		"txn": {
			api.Transact.Needs(&api.Txn{If: []api.Compare{{Span: key}}}), func(ctx context.Context) error {
				_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version("k"), "=", 0)).Then(clientv3.OpPut("a", "")).Commit()
				return err
			},
		},
		"compact":    {api.Compact.Needs(nil), func(ctx context.Context) error { _, err := c.Compact(ctx, 1); return err }},
		"defragment": {api.Defragment.Needs(nil), func(ctx context.Context) error { _, err := c.Defragment(ctx, c.Endpoints()[0]); return err }},
		"grant":      {api.GrantLease.Needs(nil), func(ctx context.Context) error { _, err := c.Grant(ctx, 60); return err }},
		"revoke":     {api.RevokeLease.Needs(nil), func(ctx context.Context) error { _, err := c.Revoke(ctx, 7); return err }},
	} {
		deny.Take()
		require.Error(t, test.ask(ctx), name)
		asks := deny.Take()
		require.NotEmpty(t, asks, name)
		require.Equal(t, test.needs[0], auth.Demand{Action: asks[0].Action, Resource: asks[0].Resource}, name)
	}
}
