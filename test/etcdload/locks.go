package etcdload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"nekoq/warehouse/etcd/lockpb"
)

// lockTTL is the TTL in seconds of the leases that locks and elections are attached to. It is short
// enough for faults to make them expire.
const lockTTL = 2

// lockKind is one of etcd's mechanisms for mutual exclusion.
type lockKind int

const (
	mutex       lockKind = iota // concurrency.Mutex of the client library
	lockService                 // the server's Lock service
	election                    // concurrency.Election of the client library
)

func (k lockKind) name() string { return [...]string{"lock/m", "lock/s", "elect/e"}[k] }

// guardedKey returns the key that only the holder may write.
func (k lockKind) guardedKey() string { return "guard/" + k.name() }

// runLockWorker calls holdOnce until the load stops.
func (l *Load) runLockWorker(client int, c *clientv3.Client, kind lockKind) {
	rnd := rand.New(rand.NewPCG(uint64(client), 2))
	tick := time.NewTicker(4 * opInterval)
	defer tick.Stop()
	for l.waitTick(tick) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*opTimeout)
		l.holdOnce(ctx, client, c, kind, rnd)
		cancel()
	}
}

// holdOnce acquires the lock or the leadership, makes a few fenced writes, and gives it up in a randomly chosen way.
func (l *Load) holdOnce(ctx context.Context, client int, c *clientv3.Client, kind lockKind, rnd *rand.Rand) {
	op := l.fences.Acquire(client, kind.name())
	lease, err := c.Grant(ctx, lockTTL)
	if err != nil {
		op.Drop()
		return
	}
	s, err := concurrency.NewSession(c, concurrency.WithLease(lease.ID), concurrency.WithContext(ctx))
	if err != nil || s == nil {
		op.Drop()
		return
	}

	key, token, err := acquire(ctx, c, s, kind)
	if err != nil {
		op.Drop()
		_ = s.Close() // if this fails too, the lease expires
		return
	}
	tenure := op.Held(token, lockTTL*time.Second)
	l.acquisitions.Add(1)

	for i := range 1 + rnd.IntN(3) {
		w := l.fences.Write(client, kind.name(), token)
		resp, err := c.Txn(ctx).If(owns(key, token)).Then(clientv3.OpPut(kind.guardedKey(),
			fmt.Sprintf("%d by %d, %d", token, client, i))).Commit()
		switch {
		case err != nil:
			w.Drop()
		case resp.Succeeded:
			w.OK()
		default:
			w.Stale()
		}
	}

	tenure.Leave()
	switch rnd.IntN(6) {
	case 0: // simulate a crash: the next holder must wait for the lease to expire
		s.Orphan()
		return
	case 1, 2: // release with a transaction, which reports whether the lock was still held
		r := l.fences.Release(client, kind.name(), token)
		resp, err := c.Txn(ctx).If(owns(key, token)).Then(clientv3.OpDelete(key)).Commit()
		switch {
		case err != nil:
			r.Drop()
		case resp.Succeeded:
			r.OK()
		default:
			r.Stale()
		}
	case 3:
		release(ctx, c, s, kind, key, int64(token))
	}
	_ = s.Close() // revokes the lease, which deletes the key if it remains
}

func owns(key string, token uint64) clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(key), "=", int64(token))
}

// acquire waits for the lock or the leadership. It returns the holder's key and its create revision,
// which is the fencing token.
func acquire(ctx context.Context, c *clientv3.Client, s *concurrency.Session, kind lockKind) (key string, token uint64, err error) {
	switch kind {
	case mutex:
		m := concurrency.NewMutex(s, kind.name())
		if err := m.Lock(ctx); err != nil {
			return "", 0, err
		}
		isOwner := m.IsOwner()
		return m.Key(), uint64(isOwner.GetCompare().GetCreateRevision()), nil
	case election:
		e := concurrency.NewElection(s, kind.name())
		err := e.Campaign(ctx, fmt.Sprintf("%x", s.Lease()))
		return e.Key(), uint64(e.Rev()), err
	}

	resp, err := lockpb.NewLockClient(c.ActiveConnection()).Lock(ctx, &lockpb.LockRequest{Name: []byte(kind.name()), Lease: int64(s.Lease())})
	if err != nil {
		return "", 0, err
	}

	got, err := c.Get(ctx, string(resp.Key))
	if err != nil {
		return "", 0, err
	}
	if len(got.Kvs) == 0 {
		return "", 0, errors.New("lost already")
	}
	return string(resp.Key), uint64(got.Kvs[0].CreateRevision), nil
}

// release unlocks or resigns as applications do, which does not report whether the key still existed.
func release(ctx context.Context, c *clientv3.Client, s *concurrency.Session, kind lockKind, key string, rev int64) {
	switch kind {
	case election:
		_ = concurrency.ResumeElection(s, kind.name(), key, rev).Resign(ctx)
	case lockService:
		_, _ = lockpb.NewLockClient(c.ActiveConnection()).Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(key)})
	default:
		_, _ = c.Delete(ctx, key)
	}
}

// pollLeader records the election's current leader until the load stops.
func (l *Load) pollLeader(client int, c *clientv3.Client) {
	tick := time.NewTicker(5 * opInterval)
	defer tick.Stop()
	for l.waitTick(tick) {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		op := l.fences.Look(client, election.name())
		resp, err := c.Get(ctx, election.name()+"/", clientv3.WithFirstCreate()...)
		switch {
		case err != nil:
			op.Drop()
		case len(resp.Kvs) == 0:
			op.Saw(0)
		default:
			op.Saw(uint64(resp.Kvs[0].CreateRevision))
		}
		cancel()
	}
}

// tokenOf reads the token from a value of a guarded key.
func tokenOf(value string) uint64 {
	text, _, _ := strings.Cut(value, " ")
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
