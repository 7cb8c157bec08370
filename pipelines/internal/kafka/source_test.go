package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// fixture is a cluster with the topics in and out, and a source that can be restarted.
type fixture struct {
	*testing.T
	ctx      context.Context
	cluster  *kfake.Cluster
	env      connector.Env
	source   connector.Source
	position []byte
}

func newFixture(t *testing.T, mode string, opts ...kfake.Opt) *fixture {
	if network := virtual.Network(t); network != nil {
		network.SetLatency(0) // the Kafka client holds mutexes across requests, which would stop the clock
	}

	listen := kfake.ListenFn(func(string, string) (net.Listener, error) { return loopback.Listen(t), nil })
	cluster, err := kfake.NewCluster(append(opts, listen, kfake.NumBrokers(2), kfake.SeedTopics(2, "in", "out"))...)
	require.NoError(t, err)

	spec := api.Spec{
		Mode:   mode,
		Source: api.Source{Kafka: &api.Kafka{Brokers: cluster.ListenAddrs(), Topic: "in"}},
		Sink:   api.Sink{Kafka: &api.Kafka{Brokers: cluster.ListenAddrs(), Topic: "out"}},
	}
	f := &fixture{T: t, ctx: wait.Context(t), cluster: cluster, env: connector.Env{Task: api.Task{Pipeline: "p", Token: 7, Spec: spec}, Dial: loopback.Transport(t).DialContext}}
	t.Cleanup(func() { f.stop(); cluster.Close() })
	return f
}

func (f *fixture) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.Dialer(f.env.Dial), kgo.SeedBrokers(f.cluster.ListenAddrs()...), kgo.DefaultProduceTopic("in"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(32<<20))...)
	require.NoError(f, err)
	f.Cleanup(cl.Close)
	return cl
}

func (f *fixture) send(cl *kgo.Client, partition int32, values ...string) {
	for _, value := range values {
		require.NoError(f, cl.ProduceSync(f.ctx, &kgo.Record{Partition: partition, Value: []byte(value)}).FirstErr())
	}
}

func (f *fixture) produce(partition int32, values ...string) {
	f.send(f.client(), partition, values...)
}

func (f *fixture) stop() {
	if f.source != nil {
		f.source.Close()
		f.source = nil
	}
}

// open restarts the source. A first start takes the starting position.
func (f *fixture) open() (err error) {
	f.stop()
	if f.source, err = openSource(f.ctx, f.env, f.position, 50*time.Millisecond); err != nil || f.position != nil {
		return err
	}
	b, err := f.source.Read(f.ctx)
	require.Empty(f, b.Records)
	f.position = b.Position
	return err
}

// read returns at least n records, or all of a copy.
func (f *fixture) read(n int) (records []connector.Record) {
	if f.source == nil {
		require.NoError(f, f.open())
	}
	for len(records) < n || !f.env.Task.Spec.Follows() {
		b, err := f.source.Read(f.ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(f, err)
		require.LessOrEqual(f, len(b.Records), f.env.MaxRecords())
		records, f.position = append(records, b.Records...), b.Position
	}
	return records
}

func (f *fixture) expect(want ...string) {
	f.Helper()
	var got []string
	for _, r := range f.read(len(want)) {
		require.NoError(f, r.Err)
		got = append(got, string(r.Data))
	}
	require.ElementsMatch(f, want, got)
}

func (f *fixture) requireLost(err error) {
	require.ErrorContains(f, err, "nekoq pipeline reset")
	require.True(f, connector.IsPermanent(err))
}

func TestCopyEndsAndResumes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		f.env.BatchRecords = 1
		f.produce(0, "a", "b")
		f.produce(1, "c")
		require.NoError(t, f.open())
		f.produce(0, "later")
		f.expect("a", "b", "c")

		f.stop()
		f.expect("later")
	})
}

func TestFollowFindsNewPartitions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeFollow)
		f.produce(0, "old")
		require.NoError(t, f.open())
		f.stop()
		f.produce(0, "new")
		f.expect("new")

		grow := func(count int32) {
			request := kmsg.NewPtrCreatePartitionsRequest()
			request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "in", Count: count}}
			_, err := request.RequestWith(f.ctx, f.client())
			require.NoError(t, err)
		}
		grow(3)
		f.produce(2, "third")
		f.expect("third")

		f.stop()
		grow(4)
		f.produce(3, "fourth")
		f.expect("fourth")
	})
}

func TestOnlyCommittedTransactions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		cl := f.client(kgo.TransactionalID("t"))
		for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			require.NoError(t, cl.BeginTransaction())
			f.send(cl, 0, map[kgo.TransactionEndTry]string{kgo.TryCommit: "committed", kgo.TryAbort: "aborted"}[end])
			require.NoError(t, cl.EndTransaction(f.ctx, end))
		}
		require.NoError(t, cl.BeginTransaction())
		f.send(cl, 0, "open")

		f.expect("committed")
		f.source.Committed(f.position)
		time.Sleep(time.Second) // the source describes the topic again
		require.Equal(t, api.Progress{}, f.source.Progress())

		f.env.Task.Spec.Mode = api.ModeFollow
		require.NoError(t, f.open())
		wait.For(t, "the source names the transaction", func() bool { return strings.Contains(f.source.Progress().Waiting, "at offset 4") })
		require.NoError(t, cl.EndTransaction(f.ctx, kgo.TryCommit))
		f.expect("open")
	})
}

