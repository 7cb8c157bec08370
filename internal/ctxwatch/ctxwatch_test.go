package ctxwatch

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMayHaveNoticed(t *testing.T) {
	nothing := func(context.Context) {}
	readErr := func(ctx context.Context) { _ = ctx.Err() }
	readDone := func(ctx context.Context) { _ = ctx.Done() }

	for name, test := range map[string]struct {
		before, after func(context.Context)
		want          bool
	}{
		"nothing":     {nothing, nothing, false},
		"Err before":  {readErr, nothing, false},
		"Err after":   {nothing, readErr, true},
		"Done before": {readDone, nothing, true},
		"unwatched":   {nothing, func(ctx context.Context) { <-Unwatched(ctx).Done() }, false},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		watched := new(Context).Watch(ctx)

		test.before(watched)
		require.False(t, watched.MayHaveNoticed(), name)

		cancel()
		test.after(watched)
		require.Equal(t, test.want, watched.MayHaveNoticed(), name)
	}
}
