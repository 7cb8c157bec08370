package maintenance

import (
	"testing"

	"github.com/stretchr/testify/require"

	peer "nekoq/services/peer/api"
)

func TestOnlyHTTPClientsAreReferredToHTTPPorts(t *testing.T) {
	var s Service
	require.NoError(t, s.AdmitListener())

	s.rejection.Store(newRejection("n1", []peer.Node{{ID: "n2", HTTPAddress: "192.0.2.2:9310"}}))
	require.ErrorContains(t, s.Admit("mq.publish"), "ask n2 (192.0.2.2:9310)")
	require.ErrorContains(t, s.AdmitListener(), "ask n2 (192.0.2.2)")
}
