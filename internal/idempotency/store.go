// Package idempotency stores the first response to each request that has an idempotency key. It uses the
// replicated state (see state.Idempotent), so that a retry gets the response from any node.
//
// Responses may contain secrets, so they are encrypted with the cluster key. Requests may contain
// passwords, so only a hash that is keyed with the cluster key is stored.
package idempotency

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Keys are kept for Retention. Above softLimitBytes the oldest are removed earlier, but never before
// MinRetention. If the store still grows, new keys are rejected: for one user at maxUserBytes, and for
// all but small users at maxBytes (see package share).
const (
	Retention    = 24 * time.Hour
	MinRetention = 10 * time.Minute

	softLimitBytes = 128 << 20
	maxUserBytes   = 256 << 20
	maxBytes       = 512 << 20

	// MaxResponseBytes is the largest response that is stored. It fits into one command.
	MaxResponseBytes = 14 << 20
)

// The first byte of a stored response.
const (
	formatPlain byte = iota // used if the cluster has no key
	formatEncrypted
)

// Store looks up and stores responses by idempotency key. It is safe for concurrent use.
type Store struct {
	Replica interface {
		replica.Proposer
		replica.Viewer
	}
	Keys  *seal.Keyring
	Clock clock.Clock
}

// Attempt is the first try or a retry of a request.
type Attempt struct {
	Key command.IdempotencyKey
	// Response is the first response, nil if none is stored.
	Response []byte
}

// Begin looks up a user's key. requestHash must cover everything that determines the request's effect.
// Begin returns state.ErrKeyReused if the key was used for a different request.
func (s *Store) Begin(ctx context.Context, user, key string, requestHash []byte) (*Attempt, error) {
	a := &Attempt{}
	copy(a.Key.User[:], mac(nil, "user", []byte(user)))
	copy(a.Key.Name[:], mac([]byte(user), "key", []byte(key)))

	view, _, err := s.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	first, err := state.FindIdempotent(view, a.Key.Name)
	if err != nil {
		return nil, err
	}

	// The first attempt may have been hashed with an older cluster key, or before there was one.
	for _, secret := range s.hmacKeys() {
		copy(a.Key.Request[:], mac(secret, key, requestHash))
		if first == nil {
			return a, checkQuota(state.IdempotencyUsage(view, a.Key.User))
		}
		if !bytes.Equal(first.Request, a.Key.Request[:]) {
			continue
		}
		if first.Answered {
			a.Response, err = s.decrypt(&a.Key, first.Data)
		}
		return a, err
	}
	return nil, state.ErrKeyReused
}

// checkQuota rejects a new key if the stored responses of its user, or of all users, have reached their limit.
// Users are stored as hashes, so the error can give only the caller's own part.
func checkQuota(userBytes, totalBytes uint64) error {
	if userBytes >= maxUserBytes {
		return errStoreFull("this user", userBytes, maxUserBytes)
	}
	if !share.Allows(maxBytes, int64(totalBytes), int64(userBytes), 1) {
		return errStoreFull(fmt.Sprintf("all users (this user has %d bytes)", userBytes), totalBytes, maxBytes)
	}
	return nil
}

func errStoreFull(scope string, used, limit uint64) error {
	return errs.New(errs.TooManyRequests,
		"the responses stored for the idempotency keys of %s take %d bytes, and the limit is %d: retry later, when keys older than %s have been removed, or omit the header; nothing was changed",
		scope, used, limit, MinRetention).With(errs.Detail{Field: "Idempotency-Key", Value: fmt.Sprint(used), Limit: fmt.Sprint(limit)})
}

// finishTimeout bounds the time for storing a response. It outlasts an election.
const finishTimeout = 5 * time.Second

// Finish stores the response of an attempt; failed marks an error response. If a concurrent attempt was
// faster, Finish returns that attempt's response. If it returns a response or an error, the caller must
// send that instead of its own response.
//
// Finish continues after the client has disconnected, because that client will retry. A failure to store
// the response is not an error: a retry rebuilds it from the stored result of the command.
func (s *Store) Finish(ctx context.Context, key *command.IdempotencyKey, response []byte, failed bool) (first []byte, err error) {
	if len(response) > MaxResponseBytes {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()

	for {
		res, err := s.Replica.Propose(ctx, state.KeepResponse(key, s.encrypt(key, response), failed))
		switch {
		case err == nil && !res.Changed:
			return s.earlierResponse(ctx, key)
		case ctx.Err() != nil, !errs.Has(err, errs.OutcomeUnknown) && !errs.Has(err, errs.NoLeader):
			return nil, nil
		}
		sleep.On(ctx, s.Clock, 50*time.Millisecond) // the next proposal notices the end of ctx
	}
}

// earlierResponse is called when the state declined to store a response. It returns the response that is
// already stored, or an error that describes the conflict.
func (s *Store) earlierResponse(ctx context.Context, key *command.IdempotencyKey) ([]byte, error) {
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
		return s.decrypt(key, first.Data)
	default:
		return nil, errs.New(errs.Conflict,
			"an earlier attempt with this Idempotency-Key took effect at revision %d, but its response was lost and cannot be built again; read the current state",
			first.Revision)
	}
}

// hmacKeys returns a key derived from each cluster key, newest first, followed by nil for requests that
// were hashed without one.
func (s *Store) hmacKeys() (all [][]byte) {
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

func encryptionPurpose(key *command.IdempotencyKey) string {
	return fmt.Sprintf("idempotency/%x", key.Name)
}

func (s *Store) encrypt(key *command.IdempotencyKey, response []byte) []byte {
	if ciphertext, err := s.Keys.Seal(encryptionPurpose(key), response); err == nil {
		return append([]byte{formatEncrypted}, ciphertext...)
	}
	return append([]byte{formatPlain}, response...)
}

func (s *Store) decrypt(key *command.IdempotencyKey, stored []byte) ([]byte, error) {
	if stored[0] == formatPlain {
		return bytes.Clone(stored[1:]), nil
	}
	return s.Keys.Open(encryptionPurpose(key), stored[1:])
}
