package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

func verifyMachine(t *testing.T, m *meter.Machine, known Head) VerifyResult {
	v := m.View()
	defer v.Release()
	result, err := Verify(v, known)
	require.NoError(t, err)
	return result
}

func TestRestoreSkipsNumbersWithoutBreakingTheChain(t *testing.T) {
	m := meter.Open(t, register)
	floor := state.SetClusterVersion(clusterversion.Floor)
	m.Apply(floor.Kind, floor.Payload)
	m.Apply(kindChange, []byte("\x03a"))
	before := verifyMachine(t, m, Head{})

	now := time.UnixMilli(int64(m.Now))
	_, err := m.FinishRestore(state.Restoration{Taken: now, Now: now}, 0)
	require.NoError(t, err)
	m.Apply(kindChange, []byte("\x01b"))

	after := verifyMachine(t, m, before.Head)
	require.Zero(t, after.Broken, after.Reason)
	require.Equal(t, before.Lines+3, after.Lines)

	// An exporter has seen more lines of the original than the backup has.
	lost := before.Last + 1000
	v := m.View()
	defer v.Release()
	var actions []string
	require.NoError(t, ScanOldestFirst(v, lost, func(l *Line) bool {
		actions = append(actions, l.Action)
		return true
	}))
	require.Equal(t, []string{skipAction, "restore", state.SetAction(false)}, actions)
	require.Contains(t, verifyMachine(t, m, Head{Line: lost}).Reason, "a restore has lost")

	m.Apply(kindTamper, record.AppendUints(nil, before.First, 0))
	require.NotZero(t, verifyMachine(t, m, Head{}).Broken, "the block before the skipped numbers is missing")
}
