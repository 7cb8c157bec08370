// Package session ties the AMQP or MQTT connections of a node to the replicated state.
//
// The connections share one lease, on which their deliveries, consumers and exclusive queues depend. The
// node holds it only while it has connections, and must close them when it cannot renew it.
//
// Neither protocol can tell a client that an outcome is unknown. So the node numbers its commands as
// the Go SDK does, and retries each until it has the result or has lost the lease.
package session

import (
	"context"
	"log/slog"
	"sync"

	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Deps holds the dependencies of a Manager.
type Deps struct {
	Replica replica.Replica
	Logger  *slog.Logger
	// Standalone says that no other node can expire the lease, so a stall need not end it.
	Standalone bool
	Protocol   string // "mqtt", or "" for AMQP
	// LargeMessages says that a renewal may wait for seconds behind other commands.
	LargeMessages bool
}

// Manager grants, renews and revokes the lease of a node. It is safe for concurrent use.
type Manager struct {
	deps    Deps
	ctx     context.Context
	stop    context.CancelCauseFunc
	turn    chan struct{} // a lock for current, whose waiters can give up
	current *lease
	running sync.WaitGroup
}

// New returns a Manager without a lease.
func New(d Deps) *Manager {
	m := &Manager{deps: d, turn: make(chan struct{}, 1)}
	m.ctx, m.stop = context.WithCancelCause(context.Background())
	return m
}

// Join returns the session of a new connection, which must call Leave when it has closed.
func (m *Manager) Join(ctx context.Context) (*Session, error) {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return nil, errs.From(ctx.Err())
	}

	for m.ctx.Err() == nil {
		if s := m.current.join(); s != nil {
			return s, nil
		}

		l, err := grant(ctx, m)
		if err != nil {
			return nil, err
		}
		m.current = l
		m.running.Go(l.keep)
	}
	return nil, context.Cause(m.ctx)
}

// Close ends all sessions and revokes the lease, which releases what they held.
func (m *Manager) Close() {
	m.stop(errs.New(errs.ShuttingDown, "the server is shutting down; try another node"))

	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.running.Wait()
}

// Session is a connection's share of the lease.
type Session struct {
	lease  *lease
	number uint64
}

// Client returns the identity of the connection in the replicated state.
func (s *Session) Client() topology.Client {
	return topology.Client{Lease: s.lease.id, Connection: s.number}
}

// Context is cancelled when the lease ends. Its cause is the error for the client.
func (s *Session) Context() context.Context { return s.lease.ctx }

// Leave lets the node give up the lease. It releases nothing that the connection holds.
func (s *Session) Leave() { s.lease.leave() }

// Submit applies a command exactly once on behalf of the caller in ctx, whose cancellation it ignores. An
// error means that the command had no effect, unless the session has ended.
func (s *Session) Submit(ctx context.Context, kind command.Kind, payload []byte) ([]byte, error) {
	return s.lease.submit(ctx, kind, payload)
}

// SubmitFor is like Submit, but encodes the payload and decodes the result.
func SubmitFor[R any, P record.Pointer[R]](ctx context.Context, s *Session, kind command.Kind, payload record.Fields) (R, error) {
	data, err := s.Submit(ctx, kind, record.Encode(payload))
	if err != nil {
		return *new(R), err
	}
	return record.Decode[R, P](data)
}
