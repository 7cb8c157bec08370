package requests

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/piggyback"
	"nekoq/internal/wake"
)

func TestHeldCommandDoesNotStallTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Window{slots: make(chan struct{}, WindowSize), oldest: 1, next: 1}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		submit := func(commands int) {
			for range commands {
				id, ok := w.Begin(ctx)
				require.True(t, ok, "the window is full")
				w.Finish(id)
			}
		}

		for range 3 { // also when the numbers wrap around
			ticket := piggyback.After("orders", time.Hour)
			held, _ := w.Begin(piggyback.NewContext(ctx, ticket))
			submit(WindowSize / 4)
			require.False(t, wake.IsClosed(ticket.Ended()), "the wait has ended although the window has room")

			submit(WindowSize / 2)
			require.True(t, wake.IsClosed(ticket.Ended()), "the wait must end before the window is full")
			w.Finish(held)
		}
	})
}
