package upload

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/testkit/virtual"
)

func hour(n int) time.Time { return virtual.Start.Add(time.Duration(n) * time.Hour) }

// surveyOf has a full backup for each hour. As with backup.allow_incomplete, their names do not show what they lack.
func surveyOf(manifests ...api.Manifest) survey {
	s := survey{manifests: map[string]*api.Manifest{}, finishedAt: hour(len(manifests))}
	for i, m := range manifests {
		m.Taken = hour(i)
		b := backuprepo.Base{Index: uint64(i + 1), Time: m.Taken}
		s.intact.Bases = append(s.intact.Bases, b)
		s.manifests[b.Name()] = &m
	}
	return s
}

var (
	withOrders    = api.Manifest{Streams: []api.Stream{{Name: "ORDERS"}}}
	withoutOrders = api.Manifest{LeftOut: []string{"ORDERS"}}
)

func TestPruningKeepsTheOnlyCopyOfAStream(t *testing.T) {
	for name, c := range map[string]struct {
		survey  survey
		expired int
	}{
		"complete":    {surveyOf(withOrders, withOrders, withOrders), 2},
		"left out":    {surveyOf(withOrders, withOrders, withoutOrders, withoutOrders), 1},
		"deleted":     {surveyOf(withOrders, withoutOrders, api.Manifest{}), 2},
		"never saved": {surveyOf(api.Manifest{}, withoutOrders, withoutOrders), 2},
	} {
		plan, ok := planPrune(c.survey, hour(10), hour(11))
		require.True(t, ok, name)
		require.Len(t, plan.expired, c.expired, name)
	}
}

func TestTheStatusSaysHowOldTheStreamsAre(t *testing.T) {
	var status api.Status
	s := surveyOf(withOrders, withoutOrders)
	s.describe(&status, true /* isCurrent */)
	require.Equal(t, &api.StreamAges{AsOf: hour(1), Older: []api.OlderStream{{Name: "ORDERS", AsOf: hour(0)}}}, status.Streams)

	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		file, err := f.uploader.Upload(t.Context(), false /* allowIncomplete */)
		require.NoError(t, err)
		require.Equal(t, &api.StreamAges{AsOf: file.Manifest.Taken}, f.status().Streams)

		f.restart()
		require.Equal(t, &api.StreamAges{AsOf: file.Manifest.Taken}, f.status().Streams)
	})
}
