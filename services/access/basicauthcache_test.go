package access

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBasicAuthCacheHoldsOneExactCheckForAMinute(t *testing.T) {
	var cache basicAuthCache
	now := time.Now()
	key := newBasicAuthKey("ann", []byte("hash"), "right")
	cache.add(key, now)

	require.True(t, cache.has(key, now.Add(time.Minute-1)))
	require.False(t, cache.has(key, now.Add(time.Minute)))
	require.False(t, cache.has(newBasicAuthKey("bob", []byte("hash"), "right"), now))
	require.False(t, cache.has(newBasicAuthKey("ann", []byte("new hash"), "right"), now))
	require.False(t, cache.has(newBasicAuthKey("ann", []byte("hash"), "wrong"), now))
}

func TestBasicAuthCacheIsBounded(t *testing.T) {
	var cache basicAuthCache
	for i := range maxBasicAuthEntries + 1 {
		cache.add(newBasicAuthKey(strconv.Itoa(i), nil, ""), time.Now())
	}
	require.LessOrEqual(t, len(cache.entries), maxBasicAuthEntries)
}
