package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// Sink produces to a topic that exists.
var Sink = connector.SinkDriver{
	Open: openSink,
	Check: func(ctx context.Context, env connector.Env) []api.Problem {
		return check(ctx, env, "sink.kafka", env.Task.Spec.Sink.Kafka, kmsg.ACLOperationWrite)
	},
}

// defaultMessageBytes is Kafka's default of max.message.bytes.
const defaultMessageBytes = 1048588

// noPartition marks a record that the producer has not assigned yet.
const noPartition = -1

// codecs has the values of the option compression.
var codecs = map[string]kgo.CompressionCodec{
	"":       kgo.SnappyCompression(),
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

type sink struct {
	env    connector.Env
	client *client
	token  []byte
	limit  int // bytes of a record batch
}

func openSink(ctx context.Context, env connector.Env) (connector.Sink, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	spec := env.Task.Spec.Sink.Kafka
	admin, err := newClient(env, spec)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	if _, err := admin.metadata(ctx); err != nil {
		return nil, err
	}

	s := &sink{env: env, token: strconv.AppendUint(nil, env.Task.Token, 10)}
	if err := s.adoptLimit(ctx, admin); err != nil {
		return nil, err
	}
	return s, nil
}

// adoptLimit starts a producer for the topic's max.message.bytes, unless the current one allows as much.
func (s *sink) adoptLimit(ctx context.Context, admin *client) error {
	limit := min(max(admin.maxMessageBytes(ctx), 512), maxBatchBytes) // the client accepts no less
	if limit <= s.limit {
		return nil
	}

	// The producer is idempotent by default. Delivery is at least once, so a write may be cancelled.
	producer, err := newClient(s.env, admin.spec, kgo.DefaultProduceTopic(admin.spec.Topic), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.AllowIdempotentProduceCancellation(), kgo.ProducerBatchMaxBytes(int32(limit)),
		kgo.ProducerBatchCompression(codecs[admin.spec.Compression]))
	if err != nil {
		return err
	}
	if s.client != nil {
		s.client.Close()
	}
	s.client, s.limit = producer, limit
	return nil
}

// maxMessageBytes returns the topic's limit, or the default if the user may not read it.
func (c *client) maxMessageBytes(ctx context.Context) int {
	const name = "max.message.bytes"
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.spec.Topic, ConfigNames: []string{name}},
	}

	if response, err := request.RequestWith(ctx, c); err == nil && len(response.Resources) == 1 {
		for _, config := range response.Resources[0].Configs {
			if config.Name == name && config.Value != nil {
				if n, err := strconv.Atoi(*config.Value); err == nil {
					return n
				}
			}
		}
	}
	return defaultMessageBytes
}

func (s *sink) Write(ctx context.Context, b connector.Batch) (int, error) {
	// Bad records are found first, so that the others are not written twice.
	var rejected connector.Rejected
	records := make([]*kgo.Record, len(b.Records))
	for i := range b.Records {
		var err error
		if records[i], err = encode(&b.Records[i], s.token); err == nil {
			err = s.checkSize(records[i])
		}
		if err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: err})
		}
	}
	if rejected != nil {
		// The topic's limit may have been raised. Then the next call judges the records again.
		before := s.limit
		if err := s.adoptLimit(ctx, s.client); err != nil || s.limit > before {
			return 0, err
		}
		return 0, rejected
	}

	// A broker rejects a whole record batch, so only sending records singly finds the one at fault.
	written, err := s.produce(ctx, records)
	if !blamesRecord(err) {
		return written, err
	}
	for ; written < len(records); written++ {
		if _, err = s.produce(ctx, records[written:written+1]); blamesRecord(err) {
			return written, connector.Rejected{{Index: written, Err: err}}
		} else if err != nil {
			break
		}
	}
	return written, err
}

func (s *sink) checkSize(r *kgo.Record) error {
	const batchOverhead, headerOverhead = 128, 8
	size := batchOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	if size > s.limit {
		return s.client.explain(fmt.Errorf("the record takes %d bytes, and the limit is %d; raise the topic's max.message.bytes, and allow the user DescribeConfigs",
			size, s.limit))
	}
	return nil
}

// produce returns how many records from the start all in-sync replicas have.
func (s *sink) produce(ctx context.Context, records []*kgo.Record) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	for _, r := range records {
		r.Context, r.Partition = ctx, noPartition // the client would keep those of an earlier attempt
	}
	results := s.client.ProduceSync(ctx, records...)
	if results.FirstErr() == nil {
		return len(records), nil
	}

	// Results are in the order of completion.
	failures := make(map[*kgo.Record]error, len(results))
	for _, result := range results {
		failures[result.Record] = result.Err
	}
	first := slices.IndexFunc(records, func(r *kgo.Record) bool { return failures[r] != nil })
	err := s.client.explain(failures[records[first]])

	// Other partitions may have their records. One that follows a failure in its partition is repeated, for the order.
	var written []int
	failed := map[int32]bool{}
	for i := first; i < len(records); i++ {
		if r := records[i]; failures[r] != nil {
			failed[r.Partition] = true
		} else if !failed[r.Partition] && !failed[noPartition] {
			written = append(written, i)
		}
	}
	if written != nil {
		err = connector.Partial{Written: written, Err: err}
	}
	return first, err
}

func blamesRecord(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) || errors.Is(err, kerr.InvalidRecord)
}

func (s *sink) Close() error {
	s.client.Close()
	return nil
}
