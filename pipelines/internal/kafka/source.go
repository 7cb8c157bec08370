package kafka

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
)

// Source reads the committed records of all partitions of a topic.
var Source = connector.SourceDriver{
	Open: func(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
		return openSource(ctx, env, position, describeInterval)
	},
	Check: func(ctx context.Context, env connector.Env) []api.Problem {
		return check(ctx, env, "source.kafka", env.Task.Spec.Source.Kafka, kmsg.ACLOperationRead)
	},
}

const (
	// describeInterval is how often a source looks for new partitions and measures its backlog.
	describeInterval = 5 * time.Second
	// maxDescribeFailures in a row fail the task. The consumer alone would retry silently for ever.
	maxDescribeFailures = 3

	// fetchBytes is requested from each broker. A larger record batch arrives alone.
	fetchBytes = 1 << 20
)

type source struct {
	env             connector.Env
	admin, consumer *client
	decompressor    *decompressor
	decoder         decoder
	limit           int // records in a batch
	follows         bool
	interval        time.Duration
	initial         *topicState // at Open; a copy ends there
	stop            context.CancelFunc
	watcher         sync.WaitGroup

	next     position
	returned []byte // the last position that Read returned
	fetched  []*kgo.Record
	skipped  []*kgo.ErrDecompressTooLarge // they follow the fetched records

	mu          sync.Mutex
	latest      *topicState
	failure     error // of the watcher
	waiting     string
	committed   position
	copying     bool
	uncommitted []pending
}

// place is where a record is in the topic.
type place struct {
	partition int32
	offset    int64
}

// pending is a batch that is not committed yet.
type pending struct {
	position []byte
	oldest   time.Time
}

func openSource(ctx context.Context, env connector.Env, stored []byte, interval time.Duration) (connector.Source, error) {
	admin, err := newClient(env, env.Task.Spec.Source.Kafka)
	if err != nil {
		return nil, err
	}

	s := &source{env: env, admin: admin, limit: env.MaxRecords(), follows: env.Task.Spec.Follows(), interval: interval, returned: stored}
	if err = s.locate(ctx, &env.Task.Spec, stored); err == nil {
		err = s.consume(env)
	}
	if err != nil {
		admin.Close()
		return nil, err
	}

	ctx, s.stop = context.WithCancel(ctx)
	s.watcher.Go(func() { s.watch(ctx) })
	return s, nil
}

// locate sets the starting position.
func (s *source) locate(ctx context.Context, spec *api.Spec, stored []byte) (err error) {
	if s.initial, err = s.admin.describe(ctx); err != nil {
		return err
	}

	topic := spec.Source.Kafka.Topic
	switch {
	case len(stored) > 0:
		if json.Unmarshal(stored, &s.next) != nil {
			return s.lost(errors.New("the stored position is not one of a Kafka source"))
		}
		if err := s.next.checkIdentity(topic, s.initial); err != nil {
			return err
		}
		if err := s.next.checkRange(topic, s.initial); err != nil {
			return s.lost(err)
		}
	case spec.Copies():
		s.next, s.copying = position{TopicID: s.initial.topicID(), Offsets: slices.Clone(s.initial.starts)}, true
	default:
		s.next = position{TopicID: s.initial.topicID(), Offsets: slices.Clone(s.initial.ends)}
	}

	s.latest, s.committed = s.initial, position{Offsets: slices.Clone(s.next.Offsets)}
	return nil
}

func (s *source) lost(cause error) error {
	return s.env.NeedsReset("%v, so records may have been missed", cause)
}

