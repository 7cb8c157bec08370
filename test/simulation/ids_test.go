package simulation

import (
	"context"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/numgen/api"
)

// startIDs checks that no generator repeats an ID, whether it leases worker numbers, segments or nothing.
func startIDs(w *workload) (check func()) {
	kinds := []string{"id128", "snowflake", "segment", "sequence"}
	issued := map[string]*table[string]{}
	for _, kind := range kinds {
		_, err := w.admin.Numgen().Create(w.Context(), api.CreateRequest{Name: kind, Kind: kind})
		require.NoError(w, err)
		issued[kind] = &table[string]{}
	}

	// All nodes get a request for the same kind in the same millisecond, or time alone would keep IDs apart.
	const period = 500 * time.Millisecond
	for member := range clusterSize {
		a := w.newActor("client", member)
		a.repeat(period/2, func(ctx context.Context, request string) {
			time.Sleep(period - now()%period)
			kind := kinds[int(now()/period)%len(kinds)]
			ids, err := a.Numgen().IDs(ctx, kind, 1+a.rand.IntN(3))
			a.record(err, "%s %s", kind, ids)
			for _, id := range ids {
				if earlier, repeated := issued[kind].put(id, request); repeated {
					w.Errorf("the %s %s was issued to %s and to %s", kind, id, earlier, request)
				}
			}
		})
	}

	return func() {
		for kind, ids := range issued {
			assert.NotEmpty(w, ids.all(), "no %s was issued", kind)
		}
	}
}
