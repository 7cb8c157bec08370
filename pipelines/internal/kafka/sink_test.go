package kafka

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
)

func (f *fixture) sink() connector.Sink {
	s, err := Sink.Open(f.ctx, f.env)
	require.NoError(f, err)
	f.Cleanup(func() { s.Close() })
	return s
}

func (f *fixture) write(records ...connector.Record) {
	n, err := f.sink().Write(f.ctx, connector.Batch{Records: records})
	require.NoError(f, err)
	require.Len(f, records, n)
}

func events(data ...string) (records []connector.Record) {
	for _, d := range data {
		records = append(records, connector.NewKind("/s", "t", "text/plain").Record("1", "key", []byte(d)))
	}
	return records
}

func TestSinkRejectsWhatExceedsTheTopicsLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		require.NoError(t, f.cluster.CreateTopic("large", 1, map[string]string{"max.message.bytes": "2000000"}))
		f.env.Task.Spec.Sink.Kafka.Topic, f.env.Task.Spec.Source.Kafka.Topic = "large", "large"
		fits := strings.Repeat("x", 1999000)

		n, err := f.sink().Write(f.ctx, connector.Batch{Records: events("a", fits+fits, fits)})
		var rejected connector.Rejected
		require.ErrorAs(t, err, &rejected)
		require.ErrorContains(t, err, "max.message.bytes")
		require.Equal(t, []int{0, 1, 1}, []int{n, len(rejected), rejected[0].Index})

		f.write(events("a", fits)...)
		f.write()
		f.expect("a", fits)
	})
}

// On the real clock a stall can split the record batch. Then "c" arrives twice, which at-least-once delivery allows.
func TestSinkFindsTheRecordThatABrokerRejects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		f.env.Task.Spec.Source.Kafka.Topic = "out"
		f.cluster.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			f.cluster.KeepControl()
			request := r.(*kmsg.ProduceRequest)
			topic, partition := request.Topics[0], request.Topics[0].Partitions[0]
			if request.Acks == -1 && !strings.Contains(string(partition.Records), "BAD") {
				return nil, nil, false
			}
			response := request.ResponseKind().(*kmsg.ProduceResponse)
			response.Topics = []kmsg.ProduceResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{
				{Partition: partition.Partition, ErrorCode: kerr.InvalidRecord.Code},
			}}}
			return response, nil, true
		})

		s, records := f.sink(), events("a", "b", "BAD", "c")
		n, err := s.Write(f.ctx, connector.Batch{Records: records})
		var rejected connector.Rejected
		require.ErrorAs(t, err, &rejected)
		require.Equal(t, []int{2, 2}, []int{n, rejected[0].Index})

		_, err = s.Write(f.ctx, connector.Batch{Records: records[3:]})
		require.NoError(t, err)
		f.expect("a", "b", "c")
	})
}

func TestSinkCompression(t *testing.T) {
	for option, codec := range map[string]uint8{"": 2, "none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4} {
		f := newFixture(t, api.ModeCopy)
		f.env.Task.Spec.Sink.Kafka.Compression = option
		f.write(events(strings.Repeat("long ", 200))...)

		records := f.client(kgo.ConsumeTopics("out")).PollFetches(f.ctx).Records()
		require.Len(t, records, 1)
		require.Equal(t, codec, records[0].Attrs.CompressionType(), option)
	}
}

func TestSinkAdoptsARaisedLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		s := f.sink()
		s.(*sink).limit = 512
		for _, want := range []int{0, 1} {
			n, err := s.Write(f.ctx, connector.Batch{Records: events(strings.Repeat("x", 1000))})
			require.NoError(t, err)
			require.Equal(t, want, n)
		}
	})
}

