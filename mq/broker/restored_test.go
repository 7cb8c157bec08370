package broker_test

import (
	"io"
	"strconv"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/internal/natsserver"
	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func TestReadingBeyondTheEndOfALogFails(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(n, &api.Publish, publication("events", "a"))
	require.EqualValues(t, 2, call(n, &api.ReadLog, &api.LogRequest{Topic: "events", From: 2}).Next)

	for _, wait := range []time.Duration{0, time.Minute} {
		_, err := client.Call(t.Context(), n.client, &api.ReadLog, &api.LogRequest{Topic: "events", From: 3, Wait: operation.Duration(wait)})
		require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
		require.ErrorContains(t, err, `position 3 is beyond the end of event log "events", whose next message gets position 2`)
	}
}

func TestARestoredLogSkipsItsLostPositions(t *testing.T) {
	t.Parallel()
	original := startNode(t, server.Deps{}, nil)
	call(original, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(original, &api.Publish, publication("events", "kept"))
	backup, err := original.client.TakeBackup(t.Context(), client.BackupRequest{})
	require.NoError(t, err)
	defer backup.Close()
	dir := t.TempDir()
	_, err = server.Recovery(io.Discard, nil, nil).RestoreFile(t.Context(), backup, dir, recovery.Options{Hold: true})
	require.NoError(t, err)

	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.Node.DataDir = dir })
	reader := &api.LogRequest{Topic: "events", From: 21}
	require.EqualValues(t, 21, call(n, &api.ReadLog, reader).Next)
	id := call(n, &api.Publish, publication("events", "new")).IDs[0]
	page := call(n, &api.ReadLog, reader)
	require.Len(t, page.Messages, 1)
	require.Equal(t, id, strconv.FormatUint(page.Next-1, 10))
	require.Len(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "events"}).Messages, 2)

	// The server would run out of memory for these.
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	stream, err := js.Stream(t.Context(), "events")
	require.NoError(t, err)
	_, err = stream.Info(t.Context(), jetstream.WithDeletedDetails(true))
	require.ErrorContains(t, err, "deleted_details: stream events has")
	mirror := jetstream.StreamConfig{Name: "copy", Storage: jetstream.MemoryStorage, Mirror: &jetstream.StreamSource{Name: "events"}}
	_, err = js.CreateStream(t.Context(), mirror)
	require.ErrorContains(t, err, "use file storage")
	var restore natsd.JSApiStreamRestoreRequest
	require.NoError(t, natsserver.Snapshot{Conn: js.Conn(), Stream: "events"}.Take(t.Context(),
		func(req *natsd.JSApiStreamRestoreRequest) error { restore = *req; return nil },
		func([]byte) error { return nil }))
	restore.Config = natsd.StreamConfig{Name: "copy", Storage: natsd.MemoryStorage}
	_, err = natsserver.Over(js.Conn()).BeginRestore(t.Context(), &restore)
	require.ErrorContains(t, err, "storage: the snapshot has")

	// Without a gap, they work.
	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeKeep(1)))
	_, err = stream.Info(t.Context(), jetstream.WithDeletedDetails(true))
	require.NoError(t, err)
	_, err = js.CreateStream(t.Context(), mirror)
	require.NoError(t, err)
}
