package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/services/operation"
)

// measureQueueScale measures a burst of delayed messages and a large backlog, each on a new cluster.
func (s *settings) measureQueueScale(ctx context.Context) error {
	for _, nodes := range s.nodes {
		fmt.Printf("\n## Many messages, %d node(s); synced on a majority before they are answered\n\n", nodes)
		for _, part := range []struct {
			name string
			run  func(context.Context, *nekoqSide) error
		}{{"due", s.measureDelayedBurst}, {"backlog", s.measureBacklog}} {
			if !s.opSelected(part.name) {
				continue
			}

			neko, err := s.startCluster(ctx, fmt.Sprintf("%s%d", part.name, nodes), nodes)
			if err != nil {
				return err
			}
			err = part.run(ctx, neko)
			neko.close()
			if err != nil {
				return fmt.Errorf("%s: %w", part.name, err)
			}
		}
	}
	return nil
}

const batchSize = 1000

// createTopicAndQueue creates a topic and a queue with the same name, and binds them.
func (s *nekoqSide) createTopicAndQueue(ctx context.Context, name string, spec client.QueueSpec) error {
	mq := s.c.MQ()
	if _, err := mq.CreateTopic(ctx, name, client.TopicSpec{}); err != nil {
		return err
	}
	if _, err := mq.CreateQueue(ctx, name, spec); err != nil {
		return err
	}
	_, err := mq.Bind(ctx, client.Binding{Topic: name, Queue: name})
	return err
}

func batchOf(content []byte) []client.NewMessage {
	messages := make([]client.NewMessage, batchSize)
	for i := range messages {
		messages[i] = client.NewMessageOf("", content)
	}
	return messages
}

// measureDelayedBurst publishes s.messageCount delayed messages with the same due time. It measures how
// late consumers receive them, and the latency of a concurrent put every putInterval.
func (s *settings) measureDelayedBurst(ctx context.Context, neko *nekoqSide) error {
	if err := neko.createTopicAndQueue(ctx, "due", client.QueueSpec{}); err != nil {
		return err
	}
	publish := func(due time.Time) error {
		_, err := neko.c.MQ().Send(ctx, client.Publication{Topic: "due", At: due, Messages: batchOf(make([]byte, 256))})
		return err
	}

	// Time a few publishes first, to set the due time far enough ahead.
	const trials = 3
	began := time.Now()
	for range trials {
		if err := publish(began.Add(time.Hour)); err != nil {
			return err
		}
	}
	batches := s.messageCount / batchSize
	due := time.Now().Add(5*time.Second + 2*time.Since(began)*time.Duration(batches)/trials)
	began = time.Now()
	for range batches {
		if err := publish(due); err != nil {
			return err
		}
	}
	if time.Now().After(due) {
		return fmt.Errorf("publishing took %v, longer than was planned; nothing else may use the machine", time.Since(began))
	}

	// All messages of a batch are recorded with the batch's delay.
	var mu sync.Mutex
	delays := []time.Duration{}
	var wg sync.WaitGroup
	consumeCtx, stop := context.WithCancel(ctx)
	defer stop()
	for range 8 {
		wg.Go(func() {
			for consumeCtx.Err() == nil {
				messages, err := neko.c.MQ().Take(consumeCtx, client.TakeMessages{
					Queue: "due",
					Max:   batchSize,
					Wait:  operation.Duration(20 * time.Second),
				})
				delay := time.Since(due)
				if err != nil || neko.c.MQ().Ack(consumeCtx, "due", messages...) != nil {
					continue
				}
				mu.Lock()
				for range messages {
					delays = append(delays, delay)
				}
				if len(delays) == s.messageCount {
					stop()
				}
				mu.Unlock()
			}
		})
	}

	var before, during []time.Duration
	for i := 0; consumeCtx.Err() == nil; i++ {
		at := time.Now()
		if at.Before(due.Add(-2 * time.Second)) {
			pause(ctx, time.Until(due.Add(-2*time.Second)))
			continue
		}
		if err := neko.put(ctx, key(0, i), []byte("value")); err != nil {
			return err
		}
		if at.Before(due) {
			before = append(before, time.Since(at))
		} else {
			during = append(during, time.Since(at))
		}
		pause(ctx, time.Until(at.Add(putInterval)))
	}
	stop()
	wg.Wait()
	slices.Sort(delays)
	n := len(delays)
	fmt.Printf("%d messages due at once: first %.2f s late, half %.2f s, last %.2f s; puts before p50/p99/max %s, beside %s\n",
		n, delays[0].Seconds(), delays[n/2].Seconds(), delays[n-1].Seconds(), formatPercentiles(before), formatPercentiles(during))
	return nil
}

// measureBacklog fills a queue without consumers with s.messageCount messages of 1 KiB, and prints the
// effect on publishes, puts and a restart.
func (s *settings) measureBacklog(ctx context.Context, neko *nekoqSide) error {
	if err := neko.createTopicAndQueue(ctx, "backlog", client.QueueSpec{MaxBytes: 1 << 40}); err != nil {
		return err
	}
	messages := batchOf(make([]byte, 1024))
	const publishers = 4
	measurePublishRate := func(n int) (float64, error) {
		began := time.Now()
		failed := make(chan error, publishers)
		for range publishers {
			go func() {
				var err error
				for i := 0; i < n/batchSize/publishers && err == nil; i++ {
					_, err = client.Call(ctx, neko.c, &mqapi.Publish, &mqapi.PublishRequest{Topic: "backlog", Messages: messages})
				}
				failed <- err
			}()
		}
		for range publishers {
			if err := <-failed; err != nil {
				return 0, err
			}
		}
		return float64(n) / time.Since(began).Seconds(), nil
	}
	timePuts := func() (all []time.Duration, err error) {
		for i := range 200 {
			began := time.Now()
			if err := neko.put(ctx, key(1, i), []byte("value")); err != nil {
				return nil, err
			}
			all = append(all, time.Since(began))
		}
		return all, nil
	}

	emptyLatencies, err := timePuts()
	if err != nil {
		return err
	}
	tenth := s.messageCount / 10
	first, err := measurePublishRate(tenth)
	if err != nil {
		return err
	}
	if _, err := measurePublishRate(s.messageCount - 2*tenth); err != nil {
		return err
	}
	last, err := measurePublishRate(tenth)
	if err != nil {
		return err
	}
	backlogLatencies, err := timePuts()
	if err != nil {
		return err
	}
	took, err := neko.restart(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	taken, err := neko.c.MQ().Take(ctx, client.TakeMessages{Queue: "backlog", Max: batchSize, Wait: operation.Duration(time.Minute)})
	if err != nil {
		return err
	}
	firstTake := time.Since(began)
	size := int64(0)
	if info, err := os.Stat(filepath.Join(neko.nodes[0].Dir, "state.db")); err == nil {
		size = info.Size()
	}
	rss, anon := neko.nodes[0].Memory()
	fmt.Printf("%d messages of 1 KiB in a queue: %.0f a second at first, %.0f at the end; state file %.1f GB; puts p50/p99/max before %s, with the backlog %s; ready %.2f s after a restart, the first %d taken after %.2f s; memory %d MiB, of it %d not of files\n",
		s.messageCount, first, last, float64(size)/1e9, formatPercentiles(emptyLatencies),
		formatPercentiles(backlogLatencies), took.Seconds(), len(taken), firstTake.Seconds(), rss>>20, anon>>20)
	return nil
}
