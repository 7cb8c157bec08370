package accesstable

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func TestANewPasswordEndsTheLoginsThatARestoreLost(t *testing.T) {
	m := meter.Open(t, Register)
	m.Upgrade()
	m.Apply(KindUserAdd, record.Encode(&User{Name: "ann", Hash: []byte("old")}))

	now := time.UnixMilli(int64(m.Now))
	_, err := m.FinishRestore(state.Restoration{Taken: now, Now: now}, 0)
	require.NoError(t, err)
	m.Apply(KindUserPassword, record.Encode(&User{Name: "ann", Hash: []byte("new")}))

	v := m.View()
	defer v.Release()
	row, _ := v.Get(Users, []byte("ann"))
	ann, err := record.Decode[User](row)
	require.NoError(t, err)
	const lostRevision = 1_000_000
	require.Greater(t, ann.TokensFrom, uint64(lostRevision))
}
