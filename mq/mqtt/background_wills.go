package mqtt

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/table/mqtttable"
)

// backgroundPoll is how often the leader looks for due wills while some are published in the background.
const backgroundPoll = 100 * time.Millisecond

// backgroundWills publishes the wills that go to streams, beside the leader's loop. A stream without a leader would
// otherwise hold up the timers and all other wills for maxWillWait. Only the loop calls its methods.
type backgroundWills struct {
	service *Service
	batches []willBatch
	keys    map[string]bool // of the wills in batches
}

// willBatch is some wills for one stream.
type willBatch struct {
	wills []mqtttable.DueWill
	done  chan struct{}
}

// takeStreamWills starts to publish the wills that a stream captures, and returns the others.
func (b *backgroundWills) takeStreamWills(ctx context.Context, wills []mqtttable.DueWill) (others []mqtttable.DueWill) {
	byStream := map[string][]mqtttable.DueWill{}
	for _, will := range wills {
		if stream := b.service.streamOfWill(&will); stream != "" {
			byStream[stream] = append(byStream[stream], will)
			b.keys[string(will.Key)] = true
		} else {
			others = append(others, will)
		}
	}

	for _, wills := range byStream {
		batch := willBatch{wills: wills, done: make(chan struct{})}
		b.batches = append(b.batches, batch)
		go b.publish(ctx, batch)
	}
	return others
}

func (b *backgroundWills) publish(ctx context.Context, batch willBatch) {
	defer close(batch.done)

	if err := b.service.publishWills(ctx, batch.wills); err != nil && ctx.Err() == nil {
		b.service.deps.Logger.Warn("mqtt: failed to publish wills; will retry", "error", err)
		sleep.For(ctx, retryDelay)
	}
}

// forgetFinished lets the loop read the wills again that a finished batch has not published.
func (b *backgroundWills) forgetFinished() {
	b.batches = slices.DeleteFunc(b.batches, func(batch willBatch) bool {
		select {
		case <-batch.done:
		default:
			return false
		}

		for _, will := range batch.wills {
			delete(b.keys, string(will.Key))
		}
		return true
	})
}

// wait returns when all batches have finished.
func (b *backgroundWills) wait() {
	for _, batch := range b.batches {
		<-batch.done
	}
}

// streamOfWill returns the stream to which publishWills would append a will, or "".
func (s *Service) streamOfWill(will *mqtttable.DueWill) string {
	m, err := decodeMessage(&will.Publication)
	if err != nil { // publishWills reports it
		return ""
	}

	publish := mqtttable.Publish{Publication: will.Publication}
	if s.address(&publish, m) != nil {
		return ""
	}
	return s.streamOf(publish.Topic, m.addressed)
}
