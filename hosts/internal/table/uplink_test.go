package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

func (f *fleet) uplink() *Uplink {
	view := f.machine.View()
	defer view.Release()
	u, err := GetUplink(view)
	require.NoError(f.t, err)
	return u
}

func TestRestoreDetachesAndChangesTheID(t *testing.T) {
	f := newFleet(t)
	restore := func() { require.Nil(t, f.applyCommand(state.Restored(time.Unix(0, f.now), 1000)).Err) }
	restore()
	require.Equal(t, &Uplink{}, f.uplink())

	f.applyCommand(command.Command{Kind: KindSetTreeID, Payload: record.Encode(&Seed{Text: "seed"})})
	f.must(KindAttach, &Parent{Name: "eu", Secret: "sealed"})
	before := f.uplink()
	restore()

	after := f.uplink()
	require.Equal(t, &Uplink{ID: after.ID, Restored: true}, after)
	require.NotEqual(t, before.ID, after.ID)
	require.Len(t, after.ID, len(before.ID))
}

func TestLosslessRestoreStaysAttached(t *testing.T) {
	f := newFleet(t)
	f.applyCommand(command.Command{Kind: KindSetTreeID, Payload: record.Encode(&Seed{Text: "seed"})})
	f.must(KindAttach, &Parent{Name: "eu", Secret: "sealed"})
	before := f.uplink()

	_, err := f.machine.FinishRestore(state.Restoration{Taken: time.Unix(0, f.now), Now: time.Unix(0, f.now), Lossless: true}, 0)
	require.NoError(t, err)
	require.Equal(t, before, f.uplink())
}

func TestUplinkChangesBelongToOneEnrolment(t *testing.T) {
	f := newFleet(t)
	f.must(KindAttach, &Parent{Name: "eu", Secret: "first"})
	first := f.uplink().Parent
	f.must(KindAttach, &Parent{Name: "eu", Secret: "first"})
	require.Equal(t, first, f.uplink().Parent)
	require.Equal(t, errs.Conflict, errs.CodeOf(f.apply(KindAttach, &Parent{Name: "eu", Secret: "second"}).Err))

	require.Nil(t, f.applyCommand(command.Command{Kind: KindDetach}).Err)
	f.must(KindAttach, &Parent{Name: "eu", Secret: "second"})
	f.must(KindUpdateUplink, &Parent{Revision: first.Revision, Ancestors: []string{"stale"}})
	require.Empty(t, f.uplink().Parent.Ancestors)

	f.must(KindUpdateUplink, &Parent{Revision: f.uplink().Parent.Revision, Ancestors: []string{"root"}})
	require.Equal(t, []string{"root"}, f.uplink().Parent.Ancestors)
}

// uplinkSamples are for TestFormats. revision is the one that their KindAttach gets.
func uplinkSamples(revision uint64) []formats.Command {
	return []formats.Command{
		{Kind: KindSetTreeID, Payload: record.Encode(&Seed{Text: "seed"})},
		sampleOf(KindAttach, &Parent{Name: "eu", Secret: "sealed", Connection: []byte("{}"), Ancestors: []string{"old"}, Revision: 1, Attached: 2}),
		sampleOf(KindUpdateUplink, &Parent{Revision: revision, Connection: []byte(`{"host":"eu"}`), Ancestors: []string{"root", "parent"}}),
		{Kind: KindDetach},
	}
}

func TestEachUplinkSampleChangesTheRow(t *testing.T) {
	f := newFleet(t)
	view := f.machine.View()
	revision := view.Revision() + 2
	view.Release()

	for _, sample := range uplinkSamples(revision) {
		before := f.uplink()
		require.Nil(t, f.applyCommand(command.Command{Kind: sample.Kind, Payload: sample.Payload}).Err)
		require.NotEqual(t, before, f.uplink())
	}
}
