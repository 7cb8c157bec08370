package server_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	mq "nekoq/mq/api"
	"nekoq/services/backup/api"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// loggingSite is a cluster with event logs, on the real clock as NATS needs.
type loggingSite struct{ *uploading }

func startLoggingSite(t *testing.T, changes ...func(*configs.Config)) loggingSite {
	withNATS := func(cfg *configs.Config) {
		cfg.NATS.Listen = ports.Addr(t)
		cfg.NATS.Routes.Listen = ports.Addr(t)
	}
	return loggingSite{startUploading(t, 1, append(changes, withNATS)...)}
}

func (s loggingSite) createLog(topic string) {
	call(s.t, s.c, &mq.SetTopic, &mq.SetTopicRequest{Topic: topic, TopicSpec: mq.TopicSpec{Kind: "log"}})
}

func (s loggingSite) changeLog(topic string, keepMessages int64) {
	old := call(s.t, s.c, &mq.GetTopic, &mq.GetTopicRequest{Topic: topic})
	req := &mq.SetTopicRequest{Topic: topic, TopicSpec: mq.TopicSpec{Kind: "log", KeepMessages: keepMessages}}
	req.IfRevision = &old.Revision
	call(s.t, s.c, &mq.SetTopic, req)
}

// publish appends a message for each letter.
func (s loggingSite) publish(topic, letters string) {
	for _, letter := range strings.Split(letters, "") {
		message := mq.NewMessage{Key: "key." + letter, Headers: mq.Headers{{Name: "Letter", Value: letter}}, Content: mq.ContentOf([]byte(letter))}
		call(s.t, s.c, &mq.Publish, &mq.PublishRequest{Topic: topic, Messages: []mq.NewMessage{message}})
	}
}

// awaitUpload returns a moment after all that has happened, once the store can restore that.
func (s loggingSite) awaitUpload() time.Time {
	var moment time.Time
	for range 2 { // only a whole segment has the changes that are no messages
		moment = time.Now()
		wait.For(s.t, "the upload", func() bool {
			s.put("later")
			status := s.status()
			logs := status.EventLogs
			keepsUp := logs != nil && len(logs.Behind) == 0 && !logs.Gap
			return keepsUp && len(status.Periods) > 0 && status.Periods[len(status.Periods)-1].To.After(moment)
		})
	}
	return time.Now()
}

func readLog(t *testing.T, c *client.Client, topic string) []mq.Message {
	return call(t, c, &mq.ReadLog, &mq.LogRequest{Topic: topic}).Messages
}

// requireLogs checks the letters of each event log in a restored directory, and that each takes messages.
func (s loggingSite) requireLogs(restored *api.Restored, want map[string]string) (messages map[string][]mq.Message) {
	s.t.Helper()
	require.Empty(s.t, restored.Incomplete)
	n := nodes.Local(s.t, func(cfg *configs.Config) {
		cfg.Node.ID = "copy"
		cfg.Node.DataDir = restored.Dir
		cfg.NATS.Listen = ports.Addr(s.t)
	})
	defer n.Stop()
	c := nodes.Connect(s.t, client.Config{Endpoints: []string{n.Config.Native.Listen}, NoDiscovery: true, Token: s.cluster.Token})
	defer c.Close()

	got := map[string]string{}
	messages = map[string][]mq.Message{}
	for _, stream := range restored.Streams {
		got[stream.Name] = ""
		messages[stream.Name] = readLog(s.t, c, stream.Name)
		for _, m := range messages[stream.Name] {
			got[stream.Name] += string(m.Bytes())
		}
		call(s.t, c, &mq.Publish, &mq.PublishRequest{Topic: stream.Name, Messages: []mq.NewMessage{{Content: mq.ContentOf([]byte("new"))}}})
	}
	require.Equal(s.t, want, got)
	return messages
}

func (s loggingSite) requireLogsAt(at recovery.Moment, want map[string]string) map[string][]mq.Message {
	s.t.Helper()
	restored, err := s.restore(at)
	require.NoError(s.t, err)
	return s.requireLogs(restored, want)
}

