package mesh

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/internal/registry"
)

func TestNodeIsNotReadyWhileItLacksEntries(t *testing.T) {
	peer := &digestPeer{digest: registry.Digest{1}}
	l, _ := newLink(peer)
	l.compareDigests(t.Context())
	l.m.running.Wait()
	require.Error(t, l.m.Ready())

	peer.digest = l.m.reg.Digest()
	l.compareDigests(t.Context())
	l.m.running.Wait()
	require.NoError(t, l.m.Ready())
}
