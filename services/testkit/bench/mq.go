package main

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/operation"
)

// messages compares publishing and consuming with JetStream. Both have synced every message to
// the disk, three nodes on a majority of them, when they acknowledge it.
func (s *settings) messages(ctx context.Context) error {
	for _, nodes := range s.nodes {
		if err := s.messagesOn(ctx, nodes); err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) messagesOn(ctx context.Context, nodes int) error {
	data := bytes.Repeat([]byte("m"), 256)
	head(fmt.Sprintf("Messages of 256 B beside JetStream, %d node(s), synced always", nodes))
	ours, err := s.cluster(ctx, "mq", nodes)
	if err != nil {
		return err
	}
	defer ours.close()
	if err := ours.makeQueue(ctx); err != nil {
		return err
	}
	theirs := &jetStreamSide{}
	if s.only != "nekoq" {
		if theirs, err = startJetStream(ctx, s.dir, nodes); err != nil {
			return err
		}
		defer theirs.close()
	}

	for _, clients := range s.clients {
		if err := s.compare(ctx, "publish", clients,
			side{"nekoq", func(ctx context.Context, _, _ int) error { return ours.publish(ctx, data, 1) }, ours.cpu},
			side{"jetstream", func(ctx context.Context, w, _ int) error { return theirs.publish(ctx, w, data) }, theirs.cpu}); err != nil {
			return err
		}
	}
	if err := s.compare(ctx, "take 100 and ack", 16,
		side{"nekoq", func(ctx context.Context, w, _ int) error { return ours.consume(ctx, w, data) }, ours.cpu},
		side{"jetstream", func(ctx context.Context, w, _ int) error {
			if n, err := theirs.consume(); err != nil || n > 0 {
				return err
			}
			for range 100 {
				if err := theirs.publish(ctx, w, data); err != nil {
					return err
				}
			}
			return nil
		}, theirs.cpu}); err != nil {
		return err
	}
	return nil
}

func (s *nekoqSide) makeQueue(ctx context.Context) error {
	if _, err := client.Call(ctx, s.c, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"}); err != nil {
		return err
	}
	if _, err := client.Call(ctx, s.c, &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: api.QueueSpec{MaxBytes: 32 << 30}}); err != nil {
		return err
	}
	_, err := client.Call(ctx, s.c, &api.Bind, &api.Binding{Topic: "orders", Queue: "work"})
	return err
}

func (s *nekoqSide) publish(ctx context.Context, data []byte, n int) error {
	r := &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, n)}
	for i := range r.Messages {
		r.Messages[i] = api.NewMessage{Key: "created", Content: api.Content{Data: data}}
	}
	_, err := s.c.MQ().Send(ctx, *r)
	return err
}

func (s *nekoqSide) consume(ctx context.Context, _ int, data []byte) error {
	taken, err := client.Call(ctx, s.c, &api.Take, &api.TakeRequest{Queue: "work", Max: 100, AckWait: operation.Duration(time.Minute)})
	if err != nil {
		return err
	}
	if len(taken.Messages) == 0 {
		return s.publish(ctx, data, 100)
	}
	settle := &api.SettleRequest{Queue: "work", Action: api.Ack}
	for _, m := range taken.Messages {
		settle.Receipts = append(settle.Receipts, m.Receipt)
	}
	_, err = client.Call(ctx, s.c, &api.Settle, settle)
	return err
}
