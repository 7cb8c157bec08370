package mq

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestStartupImportAdmitsClientsAndRetries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var valid atomic.Bool
		var imports atomic.Int64
		im := &startupImport{node: startNode(t).node}
		im.importFile = func(context.Context, *api.ImportDefinitionsFileRequest) (*api.DefinitionsImported, error) {
			if !valid.Load() {
				return nil, errs.New(errs.InvalidArgument, "no such exchange")
			}
			imports.Add(1)
			return &api.DefinitionsImported{}, nil
		}

		var running sync.WaitGroup
		im.start(t.Context(), &running, "definitions.json", []byte("first"))
		require.NoError(t, im.await(t.Context()))
		notices := im.notices(t.Context())
		require.Len(t, notices, 1)
		require.Contains(t, notices[0].Text, "no such exchange")

		valid.Store(true)
		running.Wait()
		require.Empty(t, im.notices(t.Context()))

		require.NoError(t, im.importIfNew(t.Context(), []byte("first")))
		require.EqualValues(t, 1, imports.Load(), "a restart skips the same file")
		require.NoError(t, im.importIfNew(t.Context(), []byte("second")))
		require.EqualValues(t, 2, imports.Load())
	})
}
