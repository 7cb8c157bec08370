package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// withSequences returns a state in which the sequences 1 and 2 have issued five numbers, the second in period 7.
func withSequences(t *testing.T) *meter.Machine {
	m := meter.Open(t, Register)
	m.Upgrade()
	for i, name := range []string{"plain", "daily"} {
		m.Apply(KindCreate, record.Encode(&Create{Name: name, Kind: "sequence"}))
		m.Apply(KindAllocate, (&Allocation{Element: uint32(i + 1), N: 5, Period: uint64(7 * i)}).Encode())
	}
	return m
}

func viewAfterRestore(t *testing.T, m *meter.Machine, r state.Restoration) *state.View {
	r.Taken, r.Now = time.UnixMilli(int64(m.Now)), time.UnixMilli(int64(m.Now))
	_, err := m.FinishRestore(r, 0)
	require.NoError(t, err)
	v := m.View()
	t.Cleanup(v.Release)
	return v
}

func TestLosslessRestoreSkipsNothing(t *testing.T) {
	v := viewAfterRestore(t, withSequences(t), state.Restoration{Lossless: true})
	require.EqualValues(t, 6, NextNumber(v, 1))
	skip, err := skipAtPeriodStart(v, &Allocation{Element: 2}, 5)
	require.NoError(t, err)
	require.Zero(t, skip)
}

func TestRestoreContinuesAboveTheLaterState(t *testing.T) {
	original := withSequences(t)
	ahead := int64(original.Now) + time.Hour.Milliseconds()
	original.Apply(KindDelete, record.Encode(&Delete{Name: "plain"}))
	original.Apply(KindCreate, record.Encode(&Create{Name: "plain", Kind: "sequence"}))
	original.Apply(KindAllocate, (&Allocation{Element: 3, N: 1e9}).Encode())
	original.Apply(KindAllocate, (&Allocation{Element: 2, N: 1e9, Period: 8}).Encode())
	original.Apply(KindAcquireWorker, record.Encode(&AcquireWorker{Holder: "n1", Max: 1, NowMS: ahead}))
	later := original.View()
	defer later.Release()

	v := viewAfterRestore(t, withSequences(t), state.Restoration{Later: later})
	require.Greater(t, NextNumber(v, 1), uint64(1e9+minSkipped))
	daily, err := getCounter(v, 2)
	require.NoError(t, err)
	require.EqualValues(t, 8, daily.period)
	require.Greater(t, daily.next, uint64(1e9+minSkipped))

	elements, err := readElementCounts(v)
	require.NoError(t, err)
	require.Greater(t, elements.last, uint64(3+minSkipped))
	require.EqualValues(t, 2, elements.count)
	var high int64
	require.NoError(t, ScanWorkers(v, 0, 1, func(_ int, w Worker) bool { high = w.High; return true }))
	require.Equal(t, ahead, high)
}

func TestRestoreKeepsAGeneratorOfTheLaterState(t *testing.T) {
	original := withSequences(t)
	original.Apply(KindCreate, record.Encode(&Create{Name: "newer", Kind: "sequence", Creator: "ann", MaxGenerators: 10}))
	original.Apply(KindCreate, record.Encode(&Create{Name: "timed", Kind: "ulid"}))
	original.Apply(KindAllocate, (&Allocation{Element: 3, N: 70}).Encode())
	later := original.View()
	defer later.Release()

	var warnings []string
	v := viewAfterRestore(t, withSequences(t), state.Restoration{Later: later, Warnings: &warnings})
	newer, err := GetExisting(v, "newer")
	require.NoError(t, err)
	require.Greater(t, NextNumber(v, newer.Element), uint64(70))
	require.EqualValues(t, 1, createdBy(v, "ann"))
	count, err := Count(v)
	require.NoError(t, err)
	require.EqualValues(t, 3, count)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], `"newer"`)
}

func TestRestoreNamesAGeneratorWithoutRoom(t *testing.T) {
	m := meter.Open(t, Register)
	m.Apply(KindCreate, record.Encode(&Create{Name: "bounded", Kind: "sequence", Options: Options{Start: MaxNumber - 999}}))

	var warnings []string
	v := viewAfterRestore(t, m, state.Restoration{Warnings: &warnings})
	require.EqualValues(t, MaxNumber-499, NextNumber(v, 1))
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], `"bounded"`)
}

func TestRepeatedRestoresDoNotMultiplyASequence(t *testing.T) {
	m := withSequences(t)
	m.Apply(KindAllocate, (&Allocation{Element: 1, N: 1e9}).Encode())
	m.Now += uint64(time.Hour.Milliseconds())

	first := NextNumber(viewAfterRestore(t, m, state.Restoration{}), 1)
	for range 10 {
		m.Now += 1000
		require.Less(t, NextNumber(viewAfterRestore(t, m, state.Restoration{}), 1), first+first/100)
	}
}

func TestRestoreNamesAGeneratorThatOutgrowsItsWidth(t *testing.T) {
	for template, warns := range map[string]bool{"INV-{n:4}": true, "INV-{n:12}": false, "INV-{n}": false} {
		m := meter.Open(t, Register)
		m.Apply(KindCreate, record.Encode(&Create{Name: "invoices", Kind: "format", Options: Options{Template: template, Of: "sequence"}}))

		var warnings []string
		viewAfterRestore(t, m, state.Restoration{Warnings: &warnings})
		if !warns {
			require.Empty(t, warnings, template)
			continue
		}
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0], `"invoices" has jumped beyond the width`)
	}
}

func TestRestorePassesAnotherCopyWithoutMultiplyingItsJump(t *testing.T) {
	other := withSequences(t)
	other.Now += uint64(24 * time.Hour.Milliseconds())
	jumpedTo := NextNumber(viewAfterRestore(t, other, state.Restoration{}), 1)
	other.Apply(KindCreate, record.Encode(&Create{Name: "newer", Kind: "sequence", Options: Options{Start: 70}}))

	restoreBeside := func() (next uint64, warnings []string) {
		view := other.View()
		defer view.Release()
		m := withSequences(t)
		m.Now = other.Now
		v := viewAfterRestore(t, m, state.Restoration{Copies: &[]state.Copy{{Cluster: "other", State: view}}, Warnings: &warnings})
		_, isAdopted, err := Get(v, "newer")
		require.NoError(t, err)
		require.False(t, isAdopted)
		return NextNumber(v, 1), warnings
	}

	other.Now += uint64(time.Hour.Milliseconds())
	other.Apply(KindAllocate, (&Allocation{Element: 1, N: 5}).Encode())
	next, warnings := restoreBeside()
	require.Greater(t, next, jumpedTo+5)
	require.Less(t, next, jumpedTo+jumpedTo/10)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "newer (70)")

	other.Apply(KindAllocate, (&Allocation{Element: 1, N: 1e9}).Encode())
	next, _ = restoreBeside()
	require.Greater(t, next, jumpedTo+5+1e9)
}
