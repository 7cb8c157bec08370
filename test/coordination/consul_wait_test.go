package coordination

import (
	"fmt"
	"testing"

	consul "github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/loopback"
)

// This test uses the real clock, on which a nanosecond is over before any read begins.
func TestBlockingQueryReadsHoweverShortItsWait(t *testing.T) {
	_, addr := startGateway(t)
	kv := consulClient(t, addr, "").KV()
	put := func(value string) uint64 {
		_, err := kv.Put(&consul.KVPair{Key: "k", Value: []byte(value)}, nil)
		require.NoError(t, err)
		_, meta, err := kv.Get("k", nil)
		require.NoError(t, err)
		return meta.LastIndex
	}
	seen, latest := put("old"), put("new")

	response, err := loopback.Client(t).Get(fmt.Sprintf("http://%s/v1/kv/k?index=%d&wait=1ns", addr, seen))
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, fmt.Sprint(latest), response.Header.Get("X-Consul-Index"))
}
