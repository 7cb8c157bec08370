package table

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/numgen/idgen"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// lineage is a cluster whose backups are the steps that led to them.
type lineage struct {
	*meter.Machine
	steps []func(*meter.Machine) []byte
}

func (l *lineage) do(step func(*meter.Machine) []byte) []byte {
	l.steps = append(l.steps, step)
	return step(l.Machine)
}

func (l *lineage) apply(now time.Time, kind command.Kind, payload []byte) []byte {
	return l.do(func(m *meter.Machine) []byte {
		m.Now = uint64(now.UnixMilli())
		result, _ := m.Apply(kind, payload)
		return result
	})
}

func restoreLineage(t *testing.T, backup []func(*meter.Machine) []byte, now time.Time) *lineage {
	l := &lineage{Machine: meter.Open(t, Register)}
	for _, step := range backup {
		l.do(step)
	}
	l.do(func(m *meter.Machine) []byte {
		_, err := m.FinishRestore(state.Restoration{Taken: time.UnixMilli(int64(m.Now)), Now: now}, 1000)
		require.NoError(t, err)
		m.Now = uint64(now.UnixMilli())
		return nil
	})
	return l
}

// Each series starts shortly before midnight, when the daily counter enters a period that the first backups lack.
func TestNoSeriesOfRestoresRepeatsANumber(t *testing.T) {
	const sequence, segment, daily = 1, 2, 3
	options := Options{Start: 1, Template: "{yyyyMMdd}-{n}", Reset: "day", Of: "sequence", TimeZone: "Asia/Tokyo"}
	template, err := idgen.ParseTemplate(options.Template, options.TimeZone, idgen.ResetDay)
	require.NoError(t, err)

	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		now := template.PeriodStart(20270201).Add(-20 * time.Second)
		l := &lineage{Machine: meter.Open(t, Register)}
		released := state.SetClusterVersion(clusterversion.Sites)
		l.apply(now, released.Kind, released.Payload)
		l.apply(now, KindCreate, record.Encode(&Create{Name: "sequence", Kind: "sequence"}))
		l.apply(now, KindCreate, record.Encode(&Create{Name: "segment", Kind: "segment", Options: Options{MinStep: 1000, MaxStep: 1e6}}))
		l.apply(now, KindCreate, record.Encode(&Create{Name: "daily", Kind: "format", Options: options}))
		backups := [][]func(*meter.Machine) []byte{slices.Clone(l.steps)}

		highest := map[[2]uint64]uint64{} // by element and period
		requireNew := func(element, period, first, count uint64) {
			require.Greater(t, first, highest[[2]uint64{element, period}], "seed %d, element %d", seed, element)
			highest[[2]uint64{element, period}] = first + count - 1
		}
		allocate := func(a Allocation) {
			result, err := DecodeAllocationResult(l.apply(now, KindAllocate, a.Encode()))
			require.NoError(t, err)
			requireNew(uint64(a.Element), result.Period, result.First, a.N)
		}

		for round := range uint64(8) {
			period := template.Period(now)
			allocate(Allocation{Element: sequence, N: 1 + random.Uint64N(1000)})
			allocate(Allocation{Element: daily, N: 1 + random.Uint64N(1000), Period: period, PeriodStart: uint64(template.PeriodStart(period).Unix())})
			for _, node := range []string{"node:a", "node:b", "node:c"} {
				lease := &LeaseSegment{Element: segment, Holder: node, Step: 1000, Nonce: 1 + round}
				block, err := record.Decode[Block](l.apply(now, KindLeaseSegment, record.Encode(lease)))
				require.NoError(t, err)
				requireNew(segment, 0, block.Lo, block.Hi-block.Lo)
			}
			backups = append(backups, slices.Clone(l.steps))

			now = now.Add(time.Duration(2+random.IntN(6)) * time.Second)
			l = restoreLineage(t, backups[random.IntN(len(backups))], now)
		}
	}
}
