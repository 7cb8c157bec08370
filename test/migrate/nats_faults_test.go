package migrate_test

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// The requests at which a gate stops a cut-over of the streams A and B.
var (
	natsCopying    = []string{"deliver_subject"}
	natsHalfFrozen = []string{"STREAM.UPDATE.B"}
	natsFrozen     = []string{"STREAM.UPDATE.B", "STREAM.NAMES"}
)

// The requests in NekoQ at which startUntil stops the command.
const (
	natsRestoring = "$JS.SNAPSHOT.RESTORE.>"
	natsOpening   = "$JS.API.CONSUMER.PAUSE.>"
)

// natsFaults migrates two streams that keep changing.
type natsFaults struct {
	target
	source *natsSource
	old    natsClient
	last   int
}

func newNATSFaults(source *natsSource, n target) *natsFaults {
	f := &natsFaults{target: n, source: source, old: source.client()}
	for _, name := range []string{"A", "B"} {
		f.old.create(jetstream.StreamConfig{Name: name, Replicas: len(source.servers)}, 0)
		f.old.addConsumer(name, jetstream.ConsumerConfig{Durable: "work", AckWait: time.Hour})
	}
	f.requireWorks(f.old)
	return f
}

// requireWorks checks that a side has all messages, takes another, and has no paused consumer.
func (f *natsFaults) requireWorks(c natsClient) {
	f.last++
	for _, name := range []string{"A", "B"} {
		require.EqualValues(f.T, f.last, c.publish(name+".a", f.last).Sequence)
		wait.For(f.T, "the consumer has all messages", func() bool {
			info := c.consumer(name, "work").CachedInfo()
			return !info.Paused && info.NumPending == uint64(f.last)
		})
	}
}

func (f *natsFaults) cutOverUntil(step []string) (command, *natsGate) {
	g := f.source.gate(step...)
	c := f.start("nats", g.url, "--cut-over")
	g.await(c)
	return c, g
}

// startUntil returns a cut-over as soon as it has sent a request to NekoQ's JetStream.
func (f *natsFaults) startUntil(subject string) command {
	conn := f.natsClient().Conn()
	defer conn.Close()
	requests, err := conn.SubscribeSync(subject)
	require.NoError(f.T, err)
	require.NoError(f.T, conn.FlushTimeout(wait.Timeout))

	c := f.start("nats", f.source.url, "--cut-over")
	if _, err := requests.NextMsg(wait.Timeout); err != nil {
		f.T.Fatal(err, c.Logs())
	}
	return c
}

func TestNATSCommandIsKilled(t *testing.T) {
	t.Parallel()
	f := newNATSFaults(startNATS(t, currentNATS(t), 1, ""), localTarget(t))
	url, moved := f.source.url, f.natsClient()
	until := time.Now().Add(time.Hour).UTC()
	f.old.addConsumer("A", jetstream.ConsumerConfig{Durable: "paused", PauseUntil: &until})
	before := f.old.stream("A").CachedInfo().Config

	f.startUntil(natsRestoring).Kill()
	for _, step := range [][]string{natsCopying, natsHalfFrozen, natsFrozen} {
		c, _ := f.cutOverUntil(step)
		c.Kill()
	}
	f.old.requireClosed("B.a")
	moved.requireClosed("B.a")
	require.True(t, f.old.consumer("B", "work").CachedInfo().Paused)

	f.migrate(0, "nats", url, "--abort")
	f.requireWorks(f.old)
	require.Equal(t, before, f.old.stream("A").CachedInfo().Config)
	require.Equal(t, &until, f.old.consumer("A", "paused").CachedInfo().Config.PauseUntil)
	require.Empty(t, moved.streamNames())

	c, _ := f.cutOverUntil(natsHalfFrozen)
	c.Kill()
	f.startUntil(natsOpening).Kill()
	f.source.servers[0].Kill()
	f.migrate(0, "nats", url, "--cut-over")

	f.Nodes[0].Kill()
	f.Restart(f.Nodes[0])
	f.requireWorks(moved)
	require.Equal(t, before, moved.stream("A").CachedInfo().Config)
	require.Equal(t, &until, moved.consumer("A", "paused").CachedInfo().Config.PauseUntil)
}

