package accesstable

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
)

// tokenStore returns a function that creates a token at a time, and returns the resulting directory.
func tokenStore(t *testing.T) func(id string, now, expires int64) *Directory {
	reg := state.NewRegistry()
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })

	var entry uint64
	apply := func(commands ...command.Command) {
		entry++
		results, err := m.ApplyEntry(entry, 1, command.AppendBatch(nil, commands))
		require.NoError(t, err)
		require.NoError(t, results[0].Err)
	}
	apply(state.SetClusterVersion(clusterversion.TokenSweepOnDemand), command.Command{Kind: KindUserAdd, Payload: record.Encode(&User{Name: "u"})})

	return func(id string, now, expires int64) *Directory {
		apply(command.Command{Kind: KindTokenAdd, Time: now, Payload: record.Encode(&Token{ID: id, User: "u", Expires: expires})})
		v := m.View()
		defer v.Release()
		return v.Frozen(IndexName).(*Directory)
	}
}

func TestCreatingATokenAmongMany(t *testing.T) {
	create, n := tokenStore(t), int64(0)
	add := func(int) {
		n++
		create(fmt.Sprint(n), 1, 1+n)
	}
	growth.CheckConstant(t, 100, add, func() { add(0) })
}

func TestCreatingATokenDeletesTheExpiredOnes(t *testing.T) {
	create := tokenStore(t)
	create("a", 1, 10)
	create("b", 1, 20)
	before := create("c", 9, 0)

	require.Equal(t, []string{"b", "c", "d"}, create("d", 10, 0).TokenIDs())
	require.Equal(t, []string{"c", "d", "e"}, create("e", 20, 0).TokenIDs())
	require.Equal(t, []string{"a", "b", "c"}, before.TokenIDs(), "a directory never changes")
}
