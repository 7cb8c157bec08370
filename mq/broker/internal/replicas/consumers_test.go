package replicas

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"
)

func TestAServerThatDoesNotReportItsConsumersIsNotTakenToHaveNone(t *testing.T) {
	copyOn := func(name string, replicas int) streamCopy {
		return streamCopy{name, &server.StreamDetail{Config: &server.StreamConfig{Replicas: replicas}}}
	}
	s := &survey{copies: map[string][]streamCopy{
		"single": {copyOn("n4", 1)},
		"triple": {copyOn("n1", 3), copyOn("n2~17", 3)}, // its third server is down
	}}

	require.NoError(t, s.checkReported(map[string]bool{"n1": true, "n2~17": true}))
	require.ErrorContains(t, s.checkReported(map[string]bool{"n1": true}), "node n2 did not report")
}
