package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestClosingAnInstanceWatch(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		shared := &lookup{owner: &lookups{}, watches: 2}
		w := &InstanceWatch{lookup: shared, closed: make(chan struct{})}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		time.AfterFunc(time.Second, w.Close)
		_, err := w.Next(ctx)
		require.Equal(t, errs.Canceled, errs.CodeOf(err))

		w.Close()
		require.Equal(t, 1, shared.watches, "the other watch keeps its reference")
	})
}