func TestNATSFailedCutOverThaws(t *testing.T) {
	t.Parallel()
	f := newNATSFaults(startNATS(t, currentNATS(t), 1, ""), localTarget(t))

	for _, step := range [][]string{natsCopying, natsHalfFrozen, natsFrozen} {
		c, g := f.cutOverUntil(step)
		f.source.servers[0].Kill()
		g.release()
		f.source.start(0)
		require.Contains(t, c.waitExit(5), "takes writes")
		f.requireWorks(f.old)
	}

	// An application declares its stream again.
	c, g := f.cutOverUntil(natsFrozen)
	f.old.create(jetstream.StreamConfig{Name: "A"}, 0)
	g.release()
	require.Contains(t, c.waitExit(4), `stream "A": it was created, updated or written to after the freeze`)
	f.requireWorks(f.old)

	// One does so in NekoQ, and may have written to it.
	moved := f.natsClient()
	moved.create(jetstream.StreamConfig{Name: "A"}, 0)
	require.Contains(t, f.migrate(4, "nats", f.source.url), `a client has created or changed stream "A"`)
	f.migrate(0, "nats", f.source.url, "--abort")
	require.Equal(t, []string{"A"}, moved.streamNames())
}

func TestNATSThawRecognizesItsSource(t *testing.T) {
	t.Parallel()
	f := newNATSFaults(startNATS(t, olderNATS(t), 1, ""), localTarget(t))
	store := f.source.dir + "/0"
	f.source.servers[0].Terminate()
	f.source.start(0)

	// An empty server takes the address.
	c, g := f.cutOverUntil(natsFrozen)
	f.source.servers[0].Kill()
	require.NoError(t, os.Rename(store, store+".away"))
	g.release()
	f.source.start(0)
	require.Contains(t, c.waitExit(5), "the thaw failed too")

	f.source.servers[0].Kill()
	require.NoError(t, os.RemoveAll(store))
	require.NoError(t, os.Rename(store+".away", store))
	f.source.start(0)
	f.migrate(0, "nats", g.url, "--abort")
	f.requireWorks(f.old)
}

func TestNATSToACluster(t *testing.T) {
	t.Parallel()
	n := clusterTarget(t)

	f := newNATSFaults(startNATS(t, currentNATS(t), 1, ""), n)
	c := f.startUntil(natsRestoring)
	c.Kill()
	n.killLeader()

	c, g := f.cutOverUntil(natsFrozen)
	leader := n.Leader()
	leader.Kill()
	g.release()
	n.Restart(leader)
	require.Contains(t, c.waitExit(0), `stream "A": its replicas change from 1 to 3`)
	moved := n.natsClient()
	f.requireWorks(moved)

	for _, name := range []string{"A", "B"} {
		wait.For(t, "the stream is deleted", func() bool { return errors.Is(moved.DeleteStream(t.Context(), name), jetstream.ErrStreamNotFound) })
	}
	f = newNATSFaults(startNATS(t, currentNATS(t), 1, ""), n)
	leader = n.Leader()
	c = f.startUntil(natsOpening)
	leader.Kill()
	n.Restart(leader)
	c.waitExit(0)
	f.requireWorks(moved)

	source := startNATS(t, currentNATS(t), 3, "")
	report := migrateNATSFeatures(t, source, n)
	require.Contains(t, report, `consumer "JOBS.pending": it repeats messages from 2 to 3`)
	requireSchedulesFire(t, n)
	require.Contains(t, n.migrate(4, "nats", n.Nodes[1].NATS, "--source-token", n.Nodes[1].Token, "--source-ca", n.CAFile), "NekoQ's own")
}

// The snapshot of an older cluster lacks the consumers that are not on the stream's leader.
func TestNATSFromAnOlderCluster(t *testing.T) {
	t.Parallel()
	source, n := startNATS(t, olderNATS(t), 3, ""), localTarget(t)
	old := source.client()
	old.create(jetstream.StreamConfig{Name: "A", Replicas: 3}, 3)

	var names []string
	wait.For(t, "consumers are on two servers", func() bool {
		name := fmt.Sprint("c", len(names))
		old.addConsumer("A", jetstream.ConsumerConfig{Durable: name, Replicas: 1})
		old.receive("A", name, 2)
		names = append(names, name)
		return old.consumer("A", name).CachedInfo().Cluster.Leader != old.consumer("A", "c0").CachedInfo().Cluster.Leader
	})

	n.migrate(0, "nats", source.url, "--cut-over")
	for _, name := range names {
		require.Equal(t, []uint64{3}, n.natsClient().receive("A", name, 1))
	}
}
