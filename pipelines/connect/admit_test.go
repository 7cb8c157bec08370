package connect

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/services/testkit/virtual"
)

// steadySource is idle until ready is closed, and then returns the same record in each batch.
type steadySource struct {
	connector.Source
	ready <-chan struct{}
	data  []byte
}

func (s steadySource) Read(ctx context.Context) (connector.Batch, error) {
	select {
	case <-s.ready:
		return connector.Batch{Records: []connector.Record{{Data: s.data}}}, nil
	case <-ctx.Done():
		return connector.Batch{}, ctx.Err()
	}
}

func TestAllSourcesShareOneBudget(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const pipelines, fit = 100, 8
		r := &runtime{input: quota.NewBudget(fit << 20)}
		admitted := make(chan *quota.Reservation, pipelines)

		// start reads one batch, and like a task tries again if that is dropped.
		start := func(name string, expected int, source steadySource) *attempt {
			a := &attempt{source: source, task: &task{runtime: r, lease: api.Lease{Pipeline: name}, next: forecast{bytes: expected}}}
			go func() {
				_, reservation, err := a.admit(t.Context())
				if errors.Is(err, errNoRoom) {
					_, reservation, _ = a.admit(t.Context())
				}
				admitted <- reservation
			}()
			return a
		}
		var all []*attempt
		pending := func() (n int) {
			time.Sleep(pipelines * idleReadTime)
			for _, a := range all {
				if a.status.snapshot(time.Now()).State == api.Pending {
					n++
				}
			}
			return n
		}

		ready, large := make(chan struct{}), make([]byte, 1_000_000)
		for i := range pipelines {
			all = append(all, start(strconv.Itoa(i), api.MaxBatchBytes, steadySource{ready: ready, data: large}))
		}
		require.Zero(t, pending(), "idle sources hold nothing")

		close(ready)
		require.Equal(t, pipelines-fit, pending())
		require.Len(t, admitted, fit)

		start("small", 0, steadySource{ready: ready, data: large[:1000]})
		time.Sleep(time.Second)
		require.Len(t, admitted, fit+1)

		for range pipelines + 1 {
			(<-admitted).Release()
		}
		require.Zero(t, pending())
	})
}

func TestBatchThatFailsInItsStepsReturnsItsMemory(t *testing.T) {
	r := &runtime{input: quota.NewBudget(8 << 20), output: quota.NewPool(8 << 20)}
	a := &attempt{task: &task{runtime: r}}
	a.spec.Store(&api.Task{Spec: api.Spec{Steps: []api.Step{{Template: []byte("{")}}}})
	reservation, err := r.input.Reserve(t.Context(), "p", 1<<20)
	require.NoError(t, err)

	require.Error(t, a.forward(t.Context(), &batch{reservation: reservation}, &liveChain{}, nil, make(chan *batch, 1)))
	require.False(t, r.input.Holds("p"))
}
