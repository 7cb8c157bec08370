package recovery

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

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
