package state

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// kindOversize changes and deletes rows by a seed, and then writes a key that is too long.
const kindOversize command.Kind = 0x20f0

func registryWithOversize() *Registry {
	reg := testRegistry()
	reg.Handle(kindOversize, "oversize", 1, func(tx *Tx, cmd *command.Command) ([]byte, error) {
		r := rand.New(rand.NewPCG(uint64(cmd.Payload[0]), 1))
		for range r.IntN(40) {
			key := fmt.Appendf(nil, "%c%d", 'a'+r.IntN(5), r.IntN(3))
			switch r.IntN(4) {
			case 0:
				tx.Delete(tblKV, key)
			case 1:
				tx.Scan(tblKV, key, nil, func(_, _ []byte) bool { return false })
			default:
				tx.Put(tblKV, key, []byte("undone"))
			}
		}
		tx.Emit(watch.TopicKV, []byte("undone"), nil)
		tx.Put(tblMore, make([]byte, maxKeyBytes+1), nil)
		return nil, nil
	})
	return reg
}

// A machine that rejects oversized rows stays equal to one that never saw those commands.
func TestOversizedRowIsRejectedAndUndone(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		events := &hub{}
		f := open(t, Options{Mode: mode, Registry: registryWithOversize(), Events: events})
		clean := open(t, Options{Mode: mode})
		r := rand.New(rand.NewPCG(1, 2))

		for i := range 150 {
			key := fmt.Sprintf("%c%d", 'a'+r.IntN(4), r.IntN(3))
			before, after := put(key, fmt.Sprint(i)), del(fmt.Sprintf("%c0", 'a'+r.IntN(4)))
			bad := command.Command{Kind: kindOversize, Payload: []byte{byte(i)}}
			if i%3 == 0 {
				step := put("step", "undone")
				bad = command.Command{Kind: KindSteps, Payload: Steps([]Step{{step.Kind, step.Payload}, {bad.Kind, bad.Payload}})}
			}

			got, want := f.apply(before, bad, after), clean.apply(before, after)
			require.Equal(t, errs.TooLarge, errs.CodeOf(got[1].Err))
			require.ErrorContains(t, got[1].Err, "32769 bytes, and the limit is 32768")
			require.Equal(t, want, []Result{got[0], got[2]})
			require.Equal(t, clean.Current("count"), f.Current("count"))
			if i%7 == 0 {
				require.Equal(t, clean.hash(), f.hash())
			}
			if i%40 == 0 {
				f.flush()
			}
		}

		require.Empty(t, events.events)
		f.reopen()
		require.Equal(t, clean.hash(), f.hash())
	})
}

func TestEmptyRowKeyIsRejected(t *testing.T) {
	r := open(t, Options{}).apply(command.Command{Kind: kindEmpty}, put("a", "1"))
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(r[0].Err))
	require.Equal(t, uint64(1), r[1].Revision)
}

// A view that is taken after a failed entry never shows the commands before the one that failed.
func TestFailedEntryIsNeverVisible(t *testing.T) {
	f := open(t, Options{})
	f.apply(put("a", "1"))
	_, err := f.try(put("b", "2"), command.Command{Kind: kindPanic})
	require.ErrorAs(t, err, new(*EntryError))
	require.NotContains(t, f.rows(), "b")
}
