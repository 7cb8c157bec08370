package replicas

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// bucket is the stream "s" on three nodes, of which n1 leads. It has 100 messages that are a minute old, and keeps
// them for an hour.
type bucket struct {
	*evidence
	offsets map[string]time.Duration
}

func newBucket() *bucket {
	b := &bucket{threeNodes("n1", "n2", "n3"), map[string]time.Duration{}}
	b.place(100, "n1", "n2", "n3")
	for _, c := range b.copies["s"] {
		c.RaftGroup = "group"
		c.Config.MaxAge = time.Hour
		c.State = server.StreamState{Msgs: 100, FirstSeq: 1, LastSeq: 100, FirstTime: b.now.Add(-time.Minute)}
	}
	return b
}

func (b *bucket) each(change func(streamCopy)) {
	for _, c := range b.copies["s"] {
		change(c)
	}
}

func (b *bucket) state(node int) *server.StreamState { return &b.copies["s"][node-1].State }

func (b *bucket) removeFirst(node int, count uint64) {
	b.state(node).FirstSeq += count
	b.state(node).Msgs -= count
}

// watch takes a survey each second, and returns the next step after the last.
func (b *bucket) watch(t *testing.T, seconds int, everySecond func(*bucket)) dropStep {
	for range seconds {
		b.now = b.now.Add(time.Second)
		b.clusterTime = b.now
		b.each(func(c streamCopy) { b.clocks[c.server] = b.now.Add(b.offsets[c.server]) })
		if everySecond != nil {
			everySecond(b)
		}
		b.compareCopies()
	}
	return b.planDrop(b.only(t))
}

func TestWhichReplicasAreOutdated(t *testing.T) {
	dropN3 := dropStep{lowerCount, "n3", "n1"}
	withoutMaxAge := func(c streamCopy) { c.Config.MaxAge = 0 }
	withTTLs := func(c streamCopy) { c.Config.MaxAge, c.Config.AllowMsgTTL = 0, true }

	// overwrite changes some keys. The survey sees each replica at another sequence.
	overwrite := func(b *bucket) {
		b.earlier = map[string]uint64{"s": b.state(1).LastSeq}
		last := b.state(1).LastSeq + 1000
		b.state(1).LastSeq, b.state(2).LastSeq, b.state(3).LastSeq = last, last-7, last-3
	}

	for name, c := range map[string]struct {
		change      func(*bucket)
		everySecond func(*bucket)
		seconds     int
		want        dropStep
	}{
		"all are equal": {change: func(*bucket) {}, everySecond: overwrite, seconds: 60},
		"one was emptied": {
			change: func(b *bucket) { b.removeFirst(3, 100) }, seconds: 3, want: dropN3,
		},
		"one of a busy stream has lost its start": {
			change: func(b *bucket) { b.removeFirst(3, 10) }, everySecond: overwrite, seconds: 3, want: dropN3,
		},
		"one has expired some TTLs": {
			change: func(b *bucket) { b.each(withTTLs); b.state(3).Msgs-- }, seconds: 11, want: dropN3,
		},
		"the clock of one is ahead in a busy stream": {
			change:      func(b *bucket) { b.each(withTTLs); b.state(3).Msgs -= 10; b.offsets["n3"] = time.Hour },
			everySecond: overwrite, seconds: 2, want: dropN3,
		},
		"one is damaged": {
			change: func(b *bucket) { b.each(withoutMaxAge); b.state(3).Msgs-- }, seconds: 11, want: dropN3,
		},
		"the leader was emptied": {
			change: func(b *bucket) { b.removeFirst(1, 100) }, seconds: 3, want: dropStep{moveLeader, "n1", "n2"},
		},
		"two were emptied": {
			change:  func(b *bucket) { b.removeFirst(1, 100); b.removeFirst(2, 100) },
			seconds: 11, want: dropStep{moveLeader, "n1", "n3"},
		},
		"one was emptied, and another is down": {
			change:  func(b *bucket) { b.removeFirst(3, 100); b.copies["s"] = slices.Delete(b.copies["s"], 1, 2) },
			seconds: 11, want: dropStep{moveConsumers, "n3", "n1"},
		},
		"a clock that is ahead has removed nothing": {change: func(b *bucket) { b.offsets["n3"] = time.Minute }, seconds: 60},
		"one has applied a purge first":             {change: func(b *bucket) { b.removeFirst(1, 100) }, seconds: 2},
		"one expires a little earlier": {
			change: func(b *bucket) { b.removeFirst(3, 4) },
			everySecond: func(b *bucket) {
				for node := 1; node <= 3; node++ {
					b.removeFirst(node, 1)
					b.state(node).FirstTime = b.now.Add(-time.Hour)
				}
			},
			seconds: 60,
		},
		"two have yet to expire what is due": {
			change: func(b *bucket) { b.removeFirst(3, 100); b.now = b.now.Add(2 * time.Hour) }, seconds: 60,
		},
		"the clock of the fullest is behind": {
			change:  func(b *bucket) { b.removeFirst(1, 100); b.removeFirst(2, 100); b.offsets["n3"] = -time.Hour },
			seconds: 60,
		},
		"one has regained a deleted message": {change: func(b *bucket) { b.state(1).Msgs--; b.state(2).Msgs-- }, seconds: 60},
		"one is being copied": {
			change: func(b *bucket) { *b.state(3) = server.StreamState{Msgs: 5, FirstSeq: 1, LastSeq: 5} }, seconds: 60,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBucket()
			c.change(b)
			require.Equal(t, c.want, b.watch(t, c.seconds, c.everySecond))
			if c.want.outdated != "" {
				require.NotContains(t, b.only(t).Current, c.want.outdated)
			}
		})
	}
}

