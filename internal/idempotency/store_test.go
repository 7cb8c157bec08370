package idempotency

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/virtual"
)

func newStore(t *testing.T) (*Store, *fakeclock.Clock) {
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: state.NewRegistry(), Mode: state.Volatile})
	require.NoError(t, err)
	clock := fakeclock.New(time.Unix(1_800_000_000, 0))
	r, err := local.New(local.Options{NodeID: "n1", Machine: m, Clock: clock, Logger: slog.New(slog.DiscardHandler), Config: local.DefaultConfig()})
	require.NoError(t, err)
	r.Start()
	t.Cleanup(func() {
		require.NoError(t, r.Shutdown(context.Background()))
		require.NoError(t, m.Close())
	})
	return &Store{Replica: r, Keys: seal.NewKeyring(), Clock: clock}, clock
}

// send stores a response for a new key, and returns the stored one of a known key.
func send(t *testing.T, s *Store, user, key string, response []byte) (first []byte, err error) {
	a, err := s.Begin(t.Context(), user, key, []byte("request"))
	if err != nil {
		return nil, err
	}
	if a.Response != nil {
		return a.Response, nil
	}
	return s.Finish(t.Context(), &a.Key, response, false)
}

func TestResponsesAreEncryptedAndSurviveNewClusterKeys(t *testing.T) {
	s, _ := newStore(t)
	keys := []string{"before any key", "first key", "second key"}
	for _, key := range keys {
		first, err := send(t, s, "ann", key, []byte("secret of "+key))
		require.NoError(t, err)
		require.Nil(t, first)
		s.Keys.Add(seal.NewKey())
	}

	view, _, err := s.Replica.View(t.Context(), replica.Stale)
	require.NoError(t, err)
	defer view.Release()
	for i, key := range keys {
		a, err := s.Begin(t.Context(), "ann", key, []byte("request"))
		require.NoError(t, err)
		require.Equal(t, "secret of "+key, string(a.Response))
		row, err := state.FindIdempotent(view, a.Key.Name)
		require.NoError(t, err)
		require.Equal(t, i == 0, bytes.Contains(row.Data, []byte("secret")))

		_, err = s.Begin(t.Context(), "ann", key, []byte("another request"))
		require.Equal(t, errs.IdempotencyKeyReused, errs.CodeOf(err))
	}
}

func TestKeysAreKeptForTheirRetention(t *testing.T) {
	s, clock := newStore(t)
	for _, step := range []struct {
		after time.Duration
		want  string
	}{{0, ""}, {Retention - time.Second, "0s"}, {2 * time.Second, ""}} {
		clock.Advance(step.after)
		require.NoError(t, s.Expire(t.Context()))
		first, err := send(t, s, "ann", "key", []byte(step.after.String()))
		require.NoError(t, err)
		require.Equal(t, step.want, string(first))
	}
}

// In virtual time, no large write outlasts the timeout of Finish.
func TestFullStoreRejectsNewKeysOfTheUserWhoFilledIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, clock := newStore(t)
		large := make([]byte, MaxResponseBytes)
		for i := range maxUserBytes/MaxResponseBytes + 1 {
			_, err := send(t, s, "ann", fmt.Sprint(i), large)
			require.NoError(t, err)
		}

		require.NoError(t, s.Expire(t.Context()))
		_, err := send(t, s, "ann", "new", []byte("x"))
		require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
		first, err := send(t, s, "ann", "0", nil)
		require.NoError(t, err)
		require.Len(t, first, len(large), "no key goes before its minimum retention")
		_, err = send(t, s, "bob", "new", []byte("x"))
		require.NoError(t, err)

		clock.Advance(MinRetention + time.Second)
		require.NoError(t, s.Expire(t.Context()))
		_, err = send(t, s, "ann", "new", []byte("x"))
		require.NoError(t, err)
	})
}

func TestFullStoreHasRoomForASmallUser(t *testing.T) {
	require.NoError(t, checkQuota(1<<20, maxBytes))
	require.ErrorContains(t, checkQuota(maxBytes/16, maxBytes), "this user has 33554432 bytes")
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(checkQuota(0, maxBytes+maxBytes/8)))
}
