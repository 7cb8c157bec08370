package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/virtual"
)

// ledger records what the handlers of a queue's consumers do. A message's body is its name.
type ledger struct {
	mu          sync.Mutex
	began       time.Time
	events      []string
	firstStarts map[string][]string // the messages of each key
	startedBy   map[string][]int    // the consumers of each message
	completed   map[string]bool
}

func newLedger() *ledger {
	return &ledger{began: time.Now(), firstStarts: map[string][]string{}, startedBy: map[string][]int{}, completed: map[string]bool{}}
}

// handler returns a handler that ignores its context, and so completes every message that it starts.
func (l *ledger) handler(consumer int, durations map[string]time.Duration) func(context.Context, *client.Message) error {
	return func(_ context.Context, m *client.Message) error {
		name := string(m.Bytes())

		l.mu.Lock()
		l.events = append(l.events, fmt.Sprintf("%v: consumer %d starts %s (%s), attempt %d, for %v",
			time.Since(l.began), consumer, name, m.ID, m.Attempt, durations[name]))
		if len(l.startedBy[name]) == 0 {
			l.firstStarts[m.Key] = append(l.firstStarts[m.Key], name)
		}
		l.startedBy[name] = append(l.startedBy[name], consumer)
		l.mu.Unlock()

		time.Sleep(durations[name])

		l.mu.Lock()
		defer l.mu.Unlock()
		l.completed[name] = true
		return nil
	}
}

// check compares the ledger with the published messages of each key.
func (l *ledger) check(t *testing.T, published map[string][]string, isOrdered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for key, names := range published {
		if isOrdered {
			assert.Equal(t, names, l.firstStarts[key], "the order of the first starts")
		}
		for _, name := range names {
			consumers := slices.Sorted(slices.Values(l.startedBy[name]))
			assert.Equal(t, slices.Compact(slices.Clone(consumers)), consumers, "the consumers that have started %s", name)
			assert.True(t, l.completed[name], "%s was not completed", name)
		}
	}
	if t.Failed() {
		t.Log(strings.Join(l.events, "\n"))
	}
}

func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}

// disturb causes outages of a link, most of which are longer than the ack wait.
func disturb(link *faultproxy.Link, random *rand.Rand) {
	for range 6 {
		time.Sleep(randomDuration(random, 4*time.Second))
		switch random.IntN(3) {
		case 0:
			link.Stall(faultproxy.Out)
		case 1:
			link.Stall(faultproxy.Back)
		default:
			link.Cut()
		}

		time.Sleep(time.Second + randomDuration(random, 6*time.Second))
		if random.IntN(3) == 0 {
			link.Break()
		}
		link.Heal()
	}
}

// However its link fails, no consumer does the work of a message twice, and the messages of a key start in order.
func TestOutagesRepeatNoCompletedWork(t *testing.T) {
	const keys, messagesPerKey = 3, 8

	for seed := range uint64(12) {
		consumers, workers, isOrdered := 1+int(seed%2), []int{1, 4}[seed/2%2], seed/4%3 != 2

		virtual.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			var topic client.TopicSpec
			if isOrdered {
				topic.OrderBy = "key"
			}
			q := newLateQueue(t, topic, client.QueueSpec{MaxDeliveries: 1000})

			published, durations := map[string][]string{}, map[string]time.Duration{}
			var work time.Duration
			for i := range keys * messagesPerKey {
				key := fmt.Sprint("key", random.IntN(keys))
				name := fmt.Sprint(key, "-", i)
				q.publish(key, name)
				published[key] = append(published[key], name)
				durations[name] = randomDuration(random, []time.Duration{time.Millisecond, time.Second, 8 * time.Second}[random.IntN(3)])
				work += durations[name]
			}

			ledger := newLedger()
			var outages sync.WaitGroup
			for consumer := range consumers {
				c, link := q.connectFar()
				runUntilCleanup(t, c.MQ().Subscribe, client.Subscription{
					Queue: "work", Workers: workers, Prefetch: random.IntN(20), Handle: ledger.handler(consumer, durations),
				})
				own := rand.New(rand.NewPCG(seed, random.Uint64()))
				outages.Go(func() { disturb(link, own) })
			}
			outages.Wait()

			// That is enough for one worker to reconnect and do all the work.
			limit := time.Now().Add(work + 30*time.Second)
			for len(q.remaining()) > 0 && time.Now().Before(limit) {
				time.Sleep(3 * time.Second)
			}
			assert.Empty(t, q.remaining(), "the consumers have stalled")
			ledger.check(t, published, isOrdered)
			require.NotContains(t, q.log.String(), "suspended", "an outage was taken for a stall of the process")
		})
	}
}