func TestTheCountReturnsOnceTheClockIsRight(t *testing.T) {
	b := newBucket()
	b.each(func(c streamCopy) {
		c.Config.Replicas = 2
		c.Config.Metadata[replacingKey] = replacement{3, "n3", "group"}.String()
	})
	require.Equal(t, dropStep{evacuateAgain, "n3", "n1"}, b.watch(t, 1, nil))
	require.Zero(t, b.targetOf(b.only(t)))

	b.copies["s"] = b.copies["s"][:2]
	b.each(func(c streamCopy) { c.Cluster.Replicas = c.Cluster.Replicas[:1] })
	b.clocks["n3"] = b.clusterTime.Add(time.Hour)
	require.Zero(t, b.targetOf(b.only(t)))
	require.Equal(t, api.StreamUnderReplicated, b.only(t).State)

	b.clocks["n3"] = b.clusterTime
	require.Equal(t, 3, b.targetOf(b.only(t)))

	b.each(func(c streamCopy) { c.Config.Replicas = 1 })
	require.Equal(t, 1, b.targetOf(b.only(t)), "a client's count wins")
}

func TestAnEmptiedReplicaIsCopiedAgain(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	for _, emptied := range []string{"n1", "n2", "n3"} { // their order matters when JetStream lowers the count
		t.Run(emptied, func(t *testing.T) {
			t.Parallel()
			c := startTrio(t)
			c.fill(10)
			c.empty(emptied)
			srv := c.connect("n1")

			k := Keeper{Holds: &Holds{}, Log: slog.New(slog.DiscardHandler)}
			var suspicions map[replicaID]suspicion
			wait.NoError(t, "all replicas have all messages", func() error {
				e, _ := c.survey()
				e.logs = nil // the count is the user's
				e.now, e.clusterTime, e.suspicions = time.Now(), time.Now(), suspicions
				e.compareCopies()
				suspicions = e.suspicions
				streams := e.judge()
				k.dropOutdated(t.Context(), srv, e, streams)
				k.resize(t.Context(), srv, e, streams)

				complete := slices.DeleteFunc(slices.Clone(e.copies["s"]), func(c streamCopy) bool { return c.State.Msgs != 10 })
				require.GreaterOrEqual(t, len(complete), 2, "a complete replica was dropped")
				if len(complete) < 3 || streams[0].State != api.StreamHealthy {
					return fmt.Errorf("complete: %v", namesOf(complete))
				}
				require.NotContains(t, streams[0].detail.Config.Metadata, replacingKey)
				return nil
			})
		})
	}
}

// fill creates the stream "s", and waits until all its replicas have so many messages.
func (c *trio) fill(messages uint64) {
	js := c.connect("n1").JetStream
	wait.NoError(c.t, "the stream is created", func() error {
		_, err := js.CreateStream(c.t.Context(), jetstream.StreamConfig{Name: "s", Replicas: 3, MaxAge: time.Hour})
		return err
	})
	for i := range messages {
		wait.NoError(c.t, "the message is acknowledged", func() error {
			_, err := js.Publish(c.t.Context(), "s", nil, jetstream.WithMsgID(fmt.Sprint(i)))
			return err
		})
	}

	wait.For(c.t, "all replicas have the messages in a snapshot", func() bool {
		e, _ := c.survey()
		lacksThem := func(r streamCopy) bool {
			return r.State.Msgs < messages || !Snapshot(c.servers[r.server], "s", r.RaftGroup)
		}
		return len(e.copies["s"]) == 3 && !slices.ContainsFunc(e.copies["s"], lacksThem)
	})
}

// empty restarts a server without the messages of the stream "s". nats-server reads the real clock, so a
// standalone server purges them in place of an expiry.
func (c *trio) empty(name string) {
	t := c.t
	c.servers[name].Shutdown()
	c.servers[name].WaitForShutdown()

	clustered := c.options[name]
	scratch := t.TempDir()
	dir := natsserver.StreamDir(scratch, "s")
	require.NoError(t, os.CopyFS(dir, os.DirFS(natsserver.StreamDir(clustered.StoreDir, "s"))))
	require.NoError(t, natsserver.SetSingleReplica(dir))
	c.options[name] = &server.Options{Host: clustered.Host, Port: -1, NoSigs: true, JetStream: true, StoreDir: scratch}
	c.start(name)
	require.NoError(t, c.connect(name).API.Call(t.Context(), "STREAM.PURGE.s", nil, nil))
	c.servers[name].Shutdown()
	c.servers[name].WaitForShutdown()

	require.NoError(t, natsserver.ReplaceMessages(scratch, clustered.StoreDir, "s"))
	c.options[name] = clustered
	c.start(name)
}
