package recovery

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

func TestAPromotionChecksForRoomBeforeItStopsTheOldSite(t *testing.T) {
	o := newOriginalWithStreams(t)
	o.uploadStreams(api.Manifest{}, streamA)
	dir := o.newStandby()
	o.fetch(dir, true /* bulk */)
	status, err := ReadStandby(dir)
	require.NoError(t, err)
	status.Streams[0].Bytes = 1 << 60
	require.NoError(t, status.save(dir))

	_, err = o.tool.Promote(t.Context(), dir, nil, func([]string) error { return nil })
	require.True(t, errs.Has(err, errs.StorageFull), err)
	require.NotContains(t, err.Error(), "has been stopped")
	require.Empty(t, o.marker())
}

func TestTheSizeOfASpoolCountsItsMessages(t *testing.T) {
	const payload = 1 << 20
	change := logtail.Change{Messages: []logtail.Message{{Data: make([]byte, payload)}}}
	err := withSpool(t.TempDir(), 0, false /* durable */, func(s *spool) error {
		require.NoError(t, s.add(segment(1, 1), &backuprepo.EventLogs{Changes: []logtail.Change{change}}))
		size, err := s.size()
		require.InEpsilon(t, payload, size, 0.01)
		return err
	})
	require.NoError(t, err)
}

func TestAPromotionThatFailsAfterItsMarkerSaysSoAndLeavesNoPartialCopy(t *testing.T) {
	o := newOriginalWithStreams(t)
	base := o.uploadStreams(api.Manifest{}, streamA, api.Stream{Name: "rejected"})
	dir := o.newStandby()

	_, err := o.tool.Promote(t.Context(), dir, nil, func(losses []string) error {
		if strings.Contains(losses[0], "cannot be restored") {
			require.DirExists(t, streamsOf(dir, base.Name()))
			return errDeclined
		}
		return nil
	})
	require.ErrorContains(t, err, "The old site has been stopped")
	require.NoDirExists(t, streamsOf(dir, base.Name()))

	_, err = o.tool.Promote(t.Context(), dir, nil, decline)
	require.ErrorContains(t, err, "The old site has been stopped")
	o.promoteAnyway(dir)
	require.Equal(t, "A@2", streamsIn(dir))
}
