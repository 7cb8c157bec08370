package table

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	migration "nekoq/services/migration/api"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
	"nekoq/warehouse/api"
)

func registerWithMigrations(reg *state.Registry) {
	migrationtable.Register(reg)
	Register(reg, leasetable.Register(reg))
}

// target is a store that a test migrates to. It keeps its commands for replay.Check.
type target struct {
	*store
	t        *testing.T
	fence    migration.Fence
	commands []command.Command
}

func openTarget(t *testing.T) *target {
	reg := state.NewRegistry()
	registerWithMigrations(reg)
	s := &target{store: newStoreOf(t, t.TempDir(), reg), t: t}
	t.Cleanup(func() { require.NoError(t, s.m.Close()) })

	upgrade := state.SetClusterVersion(clusterversion.Migrations)
	s.must(upgrade.Kind, upgrade.Payload)
	s.must(KindQuota, (&QuotaCommand{MaxKeys: 1000}).Encode())
	return s
}

func (s *target) try(kind command.Kind, payload []byte) state.Result {
	s.commands = append(s.commands, command.Command{Kind: kind, Payload: payload})
	return s.apply(s.commands[len(s.commands)-1:]...)[0]
}

func (s *target) must(kind command.Kind, payload []byte) state.Result {
	s.t.Helper()
	res := s.try(kind, payload)
	require.NoError(s.t, res.Err)
	return res
}

func (s *target) begin() {
	res := s.must(migrationtable.KindBegin, record.Encode(&migrationtable.Begin{System: migration.Etcd, Source: "source"}))
	s.fence = migration.Fence{System: migration.Etcd, Token: res.Revision}
}

func (s *target) setPhase(phase string) error {
	s.fence.Batch++
	return s.try(migrationtable.KindUpdate, record.Encode(&migrationtable.Update{Fence: migrationtable.Fence(s.fence), Phase: phase})).Err
}

// send applies a request to its end. It repeats each batch, which must have no effect.
func (s *target) send(req api.ImportRequest) (batches int, err error) {
	for done := false; !done; batches++ {
		s.fence.Batch++
		req.Fence = s.fence
		first := s.try(KindImport, record.Encode(&req))
		if first.Err != nil {
			return batches, first.Err
		}
		again := s.must(KindImport, record.Encode(&req))
		require.False(s.t, again.Changed)
		require.Equal(s.t, first.Data, again.Data)

		res, err := record.Decode[ImportResult](first.Data)
		require.NoError(s.t, err)
		req.Keys, done = req.Keys[res.Applied:], res.Done
	}
	return batches, nil
}

func (s *target) do(action api.ImportAction, rev uint64, keys ...api.ImportedKey) (batches int) {
	s.t.Helper()
	batches, err := s.send(api.ImportRequest{Action: action, Revision: rev, Keys: keys})
	require.NoError(s.t, err)
	return batches
}

func (s *target) open() {
	require.NoError(s.t, s.setPhase(migration.Frozen))
	require.NoError(s.t, s.setPhase(migration.Opening))
	require.ErrorContains(s.t, s.setPhase(migration.Open), "opened or discarded")
	s.do(api.ImportOpen, 0)
	s.do(api.ImportOpen, 0)
	require.NoError(s.t, s.setPhase(migration.Open))
}

func (s *target) abort() {
	require.NoError(s.t, s.setPhase(migration.Aborting))
	s.do(api.ImportDiscard, 0)
	s.must(migrationtable.KindDelete, record.Encode(&migrationtable.Delete{System: migration.Etcd, Token: s.fence.Token}))
}

func (s *target) compact() {
	s.try(KindCompact, EncodeNumber(s.meta().Revision))
	for !s.meta().SweepDone() {
		s.must(KindSweep, EncodeNumber(50))
	}
}

func toImported(key []byte, r *Record) api.ImportedKey {
	return api.ImportedKey{
		Key: bytes.Clone(key), Value: bytes.Clone(r.Value),
		CreateRevision: r.CreateRevision, ModRevision: r.ModRevision, Version: r.Version, Lease: r.Lease, Deleted: r.Deleted,
	}
}

