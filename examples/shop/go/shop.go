package main

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/client"
)

// Order is the body of a message, and the value of a key.
type Order struct {
	ID    string `json:"id"`
	Email string `json:"email"`
	Cents int    `json:"cents"`
}

// Sales is the result of the job sales-report.
type Sales struct {
	Orders int `json:"orders"`
	Cents  int `json:"cents"`
}

// Shop takes orders, and handles them in the background.
type Shop struct {
	Client      *client.Client
	SendReceipt func(context.Context, Order) error
}

// PlaceOrder queues an order, and returns its ID.
func (s *Shop) PlaceOrder(ctx context.Context, email string, cents int) (string, error) {
	id, err := s.Client.Numgen().Next(ctx, "orders")
	if err != nil {
		return "", err
	}

	message, err := client.NewMessageJSON("", Order{ID: id, Email: email, Cents: cents})
	if err != nil {
		return "", err
	}
	_, err = s.Client.MQ().Enqueue(ctx, "orders", message)
	return id, err
}

// Report runs the job sales-report, and waits for its result.
func (s *Shop) Report(ctx context.Context) (Sales, error) {
	run, err := s.Client.Jobs().Run(ctx, "default", "sales-report", nil)
	if err != nil {
		return Sales{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if run, err = s.Client.Jobs().WaitRun(ctx, run.ID); err != nil {
		return Sales{}, err
	}
	if run.State != "succeeded" {
		return Sales{}, fmt.Errorf("the report ended as %s: %s", run.State, run.Reason)
	}

	var sales Sales
	err = json.Unmarshal([]byte(run.Output), &sales)
	return sales, err
}

// Work handles orders and reports until ctx ends.
func (s *Shop) Work(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		return s.Client.MQ().Subscribe(ctx, client.Subscription{
			Queue:   "orders",
			Workers: 8,
			Timeout: 30 * time.Second,
			Handle:  client.HandleJSON(s.handleOrder),
		})
	})
	group.Go(func() error {
		return s.Client.Jobs().Work(ctx, client.JobWorker{Queues: []string{"reports"}, Do: s.addUpSales})
	})
	return group.Wait()
}

// handleOrder runs again after an error. It then writes the same key, so that no order counts twice.
func (s *Shop) handleOrder(ctx context.Context, m *client.Message, order Order) error {
	if _, err := s.Client.KV().Put(ctx, "orders/"+order.ID, m.Bytes()); err != nil {
		return err
	}
	return s.SendReceipt(ctx, order)
}

func (s *Shop) addUpSales(ctx context.Context, run *client.JobRun) error {
	var sales Sales
	for entry, err := range s.Client.KV().All(ctx, "orders/") {
		if err != nil {
			return err
		}

		var order Order
		if err := json.Unmarshal(entry.Value, &order); err != nil {
			return err
		}
		sales.Orders++
		sales.Cents += order.Cents
	}
	return run.ResultJSON(sales)
}
