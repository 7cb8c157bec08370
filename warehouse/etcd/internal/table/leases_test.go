package table

import (
	"net/netip"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

const kindAttach = command.Kind(0x3010)

// attach returns a command that attaches a key to lease 7.
func attach(o leasetable.Owner, key string) command.Command {
	return command.Command{Kind: kindAttach, Payload: append([]byte{byte(o)}, key...)}
}

// openWithLease returns a machine whose lease 7 holds the key "own". The user guest may write the keys
// that start with "own", and "shared".
func openWithLease(t *testing.T) (*state.Machine, func(command.Command) error) {
	reg := state.NewRegistry()
	register(reg)
	reg.Handle(kindAttach, "attach", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		leasetable.Attach(tx, 7, leasetable.Owner(cmd.Payload[0]), cmd.Payload[1:])
		return nil, nil
	})
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close() })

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
	permit := func(key, end string) command.Command {
		p := accesstable.Permission{Right: accesstable.Write, Key: []byte(key), End: []byte(end)}
		return command.Command{Kind: accesstable.KindPermissionGrant, Payload: record.Encode(&accesstable.Permit{Role: "guest", Permission: p})}
	}

	grant := leasetable.Grant{ID: 7, TTL: 60_000}
	for _, c := range []command.Command{
		{Kind: accesstable.KindUserAdd, Payload: record.Encode(&accesstable.User{Name: accesstable.Root})},
		{Kind: accesstable.KindUserGrant, Payload: record.Encode(&accesstable.Grant{User: accesstable.Root, Role: accesstable.Root})},
		{Kind: accesstable.KindUserAdd, Payload: record.Encode(&accesstable.User{Name: "guest"})},
		{Kind: accesstable.KindRoleAdd, Payload: record.Encode(&accesstable.Name{Name: "guest"})},
		permit("own", "owo"),
		permit("shared", ""),
		{Kind: accesstable.KindUserGrant, Payload: record.Encode(&accesstable.Grant{User: "guest", Role: "guest"})},
		{Kind: accesstable.KindEnable, Payload: record.Encode(&accesstable.Enable{Secret: []byte("s")})},
		{Kind: leasetable.KindGrant, Payload: grant.Encode()},
		attach(leasetable.OwnerWarehouse, "own"),
	} {
		require.NoError(t, apply(c))
	}
	return m, apply
}

// The guard covers keys that are attached to a lease between the authorization and the command.
func TestLeaseGuardChecksKeysAttachedLater(t *testing.T) {
	m, apply := openWithLease(t)
	v := m.View()
	revision := v.Frozen(accesstable.IndexName).(*accesstable.Directory).Revision
	v.Release()
	renew := command.Command{Kind: leasetable.KindRenew, Payload: leasetable.EncodeRenew(7)}
	revoke := command.Command{Kind: leasetable.KindRevoke, Payload: leasetable.EncodeID(7)}
	guard := LeaseGuard(revision, "guest", "", netip.Addr{}, []uint64{0, 7})
	require.NoError(t, apply(guard.Over(renew)))

	require.NoError(t, apply(attach(leasetable.OwnerWarehouse, "lock")))
	require.Equal(t, errs.Forbidden, errs.CodeOf(apply(guard.Over(revoke))))
	require.True(t, accesstable.Changed(apply(LeaseGuard(revision-1, accesstable.Root, "", netip.Addr{}, []uint64{7}).Over(revoke))))
	require.NoError(t, apply(LeaseGuard(revision, accesstable.Root, "", netip.Addr{}, []uint64{7}).Over(revoke)))
}

// rowCounter counts the rows that Scan visits.
type rowCounter struct {
	state.Reader
	rows int
}

func (c *rowCounter) Scan(t state.TableID, start, end []byte, fn func(key, value []byte) bool) {
	c.Reader.Scan(t, start, end, func(key, value []byte) bool {
		c.rows++
		return fn(key, value)
	})
}

func guestMayWriteLease(m *state.Machine) (allowed bool, rowsRead int) {
	v := m.View()
	defer v.Release()
	guest, _ := v.Frozen(accesstable.IndexName).(*accesstable.Directory).User("guest")

	counter := &rowCounter{Reader: v}
	allowed = MayWriteLease(guest, netip.Addr{}, counter, 7)
	return allowed, counter.rows
}

func TestMayWriteLeaseSkipsKeysUnderOnePermission(t *testing.T) {
	m, apply := openWithLease(t)
	for i := range 100 {
		require.NoError(t, apply(attach(leasetable.OwnerWarehouse, "own/"+strconv.Itoa(i))))
	}

	allowed, rowsRead := guestMayWriteLease(m)
	require.True(t, allowed)
	require.Equal(t, 1, rowsRead)
}

func TestMayWriteLeaseCoversEveryKey(t *testing.T) {
	for name, c := range map[string]struct {
		owner   leasetable.Owner
		keys    []string
		allowed bool
	}{
		"two permissions":       {leasetable.OwnerWarehouse, []string{"shared"}, true},
		"between permissions":   {leasetable.OwnerWarehouse, []string{"private", "shared"}, false},
		"before the range":      {leasetable.OwnerWarehouse, []string{"a", "own/1"}, false},
		"the end of the range":  {leasetable.OwnerWarehouse, []string{"own/1", "owo"}, false},
		"another service's key": {leasetable.OwnerMQ, []string{"own/1"}, false},
	} {
		m, apply := openWithLease(t)
		for _, key := range c.keys {
			require.NoError(t, apply(attach(c.owner, key)))
		}

		allowed, _ := guestMayWriteLease(m)
		require.Equal(t, c.allowed, allowed, name)
	}
}
