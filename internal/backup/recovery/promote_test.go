package recovery

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// newStandby returns the directory of a standby that has caught up once.
func (o *original) newStandby() string {
	ctx := o.t.Context()
	dir := o.t.TempDir()
	require.NoError(o.t, o.tool.prepareStandby(ctx, dir, o.url, "", o.repo.Keys))
	require.NoError(o.t, o.tool.withStandby(ctx, dir, "", nil, func(s *standby) error { return s.catchUp(ctx, false /* thorough */) }))
	return dir
}

func (o *original) marker() string {
	standby, err := o.repo.PromotedStandby(o.t.Context())
	require.NoError(o.t, err)
	return standby
}

var errDeclined = errors.New("declined")

func decline([]string) error { return errDeclined }

func TestAPromotionAfterAHandoverAsksNothing(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	o.write("a")
	o.apply(state.SetSite(state.SiteActive, state.SiteHandingOver))
	o.apply(state.SetSite(state.SiteHandingOver, state.SiteHandedOver))
	o.uploadLog(2, 4)

	status, err := o.tool.Promote(t.Context(), dir, nil, decline)
	require.NoError(t, err)
	require.Equal(t, status.ID, o.marker())
	o.requireRestored(dir, "a", state.SiteActive)
}

func TestAPromotionWithLossesNeedsAConfirmation(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	_, err := o.tool.Promote(t.Context(), dir, nil, decline)
	require.ErrorIs(t, err, errDeclined)
	require.Empty(t, o.marker())

	status, err := o.tool.Promote(t.Context(), dir, nil, func([]string) error {
		o.write("a") // while the operator thinks
		o.uploadLog(2, 2)
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, status.ID, o.marker())
	o.requireRestored(dir, "a", state.SiteHeld)
}

func TestAPromotionAsksAgainIfTheHandoverIsUndoneMeanwhile(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	o.handOver()
	require.NoError(t, o.repo.MarkPromoted(t.Context(), "other")) // a reason to ask

	var questions []string
	_, err := o.tool.Promote(t.Context(), dir, nil, func(losses []string) error {
		questions = append(questions, losses[0])
		if len(questions) == 1 {
			o.apply(state.SetSite(state.SiteHandedOver, state.SiteActive))
			o.uploadLog(4, 4)
		}
		return nil
	})
	require.NoError(t, err)
	require.Len(t, questions, 2)
	require.Contains(t, questions[1], "There was no handover")
}

func TestAPromotionNamesALaterCluster(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	for id, index := range map[string]uint64{"earlier": 0, "recovered": 9} {
		require.NoError(t, o.repo.Store.Put(t.Context(), id+"/"+baseAt(index).Name(), strings.NewReader("x"), 1))
	}
	require.Contains(t, o.promoteAnyway(dir), "as after a recovery or a restore: recovered.")
}

func TestOnlyACurrentStandbyLosesNothing(t *testing.T) {
	for want, change := range map[string]func(*Standby){
		"no process follows":   func(s *Standby) { s.Following = false },
		"no response":          func(s *Standby) { s.Error = "no response" },
		"may have been undone": func(s *Standby) { s.HandoverSeen = minute(5) },
	} {
		s := Standby{Following: true, Moment: minute(5), HandedOver: true, HandoverSeen: minute(6), Base: baseAt(5).Name()}
		s.HandedOverAt = minute(5)
		s.FetchedHandover = minute(5)
		s.Manifest.Taken = minute(5)
		require.True(t, s.losesNothing(minute(6)))

		change(&s)
		require.False(t, s.losesNothing(minute(6)), want)
		require.ErrorContains(t, s.Check(), want)
	}
}

func TestAStandbyPassesAGapWithAFullBackup(t *testing.T) {
	o := newOriginal(t)
	dir := o.newStandby()
	o.write("ab")
	o.uploadFull()
	o.write("c")
	o.uploadLog(3, 4)

	_, err := o.tool.Promote(t.Context(), dir, nil, func([]string) error { return nil })
	require.NoError(t, err)
	o.requireRestored(dir, "abc", state.SiteHeld)
}

func TestAnAssessmentNamesEachLoss(t *testing.T) {
	failure := errs.New(errs.Unavailable, "no response")
	for want, cause := range map[string]func(*Standby, *findings){
		"cannot be told to stop":         func(_ *Standby, f *findings) { f.storeErr = failure },
		"cannot be read to its end":      func(_ *Standby, f *findings) { f.readErr = failure },
		"Another standby":                func(_ *Standby, f *findings) { f.promoted = "other" },
		"may have been promoted":         func(_ *Standby, f *findings) { f.promoted = unknownStandby },
		"lacks a package":                func(_ *Standby, f *findings) { f.lackingPackages = []string{"a package"} },
		"differs from the old cluster's": func(s *Standby, _ *findings) { s.Diverged = true },
		"(2m0s ago; store revision 7)":   func(s *Standby, _ *findings) { s.HandedOver = false },
		"may lack the streams":           func(s *Standby, _ *findings) { s.FetchedHandover = minute(1) },
		"and are lost: ORDERS":           func(s *Standby, _ *findings) { s.dropStreams([]string{"ORDERS"}) },
		"no node responded: ORDERS":      func(s *Standby, _ *findings) { s.Manifest.LeftOut = []string{"ORDERS"} },
	} {
		status := Standby{ID: "this", Moment: minute(5), Index: 5, Revision: 7, HandedOver: true, Base: baseAt(5).Name()}
		status.HandedOverAt = minute(5)
		status.FetchedHandover = minute(5)
		status.Manifest.Taken = minute(4)
		found := findings{promoted: "this"}
		cause(&status, &found)

		losses := newAssessment(&status, found, minute(7)).losses
		require.Contains(t, losses[0], want)
		if found.storeErr != nil || found.readErr != nil {
			require.Len(t, losses, 2, want)
			require.Contains(t, losses[1], "may have been undone")
			require.Contains(t, losses[1], "after 2026-01-01T00:05:00.000Z (store revision 7) would then be lost, so the new cluster is held")
		} else if status.hasFetchedHandover() {
			require.Len(t, losses, 1, want)
		} else {
			require.Equal(t, []string{"JetStream streams return to the full backup of 2026-01-01T00:04:00.000Z (3m0s old)."}, losses[1:], want)
		}
	}
}
