package table

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// commands returns a log with every kind of command, many of which are rejected.
func commands(n int, seed uint64) []command.Command {
	r := rand.New(rand.NewPCG(seed, 7))
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var out []command.Command
	add := func(kind command.Kind, payload []byte) {
		now = now.Add(time.Duration(r.IntN(5000)) * time.Millisecond)
		out = append(out, command.Command{Kind: kind, Time: now.UnixNano(), Payload: payload})
	}
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for i := range n {
		if i == n/4 {
			upgrade := state.SetClusterVersion(clusterversion.IDLeaseOwners)
			add(upgrade.Kind, upgrade.Payload)
		}
		if i == n/2 {
			end := state.Restored(now.Add(-time.Minute), 1000)
			add(end.Kind, end.Payload)
		}
		if i == 3*n/4 {
			upgrade := state.SetClusterVersion(clusterversion.SetCounters)
			add(upgrade.Kind, upgrade.Payload)
		}
		name := pick("a", "b", "c", "d.e")
		element := uint32(1 + r.IntN(6))
		holder := pick("node:a", "node:b", "client:c")
		ephemeral := holder == "client:c"
		ms := now.Add(time.Duration(r.IntN(40)-20) * time.Hour).UnixMilli()
		switch r.IntN(10) {
		case 0:
			add(KindCreate, record.Encode(&Create{Name: name, Kind: pick("sequence", "segment", "id128"), Options: Options{Start: 1, MinStep: 1, MaxStep: 100}}))
		case 1:
			d, step := fmt.Sprint(r.IntN(3)), int64(r.IntN(200))
			add(KindUpdate, record.Encode(&Update{Name: name, Description: &d, MinStep: &step}))
		case 2:
			if r.IntN(4) == 0 {
				add(KindDelete, record.Encode(&Delete{Name: name}))
			}
		case 3:
			add(KindAcquireWorker, record.Encode(&AcquireWorker{Holder: holder, Ephemeral: ephemeral, Max: 4, NowMS: ms, ReserveMS: 5000, DriftMS: 10_000, TTL: 10 * time.Second}))
		case 4:
			add(KindExtendWorker, record.Encode(&ExtendWorker{Holder: holder, Ephemeral: ephemeral, Numbers: []uint16{uint16(r.IntN(4))}, Token: uint64(len(out) - r.IntN(8)), Max: 4, Count: 2, NowMS: ms, ReserveMS: 5000, TTL: 10 * time.Second}))
		case 5:
			add(KindReleaseWorker, record.Encode(&ReleaseWorker{Numbers: []uint16{uint16(r.IntN(4))}, Token: uint64(len(out) - r.IntN(8)), LastMS: ms}))
		case 6:
			add(KindLeaseSegment, record.Encode(&LeaseSegment{Element: element, Holder: holder, Ephemeral: ephemeral, Step: uint64(1 + r.IntN(50)), Nonce: uint64(1 + r.IntN(4)), After: uint64(r.IntN(20))}))
		case 7:
			lo := uint64(1 + r.IntN(100))
			add(KindReturnSegment, record.Encode(&ReturnSegment{Element: element, Holder: holder, Ephemeral: ephemeral, Nonce: uint64(1 + r.IntN(4)), Blocks: []Block{{Lo: lo, Hi: lo + uint64(r.IntN(20))}}}))
		case 8:
			add(KindSet, record.Encode(&Set{Name: name, Element: element, Next: uint64(1 + r.IntN(200)), AllowLower: r.IntN(2) == 0, Period: uint64(r.IntN(3))}))
		default:
			add(KindAllocate, (&Allocation{Element: element, N: uint64(1 + r.IntN(10)), Period: uint64(r.IntN(3)), PeriodStart: uint64(ms / 1000), AtMS: uint64(ms)}).Encode())
		}
	}
	return out
}

// The same log produces the same state, regardless of batching, restarts and snapshots.
func TestReplay(t *testing.T) {
	for seed := range uint64(3) {
		out := replay.Check(t, Register, commands(400, seed))
		kinds := map[bool]int{}
		for _, r := range out.Results {
			kinds[r.Err == nil]++
		}
		if kinds[true] < 50 || kinds[false] < 50 || len(out.Events) == 0 {
			t.Fatalf("the log says too little: %v done and refused, %d events", kinds, len(out.Events))
		}
	}
}

