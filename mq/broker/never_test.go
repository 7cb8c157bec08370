package broker_test

import (
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/server"
)

// The tests of this file use the values with which programs say "never" and "forever".

// neverInNewYork is in the year 10000 in UTC.
var neverInNewYork = time.Date(9999, 12, 31, 23, 59, 59, 0, time.FixedZone("EST", -5*60*60))

func TestAMessageThatIsNeverDueIsListed(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "billing", api.QueueSpec{})

	n.httpOK("POST", "/v1/mq/topics/orders/messages", `{"at":"`+neverInNewYork.Format(time.RFC3339)+`","messages":[{"text":"x"}]}`)
	require.Contains(t, n.httpOK("GET", "/v1/mq/delayed", ""), `"due":"9999-12-31T23:59:59.999Z"`)
}

func TestTheLongestDurationReadsBack(t *testing.T) {
	t.Parallel()
	longest := time.Duration(math.MaxInt64).Truncate(time.Millisecond)
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "billing", api.QueueSpec{TTL: math.MaxInt64, AckWait: math.MaxInt64})

	queue := call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "billing"})
	require.EqualValues(t, longest, queue.TTL)
	require.EqualValues(t, longest, queue.AckWait)

	consumer, err := n.queues().CreateConsumer(t.Context(), "orders", jetstream.ConsumerConfig{Durable: "audit", AckWait: math.MaxInt64})
	require.NoError(t, err)
	require.Equal(t, longest, consumer.CachedInfo().Config.AckWait)
}

func TestAConsumerThatStartsAfterTheYear9999IsRejected(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "billing", api.QueueSpec{})

	_, err := n.queues().CreateConsumer(t.Context(), "orders", jetstream.ConsumerConfig{
		Durable: "audit", DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &neverInNewYork,
	})
	require.ErrorContains(t, err, "opt_start_time: must be in the years 0 to 9999")
}