func (s *target) keysAt(rev uint64) (keys []api.ImportedKey) {
	v := s.m.View()
	defer v.Release()
	require.NoError(s.t, Range(v, s.meta(), nil, nil, rev, func(key []byte, r *Record) bool {
		keys = append(keys, toImported(key, r))
		return true
	}))
	return keys
}

// dumpAfter returns what an etcd snapshot has above a revision.
func (s *target) dumpAfter(after uint64) (keys []api.ImportedKey) {
	v := s.m.View()
	defer v.Release()
	require.NoError(s.t, Dump(v, s.meta(), func(rev uint64, _ uint32, key []byte, r *Record) error {
		if rev > after {
			keys = append(keys, toImported(key, r))
		}
		return nil
	}))
	return keys
}

// checkTotals compares all counters with the rows, and walks the history of each key.
func (s *target) checkTotals() {
	v := s.m.View()
	defer v.Release()

	var sum Sum
	for _, k := range s.keysAt(math.MaxUint64) {
		sum.Keys++
		sum.Bytes += uint64(len(k.Key) + len(k.Value))
		for _, before := range []uint64{math.MaxUint64, k.ModRevision, k.CreateRevision} {
			require.NoError(s.t, History(v, k.Key, before, func(*Record) bool { return true }))
		}
	}
	history := 0
	for _, table := range []state.TableID{TableLog, TableHist} {
		v.Scan(table, nil, nil, func(k, v []byte) bool {
			history += len(k) + len(v)
			return true
		})
	}

	m := s.meta()
	quotas, err := QuotasOf(v, nil)
	require.NoError(s.t, err)
	require.Equal(s.t, sum, Sum{Keys: m.Keys, Bytes: m.Bytes})
	require.Equal(s.t, sum, Sum{Keys: quotas[0].Keys, Bytes: quotas[0].Bytes})
	require.Equal(s.t, sum, v.Frozen(IndexCount).(*Counts).Sum(v, nil, nil))
	require.EqualValues(s.t, history, m.HistoryBytes)
}

// churn writes up to n revisions of several changes each.
func (s *target) churn(seed uint64, n int) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range n {
		var txn Txn
		for _, i := range rnd.Perm(12)[:1+rnd.IntN(5)] {
			op := api.Op{Put: &api.PutOp{Key: []byte{'a' + byte(i)}, Value: fmt.Append(nil, rnd.IntN(999)), Lease: 7 * rnd.Uint64N(2)}}
			if rnd.IntN(15) == 0 {
				op = api.Op{Delete: &api.DeleteOp{Span: api.One(op.Put.Key)}}
			}
			txn.Then = append(txn.Then, op)
		}
		s.must(KindTxn, record.Encode(&txn))
	}
}

func (s *target) requireEqual(source *target) {
	s.t.Helper()
	m := source.meta()
	require.Equal(s.t, m.Revision, s.meta().Revision)
	require.Equal(s.t, source.dumpAfter(0), s.dumpAfter(0))
	for rev := m.Compact; rev <= m.Revision; rev++ {
		require.Equal(s.t, source.keysAt(rev), s.keysAt(rev), "revision %d", rev)
	}
	s.checkTotals()
}

