package etcd_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestDenialsWithoutRetryAreAudited(t *testing.T) {
	for name, request := range map[string]func(context.Context, *clientv3.Client) error{
		"watch": func(ctx context.Context, c *clientv3.Client) error {
			resp := <-c.Watch(ctx, "other")
			return resp.Err()
		},
		"serializable range": func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Get(ctx, "other", clientv3.WithSerializable())
			return err
		},
		"serializable transaction": func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.Txn(ctx).Then(clientv3.OpGet("other", clientv3.WithSerializable())).Commit()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				n, ctx := node(t), wait.Context(t)
				root, alice := guarded(t, n)
				require.ErrorContains(t, request(ctx, alice), "permission denied")
				_, err := root.AuthDisable(ctx)
				require.NoError(t, err)

				wait.For(t, "the audit log has the denial", func() bool {
					rec := httptest.NewRecorder()
					n.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(ctx, "GET", "/v1/audit?door=etcd&who=alice&result=refused", nil))
					return strings.Contains(rec.Body.String(), "alice was not allowed to ")
				})
			})
		})
	}
}