func TestBacklogCountsWhatIsNotCommitted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		require.NoError(t, f.client().ProduceSync(f.ctx, &kgo.Record{Value: []byte("a"), Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
		f.expect("a")
		p := f.source.Progress()
		require.True(t, p.Copying && p.Backlog == 1 && time.Duration(p.Lag) >= time.Hour, p)

		f.source.Committed(f.position)
		require.Equal(t, api.Progress{}, f.source.Progress())

		f.produce(1, "b", "c")
		wait.For(t, "a backlog of two records", func() bool { return f.source.Progress().Backlog == 2 })
	})
}

func TestRecordsDeletedWhileStopped(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		require.NoError(t, f.open())
		f.stop()
		f.produce(0, "a", "b")
		require.NoError(t, f.cluster.DeleteRecords("in", 0, 1))
		f.requireLost(f.open())
	})
}

func TestRecordsDeletedWhileBlocked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		f.produce(0, "a")
		f.expect("a")

		// The consumer prefetches one response, which cannot hold two records.
		large := strings.Repeat("x", fetchBytes*3/4)
		f.send(f.client(kgo.ProducerBatchCompression(kgo.NoCompression())), 0, large, large, large)
		require.NoError(t, f.cluster.DeleteRecords("in", 0, 4))
		f.requireLost(f.failure())
	})
}

func (f *fixture) failure() (err error) {
	for err == nil {
		_, err = f.source.Read(f.ctx)
	}
	return err
}

func TestRecreatedTopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		f.produce(0, "a")
		f.expect("a")

		require.NoError(t, f.cluster.DeleteTopic("in"))
		require.NoError(t, f.cluster.CreateTopic("in", 2, nil))
		f.produce(0, "b", "c")
		require.Error(t, f.failure())
		f.requireLost(f.open())
	})
}

func TestUnreachableClusterFailsTheTask(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		require.NoError(t, f.open())
		f.cluster.Close()

		err := f.failure()
		require.ErrorContains(t, err, "topic in of Kafka")
		require.False(t, connector.IsPermanent(err))
	})
}

// This test uses the real clock: the client closes zstd decoders in finalizers, which may not use a bubble's channels.
func TestDecompressionIsBounded(t *testing.T) {
	f := newFixture(t, api.ModeCopy, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "33554432"}))
	cl := f.client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	large := strings.Repeat("x", api.MaxBatchBytes)
	f.send(cl, 0, large, large, large, large, large, strings.Repeat(large, 3), strings.Repeat(large, 5), "last")
	require.NoError(t, f.open())

	b, err := f.source.Read(f.ctx)
	require.NoError(t, err)
	require.Len(t, b.Records, 1)
	require.LessOrEqual(t, len(f.source.(*source).fetched), 3)

	rest := f.read(7)
	require.Len(t, rest, 7)
	require.NoError(t, rest[3].Err)
	require.ErrorContains(t, rest[4].Err, "offset 5: the value has 12582912 bytes")
	require.ErrorContains(t, rest[5].Err, "offsets 6 to 6: the record batch decompresses")
	require.Equal(t, "last", string(rest[6].Data))
}

// openAt restarts the source at a position with these JSON members.
func (f *fixture) openAt(members string) {
	f.position = fmt.Appendf(nil, `{"topic_id":"%x",%s}`, f.cluster.TopicInfo("in").TopicID, members)
	require.NoError(f, f.open())
}

func (f *fixture) requireReadIsLost() {
	for {
		b, err := f.source.Read(f.ctx)
		require.Empty(f, b.Records)
		if err != nil {
			f.requireLost(err)
			return
		}
	}
}

func TestPartitionThatWasTruncatedAndHasGrownAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		f.produce(0, "a")
		f.expect("a")
		f.stop()
		f.cluster.ShufflePartitionLeaders()
		f.produce(0, "b", "c")
		f.expect("b", "c")

		f.openAt(`"offsets":[2,0]`) // as earlier releases store it
		f.expect("c")

		f.openAt(`"offsets":[2,0],"epochs":[0]`) // the first leader had a second record
		f.requireReadIsLost()
	})
}

func TestNewPartitionThatHasLostRecords(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		f.produce(1, "a", "b")
		require.NoError(t, f.cluster.DeleteRecords("in", 1, 1))
		f.openAt(`"offsets":[0]`)
		f.requireReadIsLost()
	})
}

func TestOpenTransactionShowsInTheStatus(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "")
		require.NoError(t, f.open())
		producer := f.client(kgo.TransactionalID("slow"))
		require.NoError(t, producer.BeginTransaction())
		f.send(producer, 1, "a")
		wait.For(t, "the source waits", func() bool { return strings.Contains(f.source.Progress().Waiting, "offset 0 of Kafka partition 1") })

		require.NoError(t, producer.EndTransaction(f.ctx, kgo.TryCommit))
		wait.For(t, "the wait ends", func() bool { return f.source.Progress().Waiting == "" })
	})
}

func TestSilentBrokerIsReported(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		warnings := make(chan error, 10)
		f.env.OnWarning = func(err error) { warnings <- err }
		f.produce(0, "a")
		f.produce(1, "a") // so that the copy needs each broker

		f.cluster.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
			return nil, nil, true // no response, once
		})
		f.expect("a", "a")
		require.Len(t, warnings, 1)
		require.ErrorContains(t, <-warnings, "was silent for")
	})
}
