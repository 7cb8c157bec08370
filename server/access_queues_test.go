package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func TestProducerAndConsumerDoOnlyTheirOwnWork(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &mq.SetQueue, &mq.SetQueueRequest{Queue: "work"})
		enqueue := &mq.EnqueueRequest{Queue: "work", Messages: []mq.NewMessage{{}}}
		take := &mq.TakeRequest{Queue: "work"}
		assertCannotDelete := func(c *client.Client) {
			assertForbidden(n, c, &mq.Purge, &mq.PurgeRequest{Queue: "work"})
			assertForbidden(n, c, &mq.DropDead, &mq.DropDeadRequest{Queue: "work", All: true})
		}

		producer := n.aliceWith("allow publish queue/work")
		ids := call(n, producer, &mq.Enqueue, enqueue).IDs
		assertForbidden(n, producer, &mq.Take, take)
		assertForbidden(n, producer, &mq.Peek, &mq.PeekRequest{Queue: "work"})
		assertForbidden(n, producer, &mq.Redrive, &mq.RedriveRequest{Queue: "work", All: true})
		assertCannotDelete(producer)

		consumer := n.aliceWith("allow read,consume queue/work", "allow write system/transactions")
		call(n, consumer, &mq.RejectByID, &mq.RejectRequest{Queue: "work", IDs: ids})
		assertCannotDelete(consumer)
		assertForbidden(n, consumer, &mq.Enqueue, enqueue)
		assertForbidden(n, consumer, &mq.Ask, &mq.AskRequest{Queue: "work"})
		assertForbidden(n, consumer, &mq.Redrive, &mq.RedriveRequest{Queue: "work", IDs: ids, Message: &mq.NewMessage{}})
		call(n, consumer, &mq.Redrive, &mq.RedriveRequest{Queue: "work", IDs: ids})

		messages := call(n, consumer, &mq.Take, take).Messages
		require.Len(t, messages, 1)
		_, err := consumer.Transact(t.Context(), client.AckStep("work", messages...), client.NewStep(&mq.Enqueue, enqueue))
		assert.Equal(t, errs.Forbidden, errs.CodeOf(err))
		_, err = consumer.Transact(t.Context(), client.AckStep("work", messages...))
		assert.NoError(t, err)
	})
}

func TestPublishOrDeleteCancelsADelayedMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &mq.SetQueue, &mq.SetQueueRequest{Queue: "work"})
		delayed := &mq.EnqueueRequest{Queue: "work", Messages: []mq.NewMessage{{}}, Delay: operation.Duration(time.Hour)}
		cancel := func() *mq.CancelEnqueuedRequest {
			return &mq.CancelEnqueuedRequest{Queue: "work", ID: asRoot(n, &mq.Enqueue, delayed).IDs[0]}
		}

		for _, action := range []string{"publish", "delete", "write"} {
			call(n, n.aliceWith("allow "+action+" queue/work"), &mq.CancelEnqueued, cancel())
			assertForbidden(n, n.aliceWith("allow * *", "deny "+action+" queue/work"), &mq.CancelEnqueued, cancel())
		}
		assertForbidden(n, n.aliceWith("allow read,consume queue/work"), &mq.CancelEnqueued, cancel())
	})
}
