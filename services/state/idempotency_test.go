package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
)

func keyOf(name, request byte) *command.IdempotencyKey {
	return &command.IdempotencyKey{User: [8]byte{name % 2}, Name: [16]byte{name}, Request: [16]byte{request}}
}

func once(c command.Command, key *command.IdempotencyKey) command.Command {
	c.Key = key
	return Idempotent(c)
}

func TestIdempotentCommandTakesEffectOnce(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		f := open(t, Options{Mode: mode})
		require.Equal(t, errs.VersionTooOld, errs.CodeOf(f.apply(once(put("a", "0"), keyOf(1, 1)))[0].Err))
		f.apply(SetClusterVersion(2))

		first := f.apply(once(put("a", "1"), keyOf(1, 1)))[0]
		require.Equal(t, uint64(1), first.Revision)
		f.apply(put("a", "2"))
		f.reopen()
		require.Equal(t, first, f.apply(once(put("a", "1"), keyOf(1, 1)))[0])
		require.ErrorIs(t, f.apply(once(put("a", "3"), keyOf(1, 2)))[0].Err, ErrKeyReused)

		// An error cannot hide that the command took effect, and the first response stays.
		r := f.apply(
			KeepResponse(keyOf(1, 1), []byte("error"), true), KeepResponse(keyOf(1, 2), []byte("other"), false),
			KeepResponse(keyOf(1, 1), []byte("first"), false), KeepResponse(keyOf(1, 1), []byte("second"), false),
			once(put("a", "1"), keyOf(1, 1)),
		)
		require.Equal(t, []bool{false, false, true, false}, []bool{r[0].Changed, r[1].Changed, r[2].Changed, r[3].Changed})
		require.Equal(t, errs.Unavailable, errs.CodeOf(r[4].Err))

		// A rejected command leaves its key free.
		require.Error(t, f.apply(once(command.Command{Kind: kindReject}, keyOf(2, 1)))[0].Err)
		require.Equal(t, uint64(3), f.apply(once(put("b", "1"), keyOf(2, 2)))[0].Revision)
		require.Equal(t, map[string]string{"a": "2", "b": "1"}, f.rows())
	})
}

func TestResponsesExpireOldestFirst(t *testing.T) {
	f := open(t, Options{})
	f.apply(SetClusterVersion(2))
	const size = 1000 + idempotencyOverhead
	for i := range byte(6) {
		keep := KeepResponse(keyOf(i, 0), make([]byte, 1000), false)
		keep.Time = int64(i + 1)
		f.apply(keep)
	}
	check := func(oldest int64, own, all uint64) {
		t.Helper()
		v := f.View()
		defer v.Release()
		at, ok := OldestIdempotent(v)
		require.Equal(t, oldest > 0, ok)
		require.True(t, !ok || at.UnixNano() == oldest, at)
		gotOwn, gotAll := IdempotencyUsage(v, [8]byte{1})
		require.Equal(t, []uint64{own * size, all * size}, []uint64{gotOwn, gotAll})
		require.Zero(t, v.Revision())
	}

	check(1, 3, 6)
	f.apply(ExpireResponses(time.Unix(0, 2), 0))
	check(2, 3, 5)
	f.apply(ExpireResponses(time.Unix(0, 100), 3*size))
	check(4, 2, 3)
	f.apply(ExpireResponses(time.Unix(0, 100), 0))
	check(0, 0, 0)
}