func TestImportEqualsCompactedSource(t *testing.T) {
	source, s := openTarget(t), openTarget(t)
	source.must(leasetable.KindGrant, (&leasetable.Grant{ID: 7, TTL: 5000}).Encode())
	s.begin()

	for round := range uint64(6) {
		source.churn(round, 100)
		source.compact()
		base := source.meta().Revision
		for _, k := range s.keysAt(math.MaxUint64) {
			if !slices.ContainsFunc(source.keysAt(base), func(l api.ImportedKey) bool { return bytes.Equal(k.Key, l.Key) }) {
				s.do(api.ImportLoad, base, api.ImportedKey{Key: k.Key, Deleted: true})
			}
		}
		s.do(api.ImportLoad, base, source.keysAt(base)...)
		s.requireEqual(source)

		// The batches overlap, and end within revisions.
		source.churn(100+round, 40)
		changes := source.dumpAfter(base)
		for end := 7; end < len(changes); end += 7 {
			s.do(api.ImportReplay, changes[end].ModRevision-1, changes[max(end-12, 0):end]...)
		}
		s.do(api.ImportReplay, source.meta().Revision, changes...)
		s.requireEqual(source)
	}

	s.open()
	for _, step := range []func(*target){
		func(s *target) { s.churn(200, 40) },
		func(s *target) { s.must(leasetable.KindRevoke, leasetable.EncodeID(7)) },
		(*target).compact,
	} {
		step(source)
		step(s)
		s.requireEqual(source)
	}
	replay.Check(t, registerWithMigrations, s.commands)
}

func TestInconsistentImportsLeaveAValidStore(t *testing.T) {
	s, rnd := openTarget(t), rand.New(rand.NewPCG(1, 2))
	s.begin()

	accepted := 0
	for range 6000 {
		near := func() uint64 { return s.meta().Revision + rnd.Uint64N(4) - 1 }
		req := api.ImportRequest{Action: api.ImportReplay, Revision: near()}
		for range rnd.IntN(4) {
			k := api.ImportedKey{Key: []byte{byte(rnd.IntN(4))}, CreateRevision: near(), Version: 1 + 7*rnd.Uint64N(2)}
			if keys := s.keysAt(math.MaxUint64); len(keys) > 0 && rnd.IntN(2) == 0 {
				k = keys[rnd.IntN(len(keys))]
				k.Version++
			}
			k.ModRevision, k.Lease, k.Deleted = near(), rnd.Uint64N(3), rnd.IntN(6) == 0
			req.Keys = append(req.Keys, k)
		}
		switch n := rnd.IntN(200); {
		case n == 0:
			req = api.ImportRequest{Action: api.ImportDiscard}
		case n < 5:
			req = api.ImportRequest{Action: api.ImportLeases, Leases: []api.ImportedLease{{ID: rnd.Uint64N(3), TTL: 500 * rnd.Uint64N(3)}}}
		case n < 10:
			s.compact()
		case n < 30:
			req.Action, req.More = api.ImportLoad, n < 14
		}

		if _, err := s.send(req); err != nil {
			require.Contains(t, []errs.Code{errs.InvalidArgument, errs.FailedPrecond, errs.Compacted}, errs.From(err).Code)
			continue
		}
		accepted += len(req.Keys)
		s.checkTotals()
		if m := s.meta(); m.Compact < m.Revision {
			s.dumpAfter(0)
		}
	}
	require.Greater(t, accepted, 500)

	s.abort()
	s.checkTotals()
	m := s.meta()
	require.Zero(t, m.Used())
}

func version37(key string, lease uint64) api.ImportedKey {
	return api.ImportedKey{Key: []byte(key), Value: []byte("v"), CreateRevision: 3, ModRevision: 50, Version: 37, Lease: lease}
}

func TestImportStaysWithinBudget(t *testing.T) {
	s := openTarget(t)
	s.begin()
	var puts, deletes []api.ImportedKey
	for i := range 5 {
		k := version37(fmt.Sprint(i), 0)
		k.Value = make([]byte, state.CommandBudget/4)
		puts, deletes = append(puts, k), append(deletes, api.ImportedKey{Key: k.Key, ModRevision: 51, Deleted: true})
	}

	require.Equal(t, 2, s.do(api.ImportLoad, 50, puts...))
	require.Equal(t, 2, s.do(api.ImportReplay, 51, deletes...), "a small batch moves large values")
	require.Len(t, s.dumpAfter(50), 5)
	require.Equal(t, 4, s.do(api.ImportLoad, 52, puts...), "two batches drop the history")
	require.Equal(t, 3, s.do(api.ImportDiscard, 0))
	s.checkTotals()
}

