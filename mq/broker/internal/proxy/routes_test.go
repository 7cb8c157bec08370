package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFullPoolEvictsItsOldestConnection(t *testing.T) {
	pool := handshakePool{serverConns: make(chan struct{}, 2)}
	var evicted []string
	add := func(name string) (release func()) {
		release, _ = pool.add(func() { evicted = append(evicted, name) })
		return release
	}

	authenticate := add("member")
	add("first")
	authenticate()
	add("second")
	require.Empty(t, evicted)

	add("third")
	require.Equal(t, []string{"first"}, evicted)
}
