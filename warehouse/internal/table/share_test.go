package table

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

const sharedLimit = 1_000_000

// sharedStore is a small store with quotas that never reject a write themselves.
type sharedStore struct {
	*store
	t *testing.T
}

func openSharedStore(t *testing.T, version uint32, prefixes ...string) sharedStore {
	s := sharedStore{openStore(t), t}
	require.NoError(t, s.apply(state.SetClusterVersion(version))[0].Err)
	s.run(KindLimit, EncodeNumber(sharedLimit))
	for _, prefix := range prefixes {
		s.run(KindQuota, (&QuotaCommand{Prefix: []byte(prefix), MaxKeys: 1 << 20}).Encode())
	}
	return s
}

func (s sharedStore) run(kind command.Kind, payload []byte) {
	require.NoError(s.t, s.apply(command.Command{Kind: kind, Payload: payload})[0].Err)
}

func (s sharedStore) write(key string, size int) error {
	_, err := s.put(PutCommand{Key: []byte(key), Value: make([]byte, size), IfRevision: AnyRevision})
	return err
}

// fill rewrites the keys in turn until all are rejected, and returns the last error.
func (s sharedStore) fill(size int, keys ...string) (err error) {
	for rejected := 0; rejected < len(keys); {
		rejected = 0
		for _, key := range keys {
			if err = s.write(key, size); err != nil {
				require.Equal(s.t, errs.QuotaExceeded, errs.CodeOf(err))
				rejected++
			}
		}
	}
	return err
}

func (s sharedStore) percentUsed() float64 {
	m := s.meta()
	return 100 * float64(m.Used()) / sharedLimit
}

func TestOneHolderCannotFillTheStore(t *testing.T) {
	for name, c := range map[string]struct {
		quotas, writers []string
		size            int
		named           string
		percent         float64
	}{
		"one team":           {[]string{"shop/", "pay/"}, []string{"shop/a"}, 5000, `prefix "shop/" has`, 95},
		"large values":       {[]string{"shop/"}, []string{"shop/a"}, 99_000, `prefix "shop/" has`, 95},
		"a quota around all": {[]string{"", "shop/"}, []string{"shop/a"}, 5000, `prefix "shop/" has`, 95},
		"nested quotas":      {[]string{"shop/", "shop/a", "shop/b"}, []string{"shop/a", "shop/b"}, 5000, `prefix "shop/b" has`, 97.5},
		"two teams":          {[]string{"shop/", "ads/"}, []string{"shop/a", "ads/a"}, 5000, `prefix "ads/" has`, 97.5},
		"three teams":        {[]string{"a/", "b/", "c/"}, []string{"a/a", "b/a", "c/a"}, 5000, `prefix "c/" has`, 97.5},
		"no quota":           {[]string{"pay/"}, []string{"shop/a"}, 5000, "the keys without a quota have", 97.5},
	} {
		t.Run(name, func(t *testing.T) {
			s := openSharedStore(t, clusterversion.KeyHistoryShares, c.quotas...)
			err := s.fill(c.size, c.writers...)
			require.ErrorContains(t, err, c.named)
			require.ErrorContains(t, err, "nekoq kv compact")
			require.LessOrEqual(t, s.percentUsed(), c.percent)
			require.Greater(t, s.percentUsed(), c.percent-1-100*float64(c.size)/sharedLimit)

			require.NoError(t, s.write("pay/rate", 20_000))
			require.NoError(t, s.write(SystemPrefix+"locks/shop/leader", 10))

			s.run(KindCompact, EncodeNumber(s.meta().Revision))
			s.run(KindSweep, EncodeNumber(MaxSweep))
			require.NoError(t, s.write(c.writers[0], c.size))
		})
	}
}

func TestOtherPrefixesKeepTheReserve(t *testing.T) {
	s := openSharedStore(t, clusterversion.KeyHistoryShares, "shop/", "pay/")
	require.Error(t, s.fill(5000, "shop/a"))
	require.ErrorContains(t, s.fill(1000, "pay/a"), "the key-value store is full")
	require.InDelta(t, 100, s.percentUsed(), 0.2)
}