func TestImportedLeasesStartWhenOpen(t *testing.T) {
	s := openTarget(t)
	s.begin()
	s.do(api.ImportLoad, 50, version37("a", 7))
	leases := make([]api.ImportedLease, leasetable.MaxExpire+1)
	for i := range leases {
		leases[i] = api.ImportedLease{ID: uint64(i + 1), TTL: 3000}
	}
	_, err := s.send(api.ImportRequest{Action: api.ImportLeases, Leases: leases})
	require.NoError(t, err)

	pass := func(ms uint64) (expired uint64) {
		s.step(ms)
		for e := (leasetable.Expired{More: true}); e.More; expired += e.Leases {
			e = s.expire()
		}
		return expired
	}

	// Another service's lease is granted, renewed and ended as usual.
	s.must(leasetable.KindGrant, (&leasetable.Grant{ID: 9000, TTL: 1000, Owner: leasetable.OwnerMQ}).Encode())
	s.must(leasetable.KindRenew, leasetable.EncodeRenew(9000))
	_, err = s.send(api.ImportRequest{Action: api.ImportLoad, Revision: 50, Keys: []api.ImportedKey{version37("b", 9000)}})
	require.ErrorContains(t, err, "lease 9000 cannot be imported")
	require.EqualValues(t, 1, pass(10_000))

	s.open()
	require.Zero(t, pass(0)+pass(3000))
	require.EqualValues(t, len(leases), pass(leasetable.Slack))
	require.Zero(t, s.meta().Keys)
}

func TestImportAndRestoredBackups(t *testing.T) {
	s := openTarget(t)
	restore := state.Restored(time.Unix(1_600_000_000, 0), 1000)
	s.must(restore.Kind, restore.Payload)

	s.begin()
	s.do(api.ImportLoad, 50, version37("a", 7))
	s.must(restore.Kind, restore.Payload)
	s.step(10_000)
	require.Zero(t, s.expire().Leases)
	require.EqualValues(t, 50, s.meta().Revision)
	s.do(api.ImportReplay, 51, api.ImportedKey{Key: []byte("a"), ModRevision: 51, Deleted: true})

	s.open()
	s.checkTotals()
	require.Greater(t, s.meta().Revision, uint64(2000))
	v := s.m.View()
	defer v.Release()
	require.NoError(t, CheckNotLost(v, 51))
	require.True(t, errs.Has(CheckNotLost(v, 52), errs.Compacted))
	_, err := TimeOf(v, s.meta().Revision)
	require.NoError(t, err, "periodic compaction asks for skipped revisions")
}

func TestImportKeepsExistingKeys(t *testing.T) {
	s := openTarget(t)
	s.must(KindPut, (&PutCommand{Key: []byte("mine")}).Encode())
	before := s.meta()

	s.begin()
	_, err := s.send(api.ImportRequest{Action: api.ImportLoad, Revision: 50, Keys: []api.ImportedKey{{Key: []byte("mine"), Deleted: true}}})
	require.ErrorContains(t, err, "already has 1 keys")
	s.abort()
	require.Equal(t, before, s.meta())
}

func TestImportAfterAbortKeepsTheSourceRevision(t *testing.T) {
	s := openTarget(t)
	s.begin()
	s.do(api.ImportLoad, 50, version37("a", 7))
	stale := s.fence
	s.abort()
	require.EqualValues(t, 52, s.meta().Revision)
	require.EqualValues(t, 51, s.meta().Compact)

	s.begin()
	require.True(t, errs.Has(s.try(KindImport, record.Encode(&api.ImportRequest{Fence: stale})).Err, errs.StaleToken))
	s.do(api.ImportLoad, 50, version37("b", 0))
	s.open()
	require.EqualValues(t, 51, s.meta().Revision, "the source's, and an empty one")
	require.Greater(t, s.must(leasetable.KindGrant, (&leasetable.Grant{ID: 7, TTL: 1000}).Encode()).Revision, uint64(50))
}
