// Package kafka reads and writes Kafka topics, by the Kafka binding of CloudEvents. The source keeps
// its offsets in the pipeline's position, and joins no consumer group.
//
// Only the runtime imports it. Package connector has the concurrency rules.
package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/pemtext"
)

const (
	requestTimeout = 30 * time.Second

	// maxPartitions keeps a position within api.MaxPositionBytes.
	maxPartitions = 10000
	// maxBatchBytes limits a record batch of Kafka, after decompression.
	maxBatchBytes = 2 * api.MaxRecordBytes
)

// client is a connection to the cluster of one topic.
type client struct {
	*kgo.Client
	spec *api.Kafka
}

func newClient(env connector.Env, spec *api.Kafka, more ...kgo.Opt) (*client, error) {
	dial, err := dialer(env, spec)
	if err != nil {
		return nil, err
	}

	opts := []kgo.Opt{
		kgo.SeedBrokers(spec.Brokers...), kgo.Dialer(dial), kgo.ClientID("nekoq-" + env.Task.Pipeline),
		kgo.WithHooks(timeoutReporter{env.Warn}), kgo.DisableClientMetrics(), kgo.MetadataMinAge(250 * time.Millisecond), kgo.RequestRetries(3),
		kgo.RetryBackoffFn(func(tries int) time.Duration { return min(time.Duration(tries)*100*time.Millisecond, 2*time.Second) }),
		kgo.FetchMaxBytes(fetchBytes), kgo.BrokerMaxReadBytes(2 * maxBatchBytes), kgo.MaxDecompressBatchBytes(maxBatchBytes),
	}
	if spec.SASL != nil {
		opts = append(opts, kgo.SASL(mechanism(spec.SASL)))
	}

	cl, err := kgo.NewClient(append(opts, more...)...)
	if err != nil {
		return nil, err
	}
	return &client{cl, spec}, nil
}

// timeoutReporter shows in the status that a broker was silent. The client replaces the connection without a word.
type timeoutReporter struct{ warn func(error) }

// OnBrokerRead implements kgo.HookBrokerRead.
func (r timeoutReporter) OnBrokerRead(broker kgo.BrokerMetadata, _ int16, _ int, _, waited time.Duration, err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.warn(fmt.Errorf("the connection to the Kafka broker %s:%d was silent for %s, and was closed",
			broker.Host, broker.Port, waited.Round(time.Second)))
	}
}

// dialer connects through the runtime, also to the brokers that a cluster advertises.
func dialer(env connector.Env, spec *api.Kafka) (func(context.Context, string, string) (net.Conn, error), error) {
	var roots *x509.CertPool
	if spec.CA != nil {
		var err error
		if roots, err = (pemtext.Text{Name: "kafka.ca", Value: spec.CA.Value}).Roots(); err != nil {
			return nil, err
		}
	}

	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		conn, err := env.Dial(ctx, network, address)
		if err != nil || !spec.TLS {
			return conn, err
		}

		host, _, _ := net.SplitHostPort(address)
		secure := tls.Client(conn, &tls.Config{ServerName: host, RootCAs: roots})
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
		}
		return secure, nil
	}, nil
}

func mechanism(s *api.SASL) sasl.Mechanism {
	auth := scram.Auth{User: s.User, Pass: s.Password.Value}
	switch s.Mechanism {
	case "scram-sha-256":
		return auth.AsSha256Mechanism()
	case "scram-sha-512":
		return auth.AsSha512Mechanism()
	}
	return plain.Auth{User: s.User, Pass: s.Password.Value}.AsMechanism()
}

// explain adds the topic and the way out to an error of the cluster.
func (c *client) explain(err error) error {
	hint := ""
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		hint = "; create the topic"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		hint = "; allow the user Describe on the topic, and Read for a source or Write for a sink"
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism):
		hint = "; check the mechanism, user and password in sasl"
	case errors.Is(err, io.EOF):
		hint = "; the broker closed the connection, so check tls and sasl"
	}
	return fmt.Errorf("topic %s of Kafka: %w%s", c.spec.Topic, err, hint)
}

