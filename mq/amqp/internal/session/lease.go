package session

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/requests"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// ttl outlasts an election. With the lease clock's margins and that election, the deliveries of a dead
	// node still return within 10 s.
	ttl           = 5 * time.Second
	renewInterval = 500 * time.Millisecond
	// idleTimeout keeps the lease for clients that connect for each message.
	idleTimeout   = 30 * time.Second
	revokeTimeout = 2 * time.Second
)

var errLost = errs.New(errs.SessionExpired, "the node lost contact with the cluster, which releases its deliveries; connect again")

// lease is one lease of the node, with the client session that deduplicates its commands.
type lease struct {
	Deps
	id       uint64
	granted  time.Time // before the command was proposed
	requests *requests.Window
	ctx      context.Context
	end      context.CancelCauseFunc

	mu           sync.Mutex
	joined, left uint64 // numbers of sessions
	lastLeft     time.Time
}

// asNode returns the context for the commands that manage the lease. They work on a full disk too, so
// that consumers can connect and free space.
func asNode(ctx context.Context) context.Context {
	return replica.Essential(replica.AsNode(ctx, "amqp"))
}

func grant(ctx context.Context, m *Manager) (*lease, error) {
	ctx, cancel := context.WithTimeout(asNode(ctx), ttl)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()

	now, r := time.Now(), m.deps.Replica
	open := amqptable.OpenListener{Node: r.NodeID(), TTL: uint64(ttl.Milliseconds())}
	client, _, err := replica.SubmitFor[topology.Client](ctx, r, amqptable.KindOpenListener, &open)
	if err != nil {
		return nil, err
	}

	window, err := requests.Open(ctx, r)
	if err != nil {
		return nil, err
	}

	l := &lease{Deps: m.deps, id: client.Lease, granted: now, requests: window, lastLeft: now}
	l.ctx, l.end = context.WithCancelCause(m.ctx)
	return l, nil
}

// join returns a new session, or nil if l is nil or has ended.
func (l *lease) join() *Session {
	if l == nil {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return nil
	}
	l.joined++
	return &Session{lease: l, number: l.joined}
}

func (l *lease) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.left++
	l.lastLeft = time.Now()
}

func (l *lease) endIfIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.left == l.joined && time.Since(l.lastLeft) > idleTimeout {
		l.end(errLost)
	}
}

// lose ends the lease because of a failure.
func (l *lease) lose(reason error) {
	if l.ctx.Err() == nil {
		l.Logger.Warn("amqp: the node lost its lease, and closes its connections", "error", reason)
	}
	l.end(errLost)
}

// keep renews the lease until it ends. It gives up a TTL after the start of the last successful renewal,
// which is before the cluster can give the node's deliveries to others.
func (l *lease) keep() {
	defer l.revoke()

	fence := time.AfterFunc(ttl-time.Since(l.granted), func() {
		if !l.Standalone {
			l.lose(errs.New(errs.NoLeader, "no renewal succeeded for %s", ttl))
		}
	})
	defer fence.Stop()

	for sleep.For(l.ctx, renewInterval) {
		start := time.Now()
		if l.renew() {
			fence.Reset(ttl - time.Since(start))
		}
		l.endIfIdle()
	}
}

// renew also keeps the client session from expiring.
func (l *lease) renew() bool {
	data, err := l.submit(asNode(l.ctx), leasetable.KindRenew, leasetable.EncodeRenew(l.id))
	if err != nil {
		return false
	}

	if renewed, err := leasetable.DecodeRenewed(data, 1); err != nil || renewed[0].TTL == 0 {
		l.lose(leasetable.ErrNotFound(l.id))
		return false
	}
	return true
}

// revoke ignores failures, since the lease and the client session also expire.
func (l *lease) revoke() {
	ctx, cancel := context.WithTimeout(asNode(context.Background()), revokeTimeout)
	defer cancel()

	_, _ = replica.Submit(ctx, l.Replica, leasetable.KindRevoke, leasetable.EncodeID(l.id))
	_, _ = l.Replica.Propose(ctx, state.CloseSession(l.requests.Session()))
}
