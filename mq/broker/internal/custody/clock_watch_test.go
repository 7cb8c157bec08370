package custody

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/services/console"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
)

// watched is a standalone server with a ClockWatch, whose clock the test sets.
type watched struct {
	*ClockWatch
	t        *testing.T
	clock    *fakeclock.Clock
	instance *embedded.Instance
}

func startWatched(t *testing.T) *watched {
	log := slog.New(slog.DiscardHandler)
	store := t.TempDir()
	srv, err := startTemporary(&server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: store}, log)
	require.NoError(t, err)
	t.Cleanup(srv.Close)
	js, err := jetstream.New(srv.conn)
	require.NoError(t, err)

	w := &watched{t: t, clock: fakeclock.New(time.Now())}
	w.instance = &embedded.Instance{Server: srv.Server, Conn: srv.conn, JetStream: js, Files: embedded.Files{StoreDir: store}}
	w.ClockWatch = NewClockWatch(ClockDeps{NodeID: "n1", Folder: t.TempDir(), ServerTime: w.clock.Now, ClusterTime: w.clock, Logger: log})
	return w
}

// search looks often enough for one search, and returns the notices.
func (w *watched) search() []console.Notice {
	for range searchEvery {
		w.look(w.t.Context(), w.instance)
	}
	return w.Rule().Judge(w.t.Context())
}

// restore creates the stream "s" with messages whose times have these offsets from now.
func (w *watched) restore(offsets ...time.Duration) jetstream.Stream {
	t := w.t
	var content bytes.Buffer
	snapshot := natsserver.NewSnapshotWriter(&content)
	state := server.StreamState{Msgs: uint64(len(offsets)), Bytes: 1000, FirstSeq: 1, LastSeq: uint64(len(offsets))}
	require.NoError(t, snapshot.WriteState(state))
	for i, offset := range offsets {
		require.NoError(t, snapshot.Write(&natsserver.Entry{Subject: "s", Sequence: uint64(i + 1), Time: time.Now().Add(offset).UnixNano(), Data: []byte("x")}))
	}
	require.NoError(t, snapshot.Close())

	config := server.StreamConfig{Name: "s", Subjects: []string{"s"}, Storage: server.FileStorage, MaxAge: time.Hour}
	write, err := natsserver.Over(w.instance.Conn).BeginRestore(t.Context(), &server.JSApiStreamRestoreRequest{Config: config, State: state})
	require.NoError(t, err)
	require.NoError(t, write(content.Bytes()))
	require.NoError(t, write(nil))

	stream, err := w.instance.JetStream.Stream(t.Context(), "s")
	require.NoError(t, err)
	return stream
}

// deliver leaves all messages of the stream unacknowledged, and waits until the consumer has stored that.
func (w *watched) deliver(stream jetstream.Stream) {
	consumer, err := stream.CreateConsumer(w.t.Context(), jetstream.ConsumerConfig{Durable: "c", AckWait: time.Hour})
	require.NoError(w.t, err)
	count := int(stream.CachedInfo().State.Msgs)
	for range count {
		_, err := consumer.Next()
		require.NoError(w.t, err)
	}
	wait.For(w.t, "the deliveries are stored", func() bool { return len(w.waits()) == count })
}

// waits returns when the wait for each acknowledgement began, by sequence.
func (w *watched) waits() map[uint64]time.Time {
	waits := map[uint64]time.Time{}
	for _, p := range natsserver.PendingMessages(w.instance.StoreDir, "s") {
		waits[p.Sequence] = p.Since
	}
	return waits
}

func TestMessagesFromTheFutureAreNamedUntilTheyAreDeleted(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	stream := w.restore(-time.Minute, -time.Minute, 2*time.Hour, 2*time.Hour, 2*time.Hour)
	w.search()
	for range 10 {
		_, err := w.instance.JetStream.Publish(t.Context(), "s", nil)
		require.NoError(t, err)
	}

	notices := w.search()
	require.Len(t, notices, 1)
	require.Contains(t, notices[0].Text, "Messages 3 to 5 of stream s")

	// After a restart, only the file knows where they are.
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	w.deps.Running, w.deps.Clock = noServer{}, w.clock
	w.ClockWatch = NewClockWatch(w.deps)
	w.Run(stopped)
	require.NoError(t, stream.DeleteMsg(t.Context(), 5))
	require.Contains(t, w.search()[0].Text, "Messages 3 to 4 of stream s")

	require.NoError(t, stream.DeleteMsg(t.Context(), 3))
	require.NoError(t, stream.DeleteMsg(t.Context(), 4))
	require.Empty(t, w.search())
}

type noServer struct{ embedded.Locator }

func (noServer) CurrentInstance() *embedded.Instance { return nil }

func TestTheNoticeEndsWhenTheFutureHasCome(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	w.restore(2*time.Hour, 0)
	require.Contains(t, w.search()[0].Text, "Messages 1 to 1 of stream s")

	w.clock.Advance(2 * time.Hour)
	require.Empty(t, w.search())
}

func TestAckWaitsDoNotBeginInTheFuture(t *testing.T) {
	t.Parallel()
	w := startWatched(t)
	w.deliver(w.restore(-30*time.Minute, 2*time.Hour))
	before := w.waits()
	require.WithinDuration(t, time.Now().Add(2*time.Hour), before[2], 10*time.Minute)

	w.search()
	wait.For(t, "the wait for the message from the future begins now", func() bool { return w.waits()[2].Before(time.Now()) })
	require.Equal(t, before[1], w.waits()[1])

	w.clock.Step(3 * time.Hour)
	w.search()
	w.clock.Step(-3 * time.Hour)
	w.search()
	wait.For(t, "all waits begin again after a step back", func() bool { return w.waits()[1].After(before[1]) })
}

func TestTimersAreResetOnlyWhenAClockCatchesUp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		steps   []time.Duration
		updates int
	}{
		"it was behind":       {steps: []time.Duration{-time.Hour, time.Hour}, updates: 1},
		"it may be ahead now": {steps: []time.Duration{time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			w := startWatched(t)
			w.restore(0)
			updates, err := w.instance.Conn.SubscribeSync("$JS.API.STREAM.UPDATE.s")
			require.NoError(t, err)

			w.search()
			for _, step := range c.steps {
				w.clock.Step(step)
				w.search()
			}
			require.NoError(t, w.instance.Conn.Flush())
			count, _, err := updates.Pending()
			require.NoError(t, err)
			require.Equal(t, c.updates, count)
		})
	}
}