func TestFormats(t *testing.T) {
	text, lo, hi := "orders of shops", int64(10), int64(500)
	options := Options{
		Epoch: "2020-01-02T03:04:05Z", TimeBits: 40, WorkerBits: 9, SequenceBits: 14, Start: 100, MinStep: 5, MaxStep: 50,
		Template: "A{n:6}", TimeZone: "Asia/Tokyo", Reset: "day", Of: "segment",
	}
	const ms = 1_800_000_000_000
	formats.Check(t, Register, []formats.Command{
		{Kind: KindCreate, Payload: record.Encode(&Create{Name: "orders", Kind: "format", Description: "orders", Options: options})},
		{Kind: KindUpdate, Payload: record.Encode(&Update{Name: "orders", Description: &text, MinStep: &lo, MaxStep: &hi})},
		{Kind: KindLeaseSegment, Payload: record.Encode(&LeaseSegment{Element: 1, Holder: "node:a", Step: 20, Nonce: 7, After: 3})},
		{Kind: KindLeaseSegment, Payload: record.Encode(&LeaseSegment{Element: 1, Holder: "client:b", Ephemeral: true, Step: 20, Nonce: 8})},
		{Kind: KindReturnSegment, Payload: record.Encode(&ReturnSegment{Element: 1, Holder: "node:a", Nonce: 7, Blocks: []Block{{Lo: 110, Hi: 120, Token: 3}}})},
		{Kind: KindAllocate, Payload: (&Allocation{Element: 1, N: 3, Period: 20_000, PeriodStart: ms / 1000, AtMS: ms + 5}).Encode()},
		{Kind: KindAcquireWorker, Payload: record.Encode(&AcquireWorker{Holder: "node:a", Min: 2, Max: 9, NowMS: ms, ReserveMS: 5000, DriftMS: 9000, TTL: time.Second})},
		{Kind: KindExtendWorker, Payload: record.Encode(&ExtendWorker{
			Holder: "node:a", Numbers: []uint16{2}, Token: 7, Min: 2, Max: 9, Count: 2, NowMS: ms + 1000, ReserveMS: 5000, TTL: 10 * time.Second,
		})},
		{Kind: KindReleaseWorker, Payload: record.Encode(&ReleaseWorker{Numbers: []uint16{2, 3}, Token: 7, LastMS: ms + 900})},
		{Kind: KindAcquireWorker, Payload: record.Encode(&AcquireWorker{Holder: "client:b", Ephemeral: true, Min: 2, Max: 3, NowMS: ms + 2000, ReserveMS: 5000, TTL: time.Second})},
		{Kind: KindDelete, Payload: record.Encode(&Delete{Name: "orders"})},
		{Kind: KindAcquireWorker, Payload: record.Encode(&AcquireWorker{Holder: "node:a", Min: 2, Max: 9, NowMS: ms - 3_600_000, ReserveMS: 5000, DriftMS: 9000, TTL: time.Second})},
		{Kind: state.KindRestored, Payload: state.Restored(time.UnixMilli(ms), 1000).Payload},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(4).Payload},
		{Kind: KindCreate, Payload: record.Encode(&Create{Name: "bills", Kind: "segment", Options: Options{Start: 1, MinStep: 5, MaxStep: 50}})},
		{Kind: KindLeaseSegment, Payload: record.Encode(&LeaseSegment{Element: 1002, Holder: "client:b@ann", Ephemeral: true, Step: 20, Nonce: 8})},
		{Kind: KindLeaseSegment, Payload: record.Encode(&LeaseSegment{Element: 1002, Holder: "client:b@ann", Ephemeral: true, Step: 30, Nonce: 9})},
		{Kind: KindAllocate, Payload: (&Allocation{Element: 1002, N: 3, Period: 20_000, PeriodStart: ms / 1000, AtMS: ms + 5}).Encode()},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.LimitShares).Payload},
		{Kind: KindCreate, Payload: record.Encode(&Create{Name: "carts", Kind: "ulid", Creator: "ann", MaxGenerators: 1})},
		{Kind: KindCreate, Payload: record.Encode(&Create{Name: "items", Kind: "ulid", Creator: "ann", MaxGenerators: 1}), Refused: true},
		{Kind: KindDelete, Payload: record.Encode(&Delete{Name: "carts"})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.SetCounters).Payload},
		{Kind: KindCreate, Payload: record.Encode(&Create{Name: "invoices", Kind: "format", Options: yearlyWaiting})},
		{Kind: KindUpdate, Payload: record.Encode(&Update{Name: "bills", AfterRestore: AfterRestoreJump})},
		{Kind: state.KindRestored, Payload: state.Restored(time.UnixMilli(ms), 1000).Payload},
		{Kind: KindSet, Payload: record.Encode(&Set{Name: "invoices", Element: 1004, Next: 735, AllowLower: true, Period: 2027, PeriodStart: ms / 1000})},
	})
}
