// Package idempotency keeps the first response to each request that has an idempotency key, in the
// replicated state (see state.Idempotent), so that a retry gets it from any node.
//
// Responses may hold secrets and requests passwords. So responses are encrypted, and requests
// are hashed, with the cluster key.
package idempotency

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Keys are kept for Retention. Above softBytes the oldest are removed earlier, but never before
// MinRetention: new keys are rejected instead, first those of the user who has the most.
const (
	Retention    = 24 * time.Hour
	MinRetention = 10 * time.Minute

	softBytes    = 128 << 20
	maxUserBytes = 256 << 20
	maxBytes     = 512 << 20

	// MaxResponseBytes is the largest response that is stored. It fits into one command.
	MaxResponseBytes = 14 << 20
)

// The first byte of a stored response.
const (
	plain byte = iota // of a cluster that has no key
	encrypted
)

// Store is safe for concurrent use.
type Store struct {
	Replica interface {
		replica.Proposer
		replica.Viewer
	}
	Keys  *seal.Keyring
	Clock clock.Clock
}

// Attempt is one arrival of a request.
type Attempt struct {
	Key command.IdempotencyKey
	// Response is the first response, nil if none is stored.
	Response []byte
}

// Begin looks up a user's key. request is a hash of all that decides what the request does.
func (s *Store) Begin(ctx context.Context, user, key string, request []byte) (*Attempt, error) {
	a := &Attempt{}
	copy(a.Key.User[:], mac(nil, "user", []byte(user)))
	copy(a.Key.Name[:], mac([]byte(user), "key", []byte(key)))

	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	first, err := state.FindIdempotent(view, a.Key.Name)
	if err != nil {
		return nil, err
	}

	// The first attempt may have been hashed with an older cluster key, or before there was one.
	for _, secret := range s.secrets() {
		copy(a.Key.Request[:], mac(secret, key, request))
		if first == nil {
			return a, admit(view, &a.Key)
		}
		if !bytes.Equal(first.Request, a.Key.Request[:]) {
			continue
		}
		if first.Answered {
			a.Response, err = s.open(&a.Key, first.Data)
		}
		return a, err
	}
	return nil, state.ErrKeyReused
}

// view returns a linearizable view of a cluster that supports idempotency keys. A new cluster
// reaches that version a moment after its first election.
func (s *Store) view(ctx context.Context) (*state.View, error) {
	const attempts, pause = 10, 100 * time.Millisecond
	for range attempts {
		view, _, err := s.Replica.View(ctx, replica.Linearizable)
		if err != nil || view.ClusterVersion() >= 2 {
			return view, err
		}
		view.Release()
		if !sleep.On(ctx, s.Clock, pause) {
			return nil, errs.From(ctx.Err())
		}
	}
	return nil, state.ErrVersionTooOld("the header Idempotency-Key", 2, 1)
}

func admit(r state.Reader, key *command.IdempotencyKey) error {
	own, all := state.IdempotencyUsage(r, key.User)
	whose, used, limit := "this user", own, uint64(maxUserBytes)
	if own < maxUserBytes {
		whose, used, limit = "all users", all, maxBytes
	}
	if used < limit {
		return nil
	}
	return errs.New(errs.TooManyRequests, "the responses stored for the idempotency keys of %s take %d bytes, and the limit is %d: retry later, when keys older than %s have been removed, or omit the header; nothing was changed",
		whose, used, limit, MinRetention).With(errs.Detail{Field: "Idempotency-Key", Value: fmt.Sprint(used), Limit: fmt.Sprint(limit)})
}

// finishTimeout bounds the time for storing a response. It outlasts an election.
const finishTimeout = 5 * time.Second

// Finish stores the response of an attempt; failed marks an error response. If a concurrent attempt
// was faster, it returns that one's response. An error means that the caller's response is wrong.
//
// It goes on when the client has left, since that client is the one that will retry. If the response
// cannot be stored, a retry builds it again from the stored result of the command.
func (s *Store) Finish(ctx context.Context, key *command.IdempotencyKey, response []byte, failed bool) (first []byte, err error) {
	if len(response) > MaxResponseBytes {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()

	for {
		res, err := s.Replica.Propose(ctx, state.KeepResponse(key, s.seal(key, response), failed))
		switch {
		case err == nil && !res.Changed:
			return s.stored(ctx, key)
		case ctx.Err() != nil, !errs.Has(err, errs.OutcomeUnknown) && !errs.Has(err, errs.NoLeader):
			return nil, nil
		}
		sleep.On(ctx, s.Clock, 50*time.Millisecond) // the next proposal notices the end of ctx
	}
}

// stored returns what kept a response from being stored.
func (s *Store) stored(ctx context.Context, key *command.IdempotencyKey) ([]byte, error) {
	view, _, err := s.Replica.View(ctx, replica.Stale) // this node has applied the proposal
	if err != nil {
		return nil, err
	}
	defer view.Release()

	switch first, err := state.FindIdempotent(view, key.Name); {
	case err != nil || first == nil:
		return nil, err
	case !bytes.Equal(first.Request, key.Request[:]):
		return nil, state.ErrKeyReused
	case first.Answered:
		return s.open(key, first.Data)
	default:
		return nil, errs.New(errs.Conflict, "an earlier attempt with this Idempotency-Key took effect at revision %d, but its response was lost and cannot be built again; read the current state", first.Revision)
	}
}

// secrets returns the cluster keys, newest first, and then none.
func (s *Store) secrets() (all [][]byte) {
	for _, k := range slices.Backward(s.Keys.Keys()) {
		all = append(all, mac(k[:], "idempotency", nil))
	}
	return append(all, nil)
}

func mac(secret []byte, label string, data []byte) []byte {
	h := hmac.New(sha256.New, secret)
	_, _ = fmt.Fprintf(h, "%q%s", label, data)
	return h.Sum(nil)
}

func purpose(key *command.IdempotencyKey) string { return fmt.Sprintf("idempotency/%x", key.Name) }

func (s *Store) seal(key *command.IdempotencyKey, response []byte) []byte {
	if sealed, err := s.Keys.Seal(purpose(key), response); err == nil {
		return append([]byte{encrypted}, sealed...)
	}
	return append([]byte{plain}, response...)
}

func (s *Store) open(key *command.IdempotencyKey, stored []byte) ([]byte, error) {
	if stored[0] == plain {
		return bytes.Clone(stored[1:]), nil
	}
	return s.Keys.Open(purpose(key), stored[1:])
}
