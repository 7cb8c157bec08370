package eventlog

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

func (l *plainLog) puller(maxPending int64, from uint64) puller {
	consumer, err := l.js.CreateConsumer(l.t.Context(), "log", jetstream.ConsumerConfig{
		AckPolicy: jetstream.AckNonePolicy, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from,
	})
	require.NoError(l.t, err)
	return (&Logs{deps: Deps{MaxPending: maxPending}}).newPuller(l.js, consumer)
}

func TestAMessageAboveALoweredLimitIsAnError(t *testing.T) {
	const maxPending = 256 << 10
	log := newPlainLog(t)
	for _, size := range []int{150 << 10, 150 << 10, 2 * maxPending, 1} {
		log.publish("", strings.Repeat("a", size))
	}
	log.stop()
	log.start(maxPending)

	for _, from := range []uint64{1, 2, 4} {
		var page api.LogPage
		require.NoError(t, log.puller(maxPending, from).fetchAvailable(t.Context(), 10, &page))
		require.Len(t, page.Messages, 1)
		require.Equal(t, from+1, page.Next)
	}

	err := log.puller(maxPending, 3).fetchAvailable(t.Context(), 10, &api.LogPage{})
	require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
	require.ErrorContains(t, err, "mq.max_message_bytes")
	require.True(t, log.js.Conn().IsConnected())

	f := log.follower()
	f.awaitCheck(time.Now())
	require.ErrorContains(t, f.err, "mq.max_message_bytes")
}

func TestAStoredStatusDoesNotEndAPage(t *testing.T) {
	log := newPlainLog(t)
	log.publish("NATS/1.0\r\nStatus: 404\r\n\r\n", "")
	log.publish("NATS/1.0\r\nStatus: 503\r\n\r\n", "")

	var page api.LogPage
	p := log.puller(1<<20, 1)
	require.NoError(t, p.fetchAvailable(t.Context(), 10, &page))
	require.Len(t, page.Messages, 2)

	require.NoError(t, p.fetch(t.Context(), 1, time.Millisecond, &page))
	require.Len(t, page.Messages, 2)
}