func (s *source) consume(env connector.Env) (err error) {
	topic := s.admin.spec.Topic
	sum := sha256.Sum256([]byte(topic + " " + s.next.TopicID))
	s.decoder = decoder{source: "/pipelines/" + env.Task.Pipeline, topic: topic, idPrefix: fmt.Sprintf("%x", sum[:6])}
	s.decompressor = &decompressor{Decompressor: s.admin.OptValue(kgo.WithDecompressor).(kgo.Decompressor)}

	// Transaction markers are kept because they move the position.
	s.consumer, err = newClient(env, s.admin.spec, kgo.ConsumePartitions(s.assignment(0)), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.WithDecompressor(s.decompressor), kgo.FetchMaxWait(time.Second))
	return err
}

// assignment returns the offsets of the partitions from a number on.
func (s *source) assignment(from int) map[string]map[int32]kgo.Offset {
	offsets := map[int32]kgo.Offset{}
	for i := from; i < len(s.next.Offsets); i++ {
		offsets[int32(i)] = kgo.NoResetOffset().At(s.next.Offsets[i]).WithEpoch(s.next.epoch(i))
	}
	return map[string]map[int32]kgo.Offset{s.decoder.topic: offsets}
}

// watch describes the topic regularly, also while Read is not called.
func (s *source) watch(ctx context.Context) {
	for failures := 0; sleep.For(ctx, s.interval); {
		state, err := s.admin.describe(ctx)

		s.mu.Lock()
		failures++
		if err == nil {
			s.waiting = ""
			if s.follows { // a copy ends before the first open transaction
				s.waiting = state.blockage(s.latest)
			}
			s.latest, s.failure, failures = state, nil, 0
		} else {
			s.waiting = "waiting for the brokers: " + err.Error()
			if failures >= maxDescribeFailures {
				s.failure = err
			}
		}
		s.mu.Unlock()
	}
}

// adopt applies what the watcher has found.
func (s *source) adopt() error {
	s.mu.Lock()
	state, failure := s.latest, s.failure
	s.mu.Unlock()

	if err := s.next.checkIdentity(s.decoder.topic, state); err != nil {
		return err
	}
	if !s.follows {
		state = s.initial
	}
	if known := len(s.next.Offsets); known < len(state.starts) {
		// A new partition is read from 0, so that the fetch fails if retention has deleted its first records.
		s.next.Offsets = append(s.next.Offsets, make([]int64, len(state.starts)-known)...)
		s.consumer.AddConsumePartitions(s.assignment(known))
	}
	return failure
}

func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	for len(s.returned) > 0 {
		if err := s.adopt(); err != nil {
			return connector.Batch{}, err
		}

		records, places, oldest := s.take()
		if position := s.next.encode(); !bytes.Equal(position, s.returned) {
			s.mu.Lock()
			s.uncommitted = append(s.uncommitted, pending{position, oldest})
			s.mu.Unlock()

			s.returned = position
			locate := func(i int) string { return fmt.Sprint(places[i].partition, places[i].offset) }
			return connector.Batch{Records: records, Position: position, Locate: locate}, nil
		}

		if !s.follows && s.next.backlog(s.initial) == 0 {
			return connector.Batch{}, io.EOF
		}
		if err := s.fetch(ctx); err != nil {
			return connector.Batch{}, err
		}
	}

	s.returned = s.next.encode()
	return connector.Batch{Position: s.returned}, nil
}

