package credentials

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestFullQueueDropsTheLargestHolder(t *testing.T) {
	type caller struct{ user, addr string }
	for name, c := range map[string]struct {
		arrivals []caller
		served   []string
	}{
		"another address": {
			[]caller{{"a", "10.0.0.1"}, {"b", "10.0.0.1"}, {"c", "10.0.0.1"}, {"ann", "10.0.0.2"}, {"d", "10.0.0.1"}},
			[]string{"a", "b", "ann"},
		},
		"another user": {
			[]caller{{"a", "10.0.0.1"}, {"a", "10.0.0.1"}, {"a", "10.0.0.1"}, {"ann", "10.0.0.1"}, {"a", "10.0.0.1"}},
			[]string{"a", "a", "ann"},
		},
		"one user at many addresses": {
			[]caller{{"a", "10.0.0.1"}, {"a", "10.0.0.2"}, {"a", "10.0.0.3"}, {"ann", "10.0.0.4"}},
			[]string{"a", "a", "ann"},
		},
		"root in a flood": {
			[]caller{{"a", "10.0.0.1"}, {"b", "10.0.0.1"}, {"c", "10.0.0.1"}, {"root", "10.0.0.1"}, {"d", "10.0.0.1"}},
			[]string{"root", "a", "b"},
		},
		"a flood as root": {
			[]caller{{"root", "10.0.0.1"}, {"root", "10.0.0.2"}, {"root", "10.0.0.3"}, {"ann", "10.0.0.4"}},
			[]string{"root", "root", "ann"},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newHashQueue(3)
			release, err := q.acquire(t.Context(), "first", "")
			require.NoError(t, err)

			var served []string
			for _, arrival := range c.arrivals {
				go func() {
					if release, err := q.acquire(t.Context(), arrival.user, arrival.addr); err == nil {
						served = append(served, arrival.user)
						release()
					}
				}()
				synctest.Wait()
			}
			release()
			synctest.Wait()

			require.Equal(t, c.served, served, name)
			require.Empty(t, q.byUser, name)
		})
	}
}

func TestCanceledWaiterPassesItsTurnOn(t *testing.T) {
	q := newHashQueue(1)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for range 100 { // the turn and the cancellation are both ready
		if release, err := q.acquire(canceled, "ann", ""); err == nil {
			release()
		}
		require.False(t, q.isBusy)
	}
}
