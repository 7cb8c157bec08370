// Package etcdload is the former import path of [nekoq/test/etcdload].
//
// Deprecated: Use nekoq/test/etcdload.
package etcdload

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/test/etcdload"
)

// Deprecated: Use the types of the same names in nekoq/test/etcdload.
type (
	Load    = etcdload.Load
	Options = etcdload.Options
)

// Deprecated: Use [etcdload.Start].
func Start(tb testing.TB, o Options) *Load {
	return etcdload.Start(tb, o)
}

// Deprecated: Use [etcdload.Client].
func Client(tb testing.TB, endpoints ...string) *clientv3.Client {
	return etcdload.Client(tb, endpoints...)
}
