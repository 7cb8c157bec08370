package server_test

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/server"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/backup"
	"nekoq/services/backup/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// streamOutage is a JetStream in which the nodes of one stream can be down.
type streamOutage struct {
	backup.Streams
	down atomic.Bool
}

func (s *streamOutage) ListStreams(context.Context) ([]api.Stream, []string, error) {
	if s.down.Load() {
		return nil, []string{"orders"}, nil
	}
	return nil, nil, nil
}

func TestIncompleteScheduledBackupRaisesAnAlert(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dir, js := t.TempDir(), &streamOutage{}
		s := startAlertSite(t, func(cfg *configs.Config) {
			cfg.Backup.Dir, cfg.Backup.Every, cfg.Backup.Keep = dir, 10*time.Minute, 1
			cfg.Services.Pipelines, cfg.Alerts.Interval = false, 10*time.Second
		})
		files := func() []api.File { return insist(s, &api.List, &api.ListRequest{}).Files }
		time.Sleep(time.Minute)
		complete := files()[0]

		// The list takes the service's lock, which orders this write before the schedule's next read.
		server.Find[*backup.Service](s.app).Streams = func() backup.Streams { return js }
		require.Len(t, files(), 1)
		s.declare("alerts")
		s.set("backups", alertsapi.Rule{On: alertsapi.BackupFailed, Topic: "alerts"})

		// Two periods pass, with a retry in between.
		js.down.Store(true)
		time.Sleep(21 * time.Minute)
		require.Contains(t, s.awaitAlert("backups", alertsapi.Firing, "").Text, "orders")
		require.Contains(t, s.get("/v1/system/attention"), "backup.allow_incomplete")
		require.Contains(t, s.get("/metrics"), "\nnekoq_backup_failed 1")
		kept := files()
		require.Len(t, kept, 2)
		require.Equal(t, []string{"orders"}, kept[0].Manifest.LeftOut)
		require.Equal(t, complete, kept[1])

		// A retry within the period repairs it.
		js.down.Store(false)
		announced := *insist(s, &api.List, &api.ListRequest{}).Next
		time.Sleep(5 * time.Minute)
		s.awaitAlert("backups", alertsapi.Resolved, "")
		require.WithinDuration(t, announced, files()[0].Manifest.Taken, 15*time.Second, "the list names the time of the retry")
		require.Contains(t, s.get("/metrics"), "\nnekoq_backup_failed 0")
		require.Len(t, files(), 1)
		require.Empty(t, files()[0].Manifest.Omissions())
	})
}

func TestIncompleteBackupOfANodeWithoutNATS(t *testing.T) {
	data, dir := t.TempDir(), t.TempDir()
	sw, stop := startSwitch(t, data, nil)
	call(t, sw.Client(), &mq.SetTopic, &mq.SetTopicRequest{Topic: "events", TopicSpec: mq.TopicSpec{Kind: "log"}})
	stop()

	// The backup that is due at the start has the streams.
	sw, stop = startSwitch(t, data, func(cfg *configs.Config) { cfg.Backup.Dir = dir })
	files := func() []api.File { return call(t, sw.Client(), &api.List, &api.ListRequest{}).Files }
	wait.For(t, "the first backup", func() bool { return len(files()) > 0 })
	require.NotEmpty(t, files()[0].Manifest.Streams)
	stop()

	sw, _ = startSwitch(t, data, func(cfg *configs.Config) { cfg.NATS.Listen, cfg.Backup.Dir, cfg.Backup.Node = "", dir, "other" })
	before := files()
	_, err := client.Call(t.Context(), sw.Client(), &api.Save, &api.SaveRequest{})
	require.True(t, api.IsIncomplete(err), "%v", err)
	require.Equal(t, before, files())
	require.NotEmpty(t, call(t, sw.Client(), &api.Save, &api.SaveRequest{AllowIncomplete: true}).Manifest.Omissions())

	b, err := sw.Client().TakeBackup(t.Context(), client.BackupRequest{})
	require.NoError(t, err)
	defer b.Close()
	_, err = io.ReadAll(b)
	require.True(t, api.IsIncomplete(err), "%v", err)
	require.ErrorContains(t, err, "mq.nats.listen")

	for query, accepted := range map[string]bool{"": false, "?allow_incomplete=true": true, "?no_streams=true": true} {
		res, err := sw.HTTPClient().Get("http://nekoq/v1/system/backup" + query)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, accepted, res.StatusCode == http.StatusOK, query)
	}
}