func TestSinkReportsWhatOtherPartitionsHave(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, api.ModeCopy)
		for i := range int32(2) {
			require.NoError(t, f.cluster.MoveTopicPartition("out", i, i))
		}
		f.cluster.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			f.cluster.KeepControl()
			if f.cluster.CurrentNode() == 0 {
				return nil, nil, false
			}
			return nil, io.EOF, true
		})

		records := events(strings.Split("abcdefghij", "")...)
		for i := range records {
			records[i].SetAttribute("subject", string(records[i].Data))
		}
		n, err := f.sink().Write(t.Context(), connector.Batch{Records: records})
		var partial connector.Partial
		require.ErrorAs(t, err, &partial)
		require.EqualValues(t, f.cluster.PartitionInfo("out", 0).HighWatermark, n+len(partial.Written))
	})
}

func TestTLSAndSASL(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()

	for _, mechanism := range []string{"plain", "scram-sha-256", "scram-sha-512"} {
		virtual.Run(t, mechanism, func(t *testing.T) {
			f := newFixture(t, api.ModeCopy, kfake.TLS(&tls.Config{Certificates: certified.TLS.Certificates}),
				kfake.EnableSASL(), kfake.Superuser(strings.ToUpper(mechanism), "user", "right"))

			spec := f.env.Task.Spec.Source.Kafka
			f.env.Task.Spec.Sink.Kafka = spec
			spec.TLS, spec.SASL = true, &api.SASL{Mechanism: mechanism, User: "user", Password: api.Credential{Value: "hunter2"}}
			require.Contains(t, Source.Check(f.ctx, f.env)[0].Message, "certificate")

			ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw}))
			spec.CA = &api.Credential{Value: ca[:100]}
			require.Contains(t, Source.Check(f.ctx, f.env)[0].Message, "kafka.ca is truncated")

			spec.CA.Value = "\ufeff" + ca
			message := Sink.Check(f.ctx, f.env)[0].Message
			require.Contains(t, message, "sasl")
			require.NotContains(t, message, "hunter2")

			spec.SASL.Password.Value = "right"
			require.Empty(t, Sink.Check(f.ctx, f.env))
			f.write(events("a")...)
			f.expect("a")
		})
	}
}

func TestCheck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		read := kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: "*", Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: kmsg.ACLOperationRead, Allow: true}
		f := newFixture(t, "", kfake.EnableSASL(), kfake.EnableACLs(), kfake.User("PLAIN", "user", "password", read))
		spec := f.env.Task.Spec.Source.Kafka
		spec.SASL, f.env.Task.Spec.Sink.Kafka = &api.SASL{Mechanism: "plain", User: "user", Password: api.Credential{Value: "password"}}, spec

		require.Empty(t, Source.Check(f.ctx, f.env))
		require.Contains(t, Sink.Check(f.ctx, f.env)[0].Message, "lacks the permission WRITE")

		spec.Topic = "absent"
		require.Contains(t, Source.Check(f.ctx, f.env)[0].Message, "create the topic")

		f.env.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("blocked") }
		require.Contains(t, Source.Check(f.ctx, f.env)[0].Message, "blocked")
	})
}

func TestWithKcat(t *testing.T) {
	slow.Test(t, "needs kcat")
	f := newFixture(t, api.ModeCopy)
	kcat := func(input string, args ...string) string {
		var stderr strings.Builder
		cmd := exec.CommandContext(f.ctx, "kcat", append([]string{"-b", f.cluster.ListenAddrs()[0], "-m", "60"}, args...)...)
		cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
		out, err := cmd.Output()
		require.NoError(t, err, stderr.String())
		return string(out)
	}

	kcat("k:ä\nk:\n", "-P", "-t", "in", "-K:", "-Z", "-z", "zstd", "-H", "ce_specversion=1.0", "-H", "ce_id=1", "-H", "ce_source=/s", "-H", "ce_type=t")
	f.write(f.read(2)...)

	const attributes = "ce_specversion=1.0,ce_id=1,ce_source=/s,ce_type=t,nekoq-token=7"
	require.Equal(t, "k ä "+attributes+"\nk NULL "+attributes+"\n", kcat("", "-C", "-t", "out", "-c", "2", "-Z", "-f", `%k %s %h\n`))
}
