package group

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
)

// processor does one piece of work at a time.
type processor chan struct{}

func (p processor) spend(d time.Duration) {
	p <- struct{}{}
	time.Sleep(d)
	<-p
}

// load starts writers that call think and propose cmd in a loop, and waits until they are in a steady state.
func (l *testLog) load(writers int, cmd command.Command, think func(writer int)) {
	for i := range writers {
		l.running.Go(func() {
			for {
				think(i)
				if _, err := l.Do(context.Background(), &cmd); err != nil {
					return
				}
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
}

func TestLoneWriterNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		latencies := make(chan time.Duration, 1)
		l := newTestLog(t, options(4), func(*Batch) { time.Sleep(<-latencies) })
		for i := range 20 {
			want := time.Duration(1+i%5) * time.Millisecond // as on a busy machine
			latencies <- want
			got, _ := l.write(t, keys)
			require.Equal(t, want, got)
		}
	})
}

// Three nodes each have one command in flight, and the followers' next commands arrive later than the leader's.
func TestWritersShareABatchUnderSaturation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cpu := make(processor, 1)
		l := newTestLog(t, options(4), func(b *Batch) { cpu.spend(time.Duration(2+b.Len()) * 300 * time.Microsecond) })
		l.write(t, messages)
		l.load(2, command.Command{Kind: messages}, func(int) { cpu.spend(200 * time.Microsecond) })

		total := 0
		for range 20 {
			_, size := l.write(t, messages)
			total += size
		}
		require.GreaterOrEqual(t, total, 50, "most batches hold all three")
	})
}

func TestNetworkDelayAloneCausesNoWaitBeyondTheNextSlot(t *testing.T) {
	const roundTrip = 2 * time.Millisecond
	for others, most := range map[int]time.Duration{1: roundTrip, 3: roundTrip, 64: roundTrip + roundTrip/4} {
		synctest.Test(t, func(t *testing.T) {
			l := newTestLog(t, options(4), takes(roundTrip))
			l.load(others, command.Command{Kind: keys}, func(i int) { time.Sleep(time.Duration(1+i) * 10 * time.Microsecond) })
			for range 20 {
				time.Sleep(130 * time.Microsecond)
				latency, _ := l.write(t, keys)
				require.LessOrEqual(t, latency, most, "beside %d writers", others)
			}
		})
	}
}

func TestWaitEndsAtMaxDelayOrClose(t *testing.T) {
	for _, maxDelay := range []time.Duration{0, time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			opts := options(4)
			opts.MaxDelay = maxDelay
			l := newTestLog(t, opts, takes(time.Second))
			l.write(t, keys)

			l.queue(commands(keys, 10, 1))
			latency, _ := l.write(t, keys)
			require.Equal(t, time.Second+maxDelay, latency)

			l.queue(commands(keys, 10, 1))
			l.queue(commands(keys, 1, 1))
			l.Close(errs.New(errs.ShuttingDown, "closed"))
			synctest.Wait()
			require.Zero(t, l.Len())
		})
	}
}

func TestFloodDelaysOtherServicesLittle(t *testing.T) {
	const idle, perByte = time.Millisecond, 5 * time.Nanosecond
	for name, flood := range map[string]command.Command{
		"large commands": {Kind: messages, Payload: make([]byte, 16<<10)},
		"long applies":   {Kind: messages, RequestID: command.RequestID{Seq: 16 << 10}},
	} {
		for _, slots := range []int{1, 4} {
			t.Run(fmt.Sprint(name, ", slots=", slots), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cpu := make(processor, 1)
					l := newTestLog(t, options(slots), func(b *Batch) {
						work := len(b.Data)
						for _, p := range b.proposals {
							work += int(p.cmd.Seq)
						}
						time.Sleep(idle)
						cpu.spend(time.Duration(work) * perByte)
					})
					l.write(t, keys)
					l.load(500, flood, func(int) {})

					for range 20 {
						time.Sleep(700 * time.Microsecond)
						latency, _ := l.write(t, keys)
						require.LessOrEqual(t, latency, 2*(idle+(budgetPerMillisecond+1024)*perByte), "the batch in flight and its own")
					}
				})
			})
		}
	}
}

func TestBudgetEndsWhenOtherServicesAreIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLog(t, options(4), takes(time.Millisecond))
		l.write(t, keys)
		l.queue(commands(messages, 100, 16<<10))
		require.NotZero(t, l.Len())

		time.Sleep(activeFor)
		l.queue(commands(messages, 100, 16<<10))
		require.Zero(t, l.Len())
	})
}

func TestHousekeepingSetsNoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := options(4)
		opts.IsHousekeeping = func(c *command.Command) bool { return c.Kind == keys }
		l := newTestLog(t, opts, takes(time.Millisecond))
		l.write(t, keys)

		l.queue(commands(messages, 100, 16<<10))
		require.Zero(t, l.Len())
	})
}

func TestServicesShareABatchUnlessForwarded(t *testing.T) {
	for forwards, want := range map[bool]int{false: 6, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			opts := options(1)
			opts.Forwards = forwards
			l := newTestLog(t, opts, takes(time.Second))
			l.queue(commands(messages, 1, 1))
			l.queue(commands(messages, 5, 1))

			latency, size := l.write(t, keys)
			require.Equal(t, 2*time.Second, latency)
			require.Equal(t, want, size)
		})
	}
}

func TestFloodYieldsOnlyWhileItIsSlowAndOthersWrite(t *testing.T) {
	for name, c := range map[string]struct {
		apply          time.Duration
		others, yields bool
	}{
		"slow beside others": {5 * time.Millisecond, true, true},
		"slow alone":         {5 * time.Millisecond, false, false},
		"fast beside others": {time.Millisecond, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var busy atomic.Int64
			l := newTestLog(t, options(4), func(b *Batch) {
				time.Sleep(time.Millisecond)
				if len(b.Data) > bulkCost {
					time.Sleep(c.apply)
					busy.Add(int64(time.Millisecond + c.apply))
				}
			})
			l.write(t, keys)
			if c.others {
				l.load(1, command.Command{Kind: keys}, func(int) { time.Sleep(10 * time.Millisecond) })
			}
			l.load(4, commands(messages, 1, 100<<10)[0], func(int) {})

			const period = 200 * time.Millisecond
			busy.Store(0)
			time.Sleep(period)
			want := map[bool]float64{true: 1.0 / 3, false: 1}[c.yields]
			require.InDelta(t, want, float64(busy.Load())/float64(period), 0.1, name)
		})
	}
}

func TestBaseLatencyFollowsASlowerNetwork(t *testing.T) {
	var l latency
	start := time.Now()
	l.observe(time.Millisecond, start)

	const slower = 40 * time.Millisecond
	for elapsed := slower; elapsed < 3*baseWindow; elapsed += slower {
		l.observe(slower, start.Add(elapsed))
	}
	require.Equal(t, slower, l.base)
	require.Zero(t, l.queuing())
}
