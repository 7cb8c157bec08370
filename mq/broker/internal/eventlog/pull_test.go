package eventlog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

func (l *plainLog) puller(maxPending int64, from uint64) puller {
	consumer, err := l.js.CreateConsumer(l.t.Context(), "log", jetstream.ConsumerConfig{
		AckPolicy: jetstream.AckNonePolicy, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from,
	})
	require.NoError(l.t, err)
	return New(l.t.Context(), Deps{MaxPending: maxPending}).newPuller(l.js, consumer)
}

func TestAPageTakesAsFewPullsAsTheConsumerAllows(t *testing.T) {
	const pageLen = 100
	log := newPlainLog(t)
	for range pageLen + 1 {
		log.publish("", "a")
	}

	for maxBatch, wantPulls := range map[int]uint64{0: 1, 30: 4} {
		consumer, err := log.js.CreateConsumer(t.Context(), "log", jetstream.ConsumerConfig{
			AckPolicy: jetstream.AckNonePolicy, MaxRequestBatch: maxBatch,
		})
		require.NoError(t, err)
		source := (&Logs{external: &externalCluster{}, pulls: newPullBudget(server.MAX_PENDING_SIZE)}).newPuller(log.js, consumer)

		var page api.LogPage
		sentBefore := log.js.Conn().Stats().OutMsgs
		require.NoError(t, source.fillPage(t.Context(), pageLen, &page))
		require.Len(t, page.Messages, pageLen)
		require.EqualValues(t, pageLen+1, page.Next)
		require.Equal(t, wantPulls, log.js.Conn().Stats().OutMsgs-sentBefore, "with a maximum batch of %d", maxBatch)
	}
}

func TestAPageEndsAtItsSizeAndALargerMessageGetsItsOwn(t *testing.T) {
	const overAThird = operation.MaxPageBytes/3 + 1
	log := newPlainLog(t)
	log.stop()
	log.start(server.MAX_PENDING_SIZE)
	for _, size := range []int{overAThird, overAThird, overAThird, operation.MaxPageBytes + 1, 1, 1} {
		log.publish("", strings.Repeat("a", size))
	}

	var pages [][]string
	for from := uint64(1); from <= 6; {
		var page api.LogPage
		require.NoError(t, log.puller(server.MAX_PENDING_SIZE, from).fillPage(t.Context(), 10, &page))
		require.NotEmpty(t, page.Messages)

		var ids []string
		for _, m := range page.Messages {
			ids = append(ids, m.ID)
		}
		pages = append(pages, ids)
		from = page.Next
	}
	require.Equal(t, [][]string{{"1", "2"}, {"3"}, {"4"}, {"5", "6"}}, pages)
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
		require.NoError(t, log.puller(maxPending, from).fillPage(t.Context(), 10, &page))
		require.Len(t, page.Messages, 1)
		require.Equal(t, from+1, page.Next)
	}

	err := log.puller(maxPending, 3).fillPage(t.Context(), 10, &api.LogPage{})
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

	require.NoError(t, p.fetch(t.Context(), 1, &page))
	require.Len(t, page.Messages, 2)
}

func TestManyReadersDoNotOverflowTheSharedConnection(t *testing.T) {
	const maxPending = 1 << 20
	log := newPlainLog(t)
	log.stop()
	log.start(maxPending)
	logs := New(t.Context(), Deps{MaxPending: maxPending})

	var readers errgroup.Group
	for range 50 {
		consumer, err := log.js.CreateConsumer(t.Context(), "log", jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy})
		require.NoError(t, err)
		source := logs.newPuller(log.js, consumer)
		readers.Go(func() error {
			if isAvailable, err := source.awaitMessage(t.Context(), time.Minute); !isAvailable {
				return fmt.Errorf("no message is available: %w", err)
			}
			var page api.LogPage
			err := source.fillPage(t.Context(), 10, &page)
			if len(page.Messages) != 1 {
				return fmt.Errorf("got %d messages: %w", len(page.Messages), err)
			}
			return nil
		})
	}

	log.publish("", strings.Repeat("a", maxPending/4))
	require.NoError(t, readers.Wait())
}

func TestAPageEndsEarlyWhenMemoryIsShort(t *testing.T) {
	const messageBytes = 100 << 10
	log := newPlainLog(t)
	for range 5 {
		log.publish("", strings.Repeat("a", messageBytes))
	}
	budget := memory.NewBudget(memory.Copies * messageBytes * 5 / 2)
	read := func() (page api.LogPage, err error) {
		ctx := memory.NewContext(t.Context(), &memory.Account{Budget: budget})
		err = log.puller(1<<20, 1).fillPage(ctx, 10, &page)
		return page, err
	}

	page, err := read()
	require.NoError(t, err)
	require.Len(t, page.Messages, 2)
	require.EqualValues(t, 3, page.Next)

	// An empty page would look like the end of the log.
	_, err = read()
	require.ErrorIs(t, err, memory.ErrBusy)
}

func TestAPageNeverLacksAMessageThatWasLostOnItsWay(t *testing.T) {
	log := newPlainLog(t)
	log.publish("", "one")
	log.publish("", "two")
	source := log.puller(1<<20, 1)

	// The consumer has sent its first message, but not to this reader.
	_, err := log.js.Conn().RequestWithContext(t.Context(), fmt.Sprintf(server.JSApiRequestNextT, "log", source.consumer.Name), nil)
	require.NoError(t, err)

	var page api.LogPage
	require.ErrorIs(t, source.fillPage(t.Context(), 10, &page), errLostDelivery)
	require.Empty(t, page.Messages)
}
