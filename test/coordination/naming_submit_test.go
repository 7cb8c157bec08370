package coordination

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/testkit/virtual"
)

func TestQueriesShowReplicatedChangesAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startNaming(t)
		for i := range 100 {
			service := fmt.Sprint("shop", i)
			w.register(service, "", "a", func(r *api.Registration) { r.Persistent = true })
			require.Equal(t, "a", w.ids(service, api.Filter{}))

			call(w, &api.Deregister, &api.DeregisterRequest{Service: service, ID: "a"})
			require.Empty(t, w.ids(service, api.Filter{}))
			require.Equal(t, "deregistered", call(w, &api.GetHistory, &api.HistoryRequest{Service: service}).Changes[0].Status)
		}
	})
}
