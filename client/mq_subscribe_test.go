package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStalledConsumerKeepsAtMostOnceMessages(t *testing.T) {
	c := &consumer{unsettled: map[string]*delivery{}, byID: map[string]*delivery{}}
	c.dispatch([]Message{{Receipt: "stored"}, {Receipt: "direct-1"}}, time.Now())
	c.returnStalled(time.Now().Add(stallTime))

	require.Len(t, c.outcomes, 1)
	require.Len(t, c.ready, 1)
	require.Equal(t, "direct-1", c.ready[0].m.Receipt)
}
