// Package command encodes and decodes log entries. An entry is a batch of commands, each with a kind, a
// time, a request ID, an actor and a payload.
//
// The format may be extended but never changed. The package is stateless and safe for concurrent use.
// services/state and services/replica use the codec; services use the types to declare their kinds and
// build commands.
package command

import "context"

// Kind identifies the applier of a command. Kinds are only ever added. Each package has its own range:
//
//	0x0001-0x00ff  services/state (sessions, cluster version, content checks)
//	0x0100-0x01ff  services/peer (members), services/maintenance
//	0x0200-0x02ff  services/lease
//	0x0300-0x03ff  services/access
//	0x0500-0x05ff  services/reseal
//	0x0600-0x06ff  services/audit
//	0x0800-0x09ff  services/alerts, services/migration
//	0x0a00-0x0aff  manifest
//	0x1000-0x10ff  numgen
//	0x2000-0x20ff  warehouse
//	0x3000-0x30ff  naming
//	0x4000-0x40ff  scheduling
//	0x5000-0x50ff  mq
//	0x6000-0x60ff  hosts
//	0x7000-0x70ff  pipelines
//	0x8000-0x80ff  traces
type Kind uint16

// Command is one change to the replicated state.
type Command struct {
	Kind Kind
	// Time is the leader's clock when it formed the batch, in Unix nanoseconds. Appliers read it through
	// state.Tx.Time, which never decreases.
	Time int64
	RequestID
	// Actor identifies the listener and the caller, as "listener:principal". It has at most MaxActorBytes.
	Actor string
	// From is the caller's address without the port, and Request is the listener's name for the request.
	// Only the audit log uses them. They have at most MaxFromBytes and MaxRequestBytes.
	From, Request string
	Payload       []byte
}

// Limits of one log entry.
const (
	MaxBatchCommands = 1024
	MaxBatchBytes    = 1 << 20 // a single larger command still gets an entry of its own
)

// RequestID makes retries safe (Ongaro's dissertation, section 6.3). Session is 0 if there is no session.
// Seq numbers the session's requests from 1. The client has received every result below Acked, so those
// may be discarded.
//
// A RequestID identifies one command. A service that turns a request into several commands sets it on the
// command that determines the outcome.
type RequestID struct {
	Session, Seq, Acked uint64
	// Key identifies the request of a client without a session. It is not encoded with the
	// other fields: replica.Submit moves it into the payload.
	Key *IdempotencyKey
}

// Numbered reports whether any of the encoded fields is set.
func (id RequestID) Numbered() bool { return id.Session|id.Seq|id.Acked != 0 }

// IdempotencyKey is the stored form of a client's Idempotency-Key. All three fields are hashes.
type IdempotencyKey struct {
	User    [8]byte
	Name    [16]byte // hash of the user and the key
	Request [16]byte // distinguishes a retry from another request with the same key
}

type requestIDKey struct{}

// NewContext returns a context that carries id from the listener to the service. It removes any limit set
// by WithOnce.
func NewContext(ctx context.Context, id RequestID) context.Context {
	if OnceFrom(ctx) != nil {
		ctx = context.WithValue(ctx, onceKey{}, (*Once)(nil))
	}
	return context.WithValue(ctx, requestIDKey{}, id)
}

// RequestIDFrom returns the context's request ID, or the zero RequestID if it has none.
func RequestIDFrom(ctx context.Context) RequestID {
	id, _ := ctx.Value(requestIDKey{}).(RequestID)
	return id
}
