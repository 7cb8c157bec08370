package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/localswitch"
)

// startShop runs a server and a worker until the test ends.
func startShop(t *testing.T, sendReceipt func(context.Context, Order) error) *Shop {
	server := localswitch.ForTestWith(t, localswitch.Options{Manifest: "../nekoq.yaml"})
	shop := &Shop{Client: server.Client(), SendReceipt: sendReceipt}

	var worker sync.WaitGroup
	worker.Go(func() {
		if err := shop.Work(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(worker.Wait)
	return shop
}

func TestOrderGetsAReceiptAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		receipts := make(chan Order, 1)
		shop := startShop(t, func(_ context.Context, order Order) error {
			receipts <- order
			return nil
		})

		id, err := shop.PlaceOrder(t.Context(), "ada@example.com", 1250)
		require.NoError(t, err)
		require.Equal(t, Order{ID: id, Email: "ada@example.com", Cents: 1250}, <-receipts)

		sales, err := shop.Report(t.Context())
		require.NoError(t, err)
		require.Equal(t, Sales{Orders: 1, Cents: 1250}, sales)
	})
}

func TestOrderOutlastsTheMailServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shop := startShop(t, func(context.Context, Order) error { return errors.New("the mail server is down") })
		_, err := shop.PlaceOrder(t.Context(), "ada@example.com", 1250)
		require.NoError(t, err)

		time.Sleep(23 * time.Minute) // of virtual time
		dead, err := shop.Client.MQ().Peek(t.Context(), client.PeekMessages{Queue: "orders", State: "dead"})
		require.NoError(t, err)
		require.Len(t, dead, 1)
		require.Equal(t, "the mail server is down", dead[0].LastError)

		sales, err := shop.Report(t.Context())
		require.NoError(t, err)
		require.Equal(t, Sales{Orders: 1, Cents: 1250}, sales, "four attempts count as one order")
	})
}
