package simulation

import (
	"context"
	"fmt"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/history"
)

// keyPeriod is how long all clients use one key. Each write with an unknown outcome can double the time to
// check a key's history, so the histories must be short.
const keyPeriod = 4 * time.Second

// startKeys checks that gets, puts and compare-and-sets are linearizable on every node, and that stale reads
// need no quorum.
func startKeys(w *workload) (check func()) {
	registers := history.New()
	keyAt := func(at time.Duration) string { return fmt.Sprint("registers/", int(at/keyPeriod)) }

	// Readers are separate from writers, so that they keep reading from a node on which writes hang.
	var last registerClient
	for id := range 2 * (anyNode + 1) {
		c := registerClient{w.newActor("client", id/2), id, registers}
		c.repeat(300*time.Millisecond, func(ctx context.Context, value string) {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			key := keyAt(now())
			switch {
			case id%2 == 0:
				c.get(ctx, key)
			case pick(c.rand, true, false):
				c.put(ctx, key, value)
			default:
				c.compareAndSet(ctx, key, value)
			}
		})
		last = c
	}
	checkStaleReads(w)

	return func() {
		for at := now(); at >= 0; at -= keyPeriod {
			_, ok := last.get(w.Context(), keyAt(at))
			assert.True(w, ok, "the final read of %s failed", keyAt(at))
		}
		registers.Check(w)
	}
}

type registerClient struct {
	*actor
	id        int
	registers *history.Recorder
}

func (c registerClient) get(ctx context.Context, key string) (_ client.KeyValue, ok bool) {
	op := c.registers.Get(c.id, key)
	kv, err := c.KV().Get(ctx, key)
	if errs.Has(err, errs.NotFound) {
		err = nil
	}
	if ok = c.record(err, "get %s = %q", key, kv.Value); ok {
		op.Read(string(kv.Value))
	}
	return kv, ok
}

func (c registerClient) put(ctx context.Context, key, value string) {
	op := c.registers.Put(c.id, key, value)
	_, err := c.KV().Put(ctx, key, []byte(value))
	c.record(err, "put %s %q", key, value)
	endWrite(op, err)
}

func (c registerClient) compareAndSet(ctx context.Context, key, value string) {
	old, ok := c.get(ctx, key)
	if !ok {
		return
	}
	time.Sleep(between(c.rand, 0, 100*time.Millisecond)) // lets other writers come between

	op := c.registers.CAS(c.id, key, string(old.Value), value)
	_, err := c.KV().CompareAndSet(ctx, key, old.ModRevision, []byte(value))
	c.record(err, "set %s from %q to %q", key, old.Value, value)
	endWrite(op, err)
}

func endWrite(op *history.Op, err error) {
	switch {
	case err == nil:
		op.OK()
	case errs.Has(err, errs.RevisionMismatch), errs.Has(err, errs.AlreadyExists):
		op.Mismatch()
	case errs.Has(err, errs.NoLeader), errs.Has(err, errs.Unavailable):
		op.Drop() // these codes promise that nothing was written
	default:
		op.Unknown()
	}
}

func checkStaleReads(w *workload) {
	_, err := w.admin.KV().Put(w.Context(), "constant", []byte("value"))
	require.NoError(w, err)

	w.withoutQuorum = append(w.withoutQuorum, func() {
		for _, n := range w.cluster.Nodes {
			c := w.cluster.Client(n)
			kv, err := c.KV().Get(w.Context(), "constant", client.Stale())
			assert.Equal(w, "value", string(kv.Value), "stale read on %s without a quorum: %v", n.ID(), err)
			_ = c.Close()
		}
	})
}
