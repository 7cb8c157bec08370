package session

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/piggyback"
	"nekoq/internal/sleep"
	"nekoq/mq/internal/requests"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// amqpTTL outlasts an election. With the lease clock's margins and that election, the deliveries of a dead
	// node still return within 10 s.
	amqpTTL = 5 * time.Second
	// largeMessageTTL replaces amqpTTL for Deps.LargeMessages. The renewals keep their pace.
	largeMessageTTL = 20 * time.Second
	// mqttTTL is longer, so that a short outage does not publish the wills of all clients.
	mqttTTL = 30 * time.Second
	// renewals is how often a lease is renewed within its TTL.
	renewals = 10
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

// asNode returns the context for the commands that manage the lease. They pass through a follower with a
// full disk too, so that its clients can connect and learn why they are blocked.
func (d *Deps) asNode(ctx context.Context) context.Context {
	return replica.Essential(replica.AsNode(ctx, d.protocol()))
}

func (d *Deps) protocol() string { return cmp.Or(d.Protocol, "amqp") }

func (d *Deps) ttl() time.Duration {
	if d.LargeMessages {
		return largeMessageTTL
	}
	return d.usualTTL()
}

// TTL returns how long the lease outlives its node.
func (m *Manager) TTL() time.Duration { return m.deps.ttl() }

func (d *Deps) usualTTL() time.Duration {
	if d.Protocol != "" {
		return mqttTTL
	}
	return amqpTTL
}

func grant(ctx context.Context, m *Manager) (*lease, error) {
	ctx, cancel := context.WithTimeout(m.deps.asNode(ctx), amqpTTL)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()

	now := time.Now()
	r := m.deps.Replica
	open := amqptable.OpenListener{Node: r.NodeID(), TTL: uint64(m.deps.ttl().Milliseconds()), Protocol: m.deps.Protocol}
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
		l.Logger.Warn(l.protocol()+": the node lost its lease, and closes its connections", "error", reason)
	}
	l.end(errLost)
}

// keep renews the lease until it ends. It gives up a TTL after the start of the last successful renewal,
// which is before the cluster can give the node's deliveries to others.
func (l *lease) keep() {
	defer l.revoke()

	ttl := l.ttl()
	fence := time.AfterFunc(ttl-time.Since(l.granted), func() {
		if !l.Standalone {
			l.lose(errs.New(errs.NoLeader, "no renewal succeeded for %s", ttl))
		}
	})
	defer fence.Stop()

	for sleep.For(l.ctx, l.usualTTL()/renewals) {
		start := time.Now()
		if l.renew() {
			fence.Reset(ttl - time.Since(start))
		}
		l.endIfIdle()
	}
}

// renew also keeps the client session from expiring.
func (l *lease) renew() bool {
	data, err := l.submit(l.asNode(l.ctx), leasetable.KindRenew, leasetable.EncodeRenew(l.id))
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
	ctx, cancel := context.WithTimeout(l.asNode(context.Background()), revokeTimeout)
	defer cancel()

	_, _ = replica.Submit(ctx, l.Replica, leasetable.KindRevoke, leasetable.EncodeID(l.id))
	_, _ = l.Replica.Propose(ctx, state.CloseSession(l.requests.Session()))
}

// retryTimeout bounds the retries of one command while others succeed.
const retryTimeout = 30 * time.Second

// ErrStorageFull also matches the error of a follower with a full disk, which wraps that code.
var ErrStorageFull = &errs.Error{Code: errs.StorageFull}

func (l *lease) submit(caller context.Context, kind command.Kind, payload []byte) ([]byte, error) {
	ctx := piggyback.NewContext(l.ctx, piggyback.FromContext(caller))
	id, ok := l.requests.Begin(ctx)
	if !ok {
		return nil, context.Cause(l.ctx)
	}
	defer l.requests.Finish(id)

	ctx = command.NewContext(auth.NewContext(ctx, auth.FromContext(caller)), id)
	if replica.IsEssential(caller) {
		ctx = replica.Essential(ctx)
	}

	delay := backoff.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	start := time.Now()
	maybeApplied := false
	for {
		res, err := replica.Submit(ctx, l.Replica, kind, payload)
		if err == nil {
			return res.Data, l.awaitApplied(res.Revision)
		}

		failure := errs.From(err)
		timedOut := time.Since(start) > retryTimeout
		maybeApplied = maybeApplied || failure.Code == errs.OutcomeUnknown
		switch {
		case ctx.Err() != nil:
		case failure.Code == errs.SessionExpired:
			l.lose(err)
		case failure.Code != errs.OutcomeUnknown && !failure.Retryable():
			return nil, err
		case !maybeApplied && (timedOut || errors.Is(err, ErrStorageFull)):
			return nil, err
		case timedOut: // only the end of the lease releases what the command may have acquired
			l.lose(err)
		}

		if !sleep.For(ctx, delay.Next()) {
			return nil, context.Cause(ctx)
		}
	}
}

// awaitApplied waits until this node's state has a revision. A follower with a full disk forwards essential
// commands without waiting for that, and would take messages that it cannot read. If it stays behind, its
// renewals wait here too, so it loses the lease and its clients move to another node.
func (l *lease) awaitApplied(revision uint64) error {
	for {
		if _, applied := l.Replica.Written(); applied >= revision {
			return nil
		}
		if !sleep.For(l.ctx, 5*time.Millisecond) {
			return context.Cause(l.ctx)
		}
	}
}
