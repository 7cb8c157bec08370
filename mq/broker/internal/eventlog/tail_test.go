package eventlog

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/logtail"
)

func TestTheTailReportsMessagesThatWereRemovedBeforeItReadThem(t *testing.T) {
	log := newPlainLog(t)
	stream, err := log.js.Stream(t.Context(), "log")
	require.NoError(t, err)
	f := log.follower()
	now := time.Now()

	// publish adds three messages while the reader has no consumer.
	publish := func() {
		f.tail.markAllStale()
		for range 3 {
			log.publish("NATS/1.0\r\n\r\n", "body")
		}
	}
	readMinuteLater := func() []logtail.Gap {
		now = now.Add(time.Minute)
		f.awaitCheck(now)
		require.NoError(t, f.err)
		return f.tail.take(now, 1<<20).Missed
	}
	requireMissed := func() {
		t.Helper()
		want := []logtail.Gap{{Topic: "log", From: now}}
		require.Equal(t, want, readMinuteLater())
	}

	publish()
	require.Empty(t, readMinuteLater())

	publish()
	require.NoError(t, stream.DeleteMsg(t.Context(), 5))
	requireMissed()

	publish()
	require.NoError(t, stream.Purge(t.Context(), jetstream.WithPurgeKeep(1)))
	requireMissed()

	require.NoError(t, stream.Purge(t.Context()))
	require.Empty(t, readMinuteLater(), "it had read those")

	publish()
	require.NoError(t, log.js.DeleteStream(t.Context(), "log"))
	requireMissed()
}

func TestTheTailReportsBufferedMessagesOfADeletedStream(t *testing.T) {
	log := newPlainLog(t)
	f := log.follower()
	now := time.Now()
	f.currentAt = now
	log.publish("NATS/1.0\r\n\r\n", "body")
	f.awaitCheck(now)

	require.NoError(t, log.js.DeleteStream(t.Context(), "log"))
	f.awaitCheck(now)
	require.Equal(t, []logtail.Gap{{Topic: "log", From: now}}, f.tail.take(now, 1<<20).Missed)
}

func (f *follower) awaitCheck(now time.Time) {
	f.tail.mu.Lock()
	done := f.startCheck(now)
	f.tail.mu.Unlock()
	<-done
}
