package table

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
)

func TestChangedSince(t *testing.T) {
	s := openStore(t)
	at := []uint64{0} // store revision after each step
	step := func(_ WriteResult, err error) {
		require.NoError(t, err)
		v := s.m.View()
		defer v.Release()
		at = append(at, v.Revision())
	}
	for _, k := range []string{"a", "b", "a", "c"} {
		step(s.put(PutCommand{Key: []byte(k), Value: []byte("x"), IfRevision: AnyRevision}))
	}
	step(s.del(DeleteCommand{Key: []byte("b"), IfRevision: AnyRevision}))

	since := func(revision uint64, maxRows int) string {
		v := s.m.View()
		defer v.Release()
		text := ""
		ok, err := ChangedSince(v, revision, maxRows, func(key []byte, deleted bool) {
			text += string(key)
			if deleted {
				text += "-"
			}
		})
		require.NoError(t, err)
		return fmt.Sprint(text, " ", ok)
	}
	require.Equal(t, "b-ca true", since(at[0], 100))
	require.Equal(t, "b-ca true", since(at[2], 100))
	require.Equal(t, "b-c true", since(at[3], 100))
	require.Equal(t, "b- true", since(at[4], 100))
	require.Equal(t, " true", since(at[5], 100))
	require.Equal(t, "b-c false", since(at[0], 2))

	// Compacted changes cannot be listed.
	s.apply(command.Command{Kind: KindCompact, Payload: EncodeNumber(4)})
	for range 10 {
		s.apply(command.Command{Kind: KindSweep, Payload: EncodeNumber(100)})
	}
	require.Equal(t, "b- true", since(at[4], 100))
	require.Regexp(t, "false$", since(at[1], 100))
}
