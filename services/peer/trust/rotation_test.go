package trust

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/seal"
)

// Each step waits until all members have completed the previous one, and names a dead member.
func TestStepsWaitForAllMembers(t *testing.T) {
	now := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	keys := seal.NewKeyring(seal.NewKey())
	first, pin, err := NewAuthority("c1", nil, keys, now)
	require.NoError(t, err)
	second, other, err := NewAuthority("c1", nil, keys, now)
	require.NoError(t, err)

	trust := table.Trust{Revision: 1, Phase: table.Both, Authorities: []table.Authority{first}, Signer: pin, KeepOld: time.Hour}
	members := map[string]*api.Standing{"n1": {}, "n2": {}, "n3": nil}
	follow := func(s api.Standing) {
		for id := range members {
			s.Revision = trust.Revision
			members[id] = &s
		}
	}
	step := func() {
		t.Helper()
		next, changed, waits := Next(trust, members, now)
		require.True(t, changed, waits)
		trust = next
		trust.Revision++
		_, changed, waits = Next(trust, members, now)
		require.False(t, changed, "nobody has followed yet")
		require.Contains(t, waits+"n1, n2, n3", "n1, n2, n3")
	}

	_, changed, waits := Next(trust, members, now)
	require.False(t, changed)
	require.Equal(t, "certificates for n1, n2, n3", waits)
	follow(api.Standing{Signer: pin.String(), Plain: 2})
	step()
	require.Equal(t, table.Dialling, trust.Phase)
	follow(api.Standing{Signer: pin.String(), Plain: 1})
	members["n2"].Revision = trust.Revision
	_, changed, _ = Next(trust, members, now)
	require.False(t, changed, "connections without TLS are left")
	follow(api.Standing{Signer: pin.String()})
	step()
	require.Equal(t, table.Secure, trust.Phase)
	follow(api.Standing{Signer: pin.String()})
	_, changed, waits = Next(trust, members, now)
	require.False(t, changed)
	require.Empty(t, waits)

	// Another authority: trusted first, then it signs, then the old one gets an end, then it leaves.
	trust.Authorities = append(trust.Authorities, second)
	follow(api.Standing{Signer: pin.String()})
	members["n3"] = nil
	_, _, waits = Next(trust, members, now)
	require.Equal(t, "the new CA on n3", waits)
	follow(api.Standing{Signer: pin.String()})
	step()
	require.Equal(t, other, trust.Signer)
	follow(api.Standing{Signer: other.String()})
	next, changed, _ := Next(trust, members, now)
	require.True(t, changed)
	require.Equal(t, now.Add(time.Hour).UnixNano(), next.Authorities[0].Leaves)
	require.Zero(t, next.Authorities[1].Leaves)
	_, changed, _ = Next(next, members, now.Add(59*time.Minute))
	require.False(t, changed)

	// A period that ends after the year 2262 does not wrap around into the past.
	lasting := trust
	lasting.KeepOld = math.MaxInt64
	lasting, _, _ = Next(lasting, members, now)
	_, changed, _ = Next(lasting, members, now.AddDate(100, 0, 0))
	require.False(t, changed)

	// After a theft it does not stay as long as it was promised.
	stolen := next
	stolen.KeepOld = time.Nanosecond
	stolen, _, _ = Next(stolen, members, now)
	require.Equal(t, now.UnixNano()+1, stolen.Authorities[0].Leaves)

	next, changed, _ = Next(next, members, now.Add(time.Hour))
	require.True(t, changed)
	require.Equal(t, []table.Authority{second}, next.Authorities)
}
