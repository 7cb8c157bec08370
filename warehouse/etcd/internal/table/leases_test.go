package table

import (
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The guard covers keys that are attached to a lease between the authorization and the command.
func TestLeaseGuardChecksKeysAttachedLater(t *testing.T) {
	const kindAttach = command.Kind(0x3010)
	reg := state.NewRegistry()
	register(reg)
	reg.Handle(kindAttach, "attach", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		leasetable.Attach(tx, 7, leasetable.OwnerWarehouse, cmd.Payload)
		return nil, nil
	})
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	defer m.Close()

	index := uint64(0)
	apply := func(c command.Command) error {
		index++
		res, err := m.ApplyEntry(index, 1, command.AppendBatch(nil, []command.Command{c}))
		require.NoError(t, err)
		if res[0].Err != nil {
			return res[0].Err
		}
		return nil
	}
	grant := leasetable.Grant{ID: 7, TTL: 60_000}
	for _, c := range []command.Command{
		{Kind: accesstable.KindUserAdd, Payload: record.Encode(&accesstable.User{Name: accesstable.Root})},
		{Kind: accesstable.KindUserGrant, Payload: record.Encode(&accesstable.Grant{User: accesstable.Root, Role: accesstable.Root})},
		{Kind: accesstable.KindUserAdd, Payload: record.Encode(&accesstable.User{Name: "guest"})},
		{Kind: accesstable.KindRoleAdd, Payload: record.Encode(&accesstable.Name{Name: "guest"})},
		{Kind: accesstable.KindPermissionGrant, Payload: record.Encode(&accesstable.Permit{Role: "guest", Permission: accesstable.Permission{Right: accesstable.Write, Key: []byte("own")}})},
		{Kind: accesstable.KindUserGrant, Payload: record.Encode(&accesstable.Grant{User: "guest", Role: "guest"})},
		{Kind: accesstable.KindEnable, Payload: record.Encode(&accesstable.Enable{Secret: []byte("s")})},
		{Kind: leasetable.KindGrant, Payload: grant.Encode()},
		{Kind: kindAttach, Payload: []byte("own")},
	} {
		require.NoError(t, apply(c))
	}

	v := m.View()
	revision := v.Frozen(accesstable.IndexName).(*accesstable.Directory).Revision
	v.Release()
	renew := command.Command{Kind: leasetable.KindRenew, Payload: leasetable.EncodeRenew(7)}
	revoke := command.Command{Kind: leasetable.KindRevoke, Payload: leasetable.EncodeID(7)}
	guard := LeaseGuard(revision, "guest", "", netip.Addr{}, []uint64{0, 7})
	require.NoError(t, apply(guard.Over(renew)))

	require.NoError(t, apply(command.Command{Kind: kindAttach, Payload: []byte("lock")}))
	require.Equal(t, errs.Forbidden, errs.CodeOf(apply(guard.Over(revoke))))
	require.True(t, accesstable.Changed(apply(LeaseGuard(revision-1, accesstable.Root, "", netip.Addr{}, []uint64{7}).Over(revoke))))
	require.NoError(t, apply(LeaseGuard(revision, accesstable.Root, "", netip.Addr{}, []uint64{7}).Over(revoke)))
}
