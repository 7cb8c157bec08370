package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestOnlyAFailureAtShutdownWaitsForTheBackOff(t *testing.T) {
	for name, test := range map[string]struct {
		handle      func(application, handler context.Context) error
		returnsSoon bool
	}{
		"grace period ends": {returnsSoon: true, handle: func(_, handler context.Context) error {
			<-handler.Done()
			return errors.New("the export is incomplete")
		}},
		"application's context ends": {returnsSoon: true, handle: func(application, _ context.Context) error {
			<-application.Done()
			return application.Err()
		}},
		"handler completes after the grace period": {handle: func(context.Context, context.Context) error {
			time.Sleep(time.Minute)
			return nil
		}},
		"handler fails": {handle: func(application, _ context.Context) error {
			<-application.Done()
			return errors.New("no such customer")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := nodes.Connect(t, client.Config{Endpoints: []string{nodes.Local(t).Config.Native.Listen}})
				spec := client.QueueSpec{BackOff: []operation.Duration{operation.Duration(time.Hour)}}
				require.NoError(t, second(c.MQ().CreateQueue(t.Context(), "work", spec)))
				require.NoError(t, second(client.Call(t.Context(), c, &api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: make([]api.NewMessage, 1)})))

				application, stop := context.WithCancel(t.Context())
				defer stop()
				require.NoError(t, c.MQ().Subscribe(application, client.Subscription{Queue: "work", Handle: func(ctx context.Context, _ *client.Message) error {
					stop()
					return test.handle(application, ctx)
				}}))

				taken, err := c.MQ().Take(t.Context(), client.TakeMessages{Queue: "work"})
				require.NoError(t, err)
				require.Equal(t, test.returnsSoon, len(taken) == 1, "whether the next consumer got the message")
			})
		})
	}
}
