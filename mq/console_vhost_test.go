package mq

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/topology"
	"nekoq/services/watch"
)

func TestChangesInAVirtualHostNeedItsPermissions(t *testing.T) {
	for _, kind := range []string{"topic", "queue", "binding", "group", "webhook"} {
		change, _ := describeTopologyChange(&watch.Event{Data: topology.Event{Kind: kind, Name: "amq.vhost/a%2Fb c/q", Group: "g"}})
		require.Equal(t, toListTopology("a/b c"), toSeeChange(change.Name), kind)
		require.Empty(t, toSeeChange(kind+" q"), kind)
	}
}
