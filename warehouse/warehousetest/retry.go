package warehousetest

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// retryingClient calls a node as a real client does: writes carry request IDs and are retried until their
// outcome is known. The tests thus also check that each write takes effect exactly once.
type retryingClient struct{ *Node }

func (n *Node) kv() retryingClient { return retryingClient{n} }

// sessionPool holds a node's idle client sessions.
type sessionPool struct {
	mu   sync.Mutex
	free []*session
}

type session struct{ id, seq uint64 }

// acquireSession takes a session from the pool, or opens a new one.
func (n *Node) acquireSession(ctx context.Context) (*session, error) {
	n.sessions.mu.Lock()
	if k := len(n.sessions.free); k > 0 {
		s := n.sessions.free[k-1]
		n.sessions.free = n.sessions.free[:k-1]
		n.sessions.mu.Unlock()
		return s, nil
	}
	n.sessions.mu.Unlock()
	s := &session{}
	err := retryTransient(ctx, func() error {
		r, err := n.Replica.Propose(ctx, state.OpenSession(0))
		if err == nil {
			s.id = binary.BigEndian.Uint64(r.Data)
		}
		return err
	})
	return s, err
}

// writeOnce retries a write under one request ID until its outcome is known.
func (n *Node) writeOnce(ctx context.Context, do func(ctx context.Context) error) error {
	s, err := n.acquireSession(ctx)
	if err != nil {
		return err
	}
	s.seq++
	ctx = command.NewContext(ctx, command.RequestID{Session: s.id, Seq: s.seq, Acked: s.seq})
	err = retryTransient(ctx, func() error { return do(ctx) })
	n.sessions.mu.Lock()
	n.sessions.free = append(n.sessions.free, s)
	n.sessions.mu.Unlock()
	return err
}

// retryTransient calls do until it succeeds, fails with a non-transient error, or ctx ends.
func retryTransient(ctx context.Context, do func() error) error {
	for {
		err := do()
		switch errs.CodeOf(err) {
		case errs.NoLeader, errs.OutcomeUnknown, errs.Unavailable, errs.TooManyRequests:
		default:
			return err
		}
		t := time.NewTimer(10 * time.Millisecond)
		select {
		case <-ctx.Done():
			t.Stop()
			return err
		case <-t.C:
		}
	}
}

func (r retryingClient) Put(ctx context.Context, req *api.PutOp) (w api.PutResult, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { w, err = r.KV.Put(ctx, req); return err })
	return w, err
}

func (r retryingClient) Delete(ctx context.Context, req *api.DeleteOp) (w api.DeleteResult, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { w, err = r.KV.Delete(ctx, req); return err })
	return w, err
}

func (r retryingClient) Compact(ctx context.Context, rev uint64) (got uint64, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { got, err = r.KV.Compact(ctx, rev); return err })
	return got, err
}

func (r retryingClient) Grant(ctx context.Context, id uint64, ttl time.Duration, meta []byte) (l lease.Info, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { l, err = r.Leases.Grant(ctx, id, ttl, meta); return err })
	return l, err
}

func (r retryingClient) KeepAlive(ctx context.Context, id uint64) (l lease.Info, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { l, err = r.Leases.KeepAlive(ctx, id); return err })
	return l, err
}

func (r retryingClient) Revoke(ctx context.Context, id uint64) (rev uint64, err error) {
	err = r.writeOnce(ctx, func(ctx context.Context) (err error) { rev, err = r.Leases.Revoke(ctx, id); return err })
	return rev, err
}

func (r retryingClient) Get(ctx context.Context, req *api.GetRequest) (res api.GetResult, err error) {
	err = retryTransient(ctx, func() (err error) { res, err = r.KV.Get(ctx, req); return err })
	return res, err
}

func (r retryingClient) Range(ctx context.Context, req *api.RangeRequest) (res api.RangeResult, err error) {
	err = retryTransient(ctx, func() (err error) { res, err = r.KV.Range(ctx, req); return err })
	return res, err
}

func (r retryingClient) History(ctx context.Context, req *api.HistoryRequest) (res api.HistoryResult, err error) {
	err = retryTransient(ctx, func() (err error) { res, err = r.KV.History(ctx, req); return err })
	return res, err
}

func (r retryingClient) Watch(ctx context.Context, req *api.WatchRequest) (w *warehouse.Watcher, err error) {
	err = retryTransient(ctx, func() (err error) { w, err = r.KV.Watch(ctx, req); return err })
	return w, err
}

func (r retryingClient) WatchKey(ctx context.Context, key string, after uint64) (k *warehouse.KeyWait, err error) {
	err = retryTransient(ctx, func() (err error) {
		k, err = r.KV.WatchKey(ctx, &api.WatchKeyRequest{Key: []byte(key), Revision: &after})
		return err
	})
	return k, err
}
