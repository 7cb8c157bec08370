package connect

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func TestWriteEndsBeforeItsMessagesAreRedelivered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		began := time.Now()
		q := &queueSource{take: client.TakeMessages{AckWait: operation.Duration(10 * time.Second)}, takenAt: began}
		q.hold([]client.Message{{ID: "1", Receipt: "r"}})
		time.Sleep(time.Second)

		err := q.whileHeld(t.Context(), func(ctx context.Context) error {
			time.Sleep(4 * time.Second)
			q.oldest().start.at.Store(new(time.Now())) // the last extension that succeeds
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(t, err, errHoldEnding)
		require.Equal(t, 14*time.Second, time.Since(began))
	})
}