// fetch waits for records, up to one interval.
func (s *source) fetch(ctx context.Context) (failure error) {
	wait, cancel := context.WithTimeout(ctx, s.interval)
	defer cancel()
	fetches := s.consumer.PollFetches(wait)
	if !errors.Is(fetches.Err0(), context.DeadlineExceeded) { // else a response may be half decompressed
		s.decompressor.used.Store(0)
	}

	s.fetched = fetches.Records()
	fetches.EachError(func(topic string, partition int32, err error) {
		tooLarge, isTooLarge := errors.AsType[*kgo.ErrDecompressTooLarge](err)
		_, isDataLoss := errors.AsType[*kgo.ErrDataLoss](err)

		switch {
		case errors.Is(err, errBudgetUsed), errors.Is(err, context.DeadlineExceeded):
		case isTooLarge:
			s.skipped = append(s.skipped, tooLarge)
		case isDataLoss, errors.Is(err, kerr.OffsetOutOfRange):
			failure = s.lost(fmt.Errorf("partition %d of the Kafka topic %s: %w", partition, topic, err))
		case failure == nil:
			failure = s.consumer.explain(err)
		}
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return failure
}

// take converts fetched records, up to the limits of a batch, and returns the oldest timestamp.
func (s *source) take() (records []connector.Record, places []place, oldest time.Time) {
	for size := 0; len(s.fetched) > 0 && len(records) < s.limit && size < api.MaxBatchBytes; {
		in := s.fetched[0]
		s.fetched[0], s.fetched = nil, s.fetched[1:]
		if !s.advance(in.Partition, in.Offset, in.Offset+1, in.LeaderEpoch) || in.Attrs.IsControl() {
			continue
		}

		out := s.decoder.decode(in)
		records, places, size = append(records, out), append(places, place{in.Partition, in.Offset}), size+out.Size()
		if oldest.IsZero() || in.Timestamp.Before(oldest) {
			oldest = in.Timestamp
		}
	}

	for ; len(s.fetched) == 0 && len(s.skipped) > 0 && len(records) < s.limit; s.skipped = s.skipped[1:] {
		if e := s.skipped[0]; s.advance(e.Partition, e.Offset, e.NextOffset, noEpoch) {
			records, places = append(records, s.skip(e)), append(places, place{e.Partition, e.Offset})
		}
	}
	return records, places, oldest
}

// advance moves the position past a record, and reports whether that record is to be read.
func (s *source) advance(partition int32, offset, next int64, epoch int32) bool {
	if !s.follows && offset >= s.initial.ends[partition] {
		s.next.move(partition, s.initial.ends[partition], noEpoch)
		return false
	}
	s.next.move(partition, next, epoch)
	return true
}

// skip continues after a record batch that is too large, and returns a bad record in its place.
func (s *source) skip(e *kgo.ErrDecompressTooLarge) connector.Record {
	s.consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{e.Topic: {e.Partition: {Epoch: noEpoch, Offset: e.NextOffset}}})

	r := s.decoder.wrap(&kgo.Record{Partition: e.Partition, Offset: e.Offset})
	r.Err = fmt.Errorf("topic %s, partition %d, offsets %d to %d: the record batch decompresses to more than the limit of %d MiB; produce smaller batches",
		e.Topic, e.Partition, e.Offset, e.NextOffset-1, maxBatchBytes>>20)
	return r
}

func (s *source) Committed(encoded []byte) {
	var p position
	if json.Unmarshal(encoded, &p) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed = p
	s.uncommitted = s.uncommitted[1+slices.IndexFunc(s.uncommitted, func(b pending) bool { return bytes.Equal(b.position, encoded) }):]
}

func (s *source) Progress() api.Progress {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := api.Progress{Copying: s.copying && s.committed.backlog(s.initial) > 0, Backlog: s.committed.backlog(s.latest), Waiting: s.waiting}
	for _, b := range s.uncommitted {
		if b.oldest.UnixMilli() > 0 {
			p.Lag = max(p.Lag, operation.Duration(time.Since(b.oldest)))
		}
	}
	return p
}

func (s *source) Close() error {
	s.stop()
	s.watcher.Wait()
	s.consumer.Close()
	s.admin.Close()
	return nil
}

var errBudgetUsed = errors.New("enough has been decompressed for one poll")

// decompressor limits what is decompressed between two polls, because the client limits only each
// record batch, and one response can hold thousands. The client fetches the remaining ones again.
type decompressor struct {
	kgo.Decompressor
	used atomic.Int64
}

func (d *decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.used.Load() >= 2*api.MaxBatchBytes {
		return nil, errBudgetUsed
	}
	out, err := d.Decompressor.Decompress(src, codec)
	d.used.Add(int64(len(out)))
	return out, err
}
