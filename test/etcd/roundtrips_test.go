package etcd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	sdk "nekoq/client"
	access "nekoq/services/access/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// Checking the permissions of a limited caller adds no round trip between the nodes.
func TestAuthorizedRequestsTakeOneRoundTrip(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	virtual.Test(t, func(t *testing.T) {
		cluster := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { enableEtcd(t, &n.Config) }})
		leader, must := cluster.Leader(), succeeds(t)
		root := enableAuthOnClientPort(t, leader.App)
		rules := []string{"allow read,write key/own/*", "allow write lease/*", "allow write queue/own"}
		token := callNative(t, root, &access.CreateToken, &access.CreateTokenRequest{Rules: rules}).Text
		c, native, ctx := client(t, leader.App), nativeAs(t, leader.App, token), showToken(t, token)

		must(root.MQ().CreateQueue(ctx, "own", sdk.QueueSpec{}))
		lease, err := c.Grant(ctx, 3600)
		require.NoError(t, err)
		cluster.Slow(leader, roundTrip/2)

		for name, request := range map[string]func(){
			"put":            func() { must(c.Put(ctx, "own/a", "")) },
			"put with lease": func() { must(c.Put(ctx, "own/b", "", clientv3.WithLease(lease.ID))) },
			"get":            func() { must(c.Get(ctx, "own/a")) },
			"delete":         func() { must(c.Delete(ctx, "own/a")) },
			"transaction":    func() { must(c.Txn(ctx).Then(clientv3.OpPut("own/a", "")).Commit()) },
			"grant":          func() { must(c.Grant(ctx, 3600)) },
			"native put":     func() { must(native.KV().Put(ctx, "own/a", nil)) },
			"native list":    func() { must(native.KV().List(ctx, "own/")) },
			"native grant":   func() { must(native.Leases().Grant(ctx, time.Hour)) },
			"native enqueue": func() { must(native.MQ().Enqueue(ctx, "own", sdk.NewMessage{})) },
		} {
			fastest := time.Hour // a single request may wait behind the leader's own entries
			for range 8 {
				time.Sleep(3 * roundTrip)
				start := time.Now()
				request()
				fastest = min(fastest, time.Since(start))
			}
			assert.Equal(t, roundTrip, fastest.Truncate(roundTrip), name)
		}
	})
}
