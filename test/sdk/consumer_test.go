package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
)

// endlessMessage is the body of a message whose handler runs until it is cancelled.
const endlessMessage = "endless"

func handleMessage(ctx context.Context, m *client.Message) error {
	body := string(m.Bytes())
	fmt.Println("message", body)
	if body != endlessMessage {
		return nil
	}
	<-ctx.Done()
	fmt.Println("abandoned", body)
	return ctx.Err()
}

// cutOffConsumers checks that a message's handler is cancelled while all requests hang. The released SDKs wait
// for a rejection instead.
func (s *stage) cutOffConsumers() {
	runners := slices.DeleteFunc(slices.Clone(s.runners), func(r *runner) bool { return strings.HasPrefix(r.name, "released-") })
	for _, r := range runners {
		_, err := s.Client.MQ().Enqueue(s.T.Context(), r.name, client.NewMessageOf("", []byte(endlessMessage)))
		require.NoError(s.T, err)
	}
	for _, r := range runners {
		r.await("message", endlessMessage)
		r.eachLink(func(l *faultproxy.Link) { l.Stall(faultproxy.Out) })
	}

	for _, r := range runners {
		r.await("abandoned", endlessMessage)
		r.takeOverMessage()
		r.eachLink((*faultproxy.Link).Heal)
	}
	s.write()
}

// takeOverMessage acknowledges the endless message as another consumer.
func (r *runner) takeOverMessage() {
	r.until("its message passes to another consumer", func(ctx context.Context) error {
		taken, err := r.Client.MQ().Take(ctx, client.TakeMessages{Queue: r.name, Wait: operation.Duration(time.Second)})
		if err != nil {
			return err
		}
		if len(taken) == 0 || string(taken[0].Bytes()) != endlessMessage {
			return errors.New("it is still held")
		}
		return r.Client.MQ().Ack(ctx, r.name, taken[0])
	})
}
