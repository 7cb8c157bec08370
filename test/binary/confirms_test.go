package binary_test

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

const confirmedQueue = "confirmed"

// publishWithConfirms starts an AMQP producer for each node, and returns after the first confirm. The
// returned function stops them, and requires that the queue has every confirmed message once.
func (c *cluster) publishWithConfirms() (requireConfirmed func()) {
	_, err := c.Client.MQ().CreateQueue(c.T.Context(), confirmedQueue, client.QueueSpec{AckWait: operation.Duration(time.Hour)})
	require.NoError(c.T, err)

	ctx, cancel := context.WithCancel(c.T.Context())
	confirmed := &acked{values: map[string]string{}}
	var producers sync.WaitGroup
	for _, n := range c.Nodes {
		producers.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
				publishUntilFailure(ctx, n, confirmed)
			}
		})
	}
	wait.For(c.T, "a publish is confirmed", func() bool {
		confirmed.mu.Lock()
		defer confirmed.mu.Unlock()
		return len(confirmed.values) > 0
	})

	return func() {
		cancel()
		producers.Wait()

		copies := map[string]int{}
		for more := true; more; {
			batch, err := c.Client.MQ().Take(c.T.Context(), client.TakeMessages{Queue: confirmedQueue, Max: 1000})
			require.NoError(c.T, err)
			for _, m := range batch {
				copies[string(m.Bytes())]++
			}
			more = len(batch) > 0
		}
		for body, node := range confirmed.values {
			require.Equal(c.T, 1, copies[body], "copies of %s, which %s confirmed", body, node)
		}
		c.T.Logf("%d messages confirmed, %d stored", len(confirmed.values), len(copies))
	}
}

func dialAMQP(n *process.Nekoq) (*amqp.Connection, error) {
	login := &amqp.PlainAuth{Password: n.Token}
	return amqp.DialConfig("amqps://"+n.AMQP, amqp.Config{TLSClientConfig: n.TLS.Clone(), SASL: []amqp.Authentication{login}})
}

func publishUntilFailure(ctx context.Context, n *process.Nekoq, confirmed *acked) {
	conn, err := dialAMQP(n)
	if err != nil {
		return
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil || ch.Confirm(false) != nil {
		return
	}

	for ; ctx.Err() == nil; pause(ctx, 5*time.Millisecond) {
		body := rand.Text()
		confirm, err := ch.PublishWithDeferredConfirm("", confirmedQueue, false, false, amqp.Publishing{Body: []byte(body)})
		if err != nil {
			return
		}
		if ok, _ := confirm.WaitContext(ctx); ok {
			confirmed.add(body, n.ID)
		}
	}
}