// Without quotas there is no prefix to keep room for, but locks go on.
func TestClaimsOutlastAFullStore(t *testing.T) {
	s := openSharedStore(t, clusterversion.KeyHistoryShares)
	require.ErrorContains(t, s.fill(5000, "a"), "the key-value store is full")
	require.NoError(t, s.write(SystemPrefix+"locks/leader", 10))

	require.Error(t, s.fill(1000, SystemPrefix+"locks/leader"))
	require.InDelta(t, 112.5, s.percentUsed(), 0.2)
}

func TestSharesWaitForTheClusterVersion(t *testing.T) {
	s := openSharedStore(t, clusterversion.KeyHistoryShares-1, "shop/")
	require.ErrorContains(t, s.fill(5000, "shop/a"), "the key-value store is full")
	require.ErrorContains(t, s.write(SystemPrefix+"locks/leader", 10), "the key-value store is full")

	v := s.m.View()
	defer v.Release()
	quotas, err := QuotasOf(v, []byte("shop/"))
	require.NoError(t, err)
	require.Zero(t, quotas[0].HistoryBytes)
}

// Whatever happens to keys, leases and quotas, a quota has exactly the history rows of its keys that were written
// since both it and the cluster version exist.
func TestQuotaHistoryAgreesWithRows(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s, m := newModelled(rt, registry())
		upgraded := false
		countsAfter := map[string]uint64{} // key revision by prefix

		acts := m.actions(s)
		acts["upgrade"] = func(*rapid.T) {
			s.apply(state.SetClusterVersion(clusterversion.KeyHistoryShares))
			upgraded = true
		}
		acts[""] = func(rt *rapid.T) {
			v := s.m.View()
			defer v.Release()

			next := map[string]uint64{}
			require.NoError(rt, Quotas(v, func(q Quota) bool {
				after, counts := countsAfter[string(q.Prefix)]
				if !counts {
					after = m.rev
				}
				if upgraded {
					next[string(q.Prefix)] = after
				}
				require.Equal(rt, historyRowsSize(rt, v, q.Prefix, after), q.HistoryBytes, "prefix %q", q.Prefix)
				return true
			}))
			countsAfter = next
		}
		rt.Repeat(acts)
	})
}

// historyRowsSize sums the rows that changes after a revision wrote for the keys with a prefix.
func historyRowsSize(t require.TestingT, r state.Reader, prefix []byte, after uint64) (size uint64) {
	add := func(key []byte, revision uint64, rowSize int) {
		if revision > after && bytes.HasPrefix(key, prefix) && !bytes.HasPrefix(key, systemPrefix) {
			size += uint64(rowSize)
		}
	}

	r.Scan(TableLog, nil, nil, func(k, v []byte) bool {
		l, err := decodeLog(k, v)
		require.NoError(t, err)
		add(l.Key, l.Revision, len(k)+len(v))
		return true
	})
	r.Scan(TableHist, nil, nil, func(k, v []byte) bool {
		key, _, err := splitHistKey(nil, k)
		require.NoError(t, err)
		cp, err := decodeCheckpoint(k, v)
		require.NoError(t, err)
		add(key, cp.pos.revision, len(k)+len(v))
		return true
	})
	return size
}

// Current data counts too, and a prefix is not blamed for having most of a tiny history.
func TestLargeKeysLeaveRoomForSmallPrefixes(t *testing.T) {
	s := openSharedStore(t, clusterversion.KeyHistoryShares, "shop/", "pay/")
	for range 10 {
		require.NoError(t, s.write("pay/rate", 2000))
	}

	var err error
	for i := 0; err == nil; i++ {
		err = s.write(fmt.Sprint("shop/", i), 5000)
	}
	require.ErrorContains(t, err, `prefix "shop/" has`)
	require.NoError(t, s.write("pay/rate", 2000))
}
