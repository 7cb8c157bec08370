package vhost_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/vhost"
)

func TestStoredNamesKeepHostsApart(t *testing.T) {
	require.Equal(t, "mail", vhost.Join("/", "mail"))
	require.Equal(t, "amq.vhost/a%2F100%25/b/c", vhost.Join("a/100%", "b/c"))

	seen := map[string]bool{}
	for _, host := range []string{"/", "a", "a/b", "a%2Fb", "%2F", "//"} {
		for _, name := range []string{"", "b", "b/c", "c", "amq.vhost/a/b"} {
			stored := vhost.Join(host, name)
			require.Equal(t, []string{host, name}, []string{vhost.Of(stored), vhost.Local(stored)})
			require.False(t, seen[stored], stored)
			seen[stored] = true
		}
	}
}