func (c *client) metadata(ctx context.Context) (*kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &c.spec.Topic}}
	request.IncludeTopicAuthorizedOperations = true

	response, err := request.RequestWith(ctx, c)
	if err == nil && len(response.Topics) != 1 {
		err = kerr.UnknownTopicOrPartition
	}
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return nil, c.explain(err)
	}
	return &response.Topics[0], nil
}

// topicState is what a topic holds at one time. Offsets are indexed by partition.
type topicState struct {
	id           [16]byte // zero before Kafka 2.8
	starts, ends []int64  // the ends are those of committed transactions
	written      []int64  // the ends with open transactions
}

// blockage describes a transaction that has held records back since an earlier state, if there is one.
func (t *topicState) blockage(earlier *topicState) string {
	for i := range min(len(t.ends), len(earlier.ends)) {
		if t.ends[i] < earlier.written[i] {
			return fmt.Sprintf("waiting for a producer to end the transaction at offset %d of Kafka partition %d", t.ends[i], i)
		}
	}
	return ""
}

func (c *client) describe(ctx context.Context) (*topicState, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	topic, err := c.metadata(ctx)
	if err != nil {
		return nil, err
	}
	if n := len(topic.Partitions); n > maxPartitions {
		return nil, c.explain(fmt.Errorf("it has %d partitions, and a source reads at most %d", n, maxPartitions))
	}

	const earliest, latest = -2, -1
	const readUncommitted, readCommitted = 0, 1
	state := &topicState{id: topic.TopicID}
	if state.starts, err = c.listOffsets(ctx, len(topic.Partitions), earliest, readCommitted); err == nil {
		state.written, err = c.listOffsets(ctx, len(topic.Partitions), latest, readUncommitted)
	}
	if err == nil {
		state.ends, err = c.listOffsets(ctx, len(topic.Partitions), latest, readCommitted)
	}
	if err != nil {
		return nil, c.explain(err)
	}
	return state, nil
}

func (c *client) listOffsets(ctx context.Context, partitions int, timestamp int64, isolation int8) ([]int64, error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: c.spec.Topic}
	for i := range int32(partitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, timestamp
		topic.Partitions = append(topic.Partitions, p)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel, request.Topics = isolation, []kmsg.ListOffsetsRequestTopic{topic}

	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}

	offsets, listed := make([]int64, partitions), 0
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			if p.Partition >= 0 && int(p.Partition) < partitions {
				offsets[p.Partition] = p.Offset
				listed++
			}
		}
	}
	if listed != partitions {
		return nil, fmt.Errorf("the brokers listed the offsets of %d of %d partitions", listed, partitions)
	}
	return offsets, nil
}

// check connects, and looks for the topic and for the permission of an operation on it.
func check(ctx context.Context, env connector.Env, field string, spec *api.Kafka, operation kmsg.ACLOperation) []api.Problem {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	c, err := newClient(env, spec)
	if err != nil {
		return []api.Problem{{Field: field, Message: err.Error()}}
	}
	defer c.Close()

	topic, err := c.metadata(ctx)
	if err == nil {
		_, err = c.describe(ctx) // reaches each leader at its advertised address
	}
	switch {
	case err != nil:
		return []api.Problem{{Field: field, Message: err.Error()}}
	case topic.AuthorizedOperations > 0 && topic.AuthorizedOperations&(1<<operation) == 0: // not every broker reports them
		return []api.Problem{{
			Field: field + ".topic", Message: fmt.Sprintf("the user lacks the permission %s on the topic %s", operation, spec.Topic),
			Fix: fmt.Sprintf("kafka-acls.sh --add --allow-principal User:NAME --operation %s --topic %s", operation, spec.Topic),
		}}
	}
	return nil
}
