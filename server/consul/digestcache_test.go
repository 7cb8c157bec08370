package consul

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDigestsOfChangingAreasAreBounded(t *testing.T) {
	const services = 1000
	digests := map[digestKey]uint64{}
	for i := range services {
		digests[digestKey{service: fmt.Sprint(i)}] = 1
	}

	var c digestCache
	c.put("unknown", nil)
	require.Empty(t, c.byArea)

	for i := range 2 * maxCachedDigests / services {
		area := fmt.Sprint("area", i)
		c.put(area, digests)
		require.Len(t, c.get(area), services)
	}
	require.Len(t, c.byArea, maxCachedDigests/services+1)
}