func TestEventLogsReturnToTheMomentOfTheKeys(t *testing.T) {
	t.Parallel()
	s := startLoggingSite(t)
	for _, topic := range []string{"kept", "deleted", "again", "trimmed"} {
		s.createLog(topic)
		s.publish(topic, "ab")
	}
	call(t, s.c, &api.Upload, &api.SaveRequest{})
	follower := s.startStandby()

	s.createLog("new")
	s.publish("new", "n")
	s.publish("kept", "c")
	_, insideSegment := s.put("between")
	wait.For(t, "a later time", func() bool { return time.Now().After(insideSegment) })
	s.publish("kept", "d")
	s.publish("deleted", "c")
	s.awaitUpload()

	// The revision of the deletion follows that of the last key, with only messages in between.
	s.publish("trimmed", "cd")
	revision, _ := s.put("last")
	s.publish("kept", "e")
	call(t, s.c, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "deleted"})
	call(t, s.c, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "again"})
	s.createLog("again")
	s.publish("again", "x")
	s.changeLog("trimmed", 1)
	s.changeLog("trimmed", 0)
	end := s.awaitUpload()

	s.requireLogsAt(recovery.Moment{At: insideSegment}, map[string]string{"kept": "abc", "deleted": "ab", "again": "ab", "trimmed": "ab", "new": "n"})
	before, err := s.restore(recovery.Moment{BeforeRevision: revision + 1})
	require.NoError(t, err)
	require.Contains(t, before.Streams, api.Stream{Name: "deleted", Messages: 3, Bytes: before.Streams[1].Bytes})
	require.Contains(t, before.Streams, api.Stream{Name: "kept", Messages: 5, Bytes: before.Streams[2].Bytes})

	newest := map[string]string{"kept": "abcde", "again": "x", "trimmed": "d", "new": "n"}
	messages := s.requireLogsAt(recovery.Moment{}, newest)
	require.Equal(t, readLog(t, s.c, "kept"), messages["kept"], "positions, times, keys and headers")
	_, err = s.verify()
	require.NoError(t, err)

	// The standby needs no store.
	s.put("after the end")
	wait.For(t, "the standby", func() bool { return follower.read().Check() == nil && follower.read().Moment.After(end) })
	s.first.Stop()
	require.NoError(t, os.Rename(s.dir, s.dir+".away"))
	promoted, err := follower.promote(true /* accept */)
	require.NoError(t, err)
	s.requireLogs(promoted.Promoted, newest)
}

func TestAnEventLogThatARestoreHasLostStartsAboveItsOldPositions(t *testing.T) {
	t.Parallel()
	s := startLoggingSite(t)
	call(t, s.c, &api.Upload, &api.SaveRequest{})
	before := s.awaitUpload()
	s.createLog("late")
	s.publish("late", "abc")
	require.Equal(t, "1", readLog(t, s.c, "late")[0].ID, "the original was never restored")
	s.awaitUpload()

	restored, err := s.restore(recovery.Moment{At: before})
	require.NoError(t, err)
	n := nodes.Local(t, func(cfg *configs.Config) {
		cfg.Node.ID = "copy"
		cfg.Node.DataDir = restored.Dir
		cfg.NATS.Listen = ports.Addr(t)
	})
	c := nodes.Connect(t, client.Config{Endpoints: []string{n.Config.Native.Listen}, NoDiscovery: true, Token: s.cluster.Token})
	copied := loggingSite{&uploading{t: t, c: c}}

	copied.createLog("late")
	copied.publish("late", "x")
	copied.changeLog("late", 10)
	copied.publish("late", "y")
	require.Len(t, call(t, c, &mq.ReadLog, &mq.LogRequest{Topic: "late", From: 4}).Messages, 2)
}

func TestEventLogsOfAnExternalClusterAreUploadedAcrossRestarts(t *testing.T) {
	t.Parallel()
	far := nodes.Local(t, func(cfg *configs.Config) { cfg.NATS.Listen = ports.Addr(t) })
	url := "nats://" + far.Config.NATS.Listen
	conn, err := nats.Connect(url)
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	publish := func(letters string) {
		for _, letter := range strings.Split(letters, "") {
			_, err := js.Publish(t.Context(), "scans.key", []byte(letter))
			require.NoError(t, err)
		}
	}

	s := startLoggingSite(t, func(cfg *configs.Config) { cfg.NATS.URL = url })
	s.createLog("scans")
	publish("abc")
	s.awaitUpload()
	fullBackups := s.objects("base")

	// The reader is hidden from the stream's users.
	stream, err := js.Stream(t.Context(), "scans")
	require.NoError(t, err)
	require.Zero(t, stream.CachedInfo().State.Consumers)

	// The next leader finds its position in the store.
	s.first.Stop()
	publish("de")
	s.first.Start()
	wait.For(t, "a leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.c.KV().Get(ctx, "k")
		return err == nil
	})
	s.awaitUpload()

	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(2)))
	require.NoError(t, stream.DeleteMsg(t.Context(), 3))
	s.awaitUpload()
	s.requireLogsAt(recovery.Moment{}, map[string]string{"scans": "bde"})
	require.Equal(t, fullBackups, s.objects("base"))
}
