package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// op performs one operation. worker is the index of the client, and n counts that client's operations.
type op func(ctx context.Context, worker, n int) error

// measurement is the result of one run of a load.
type measurement struct {
	ops      int
	took     time.Duration
	p50, p99 time.Duration
	// CPU time of the servers, and of this process, which runs all clients.
	server, client time.Duration

	// Only the part "delivery" sets these.
	paced  bool    // the load fixed the rate, so the latency is the result
	stored int     // confirmed publishes
	syncs  int     // of all servers, or uncounted
	idle   float64 // share of the machine's CPU time
}

func (m measurement) rate() float64 { return float64(m.ops) / m.took.Seconds() }

// speed is the figure by which runs are compared: the rate, or the inverse of the latency of a paced load.
func (m measurement) speed() float64 {
	if m.paced {
		return 1 / m.p50.Seconds()
	}
	return m.rate()
}

// microsPerOp returns d divided by the number of operations, in microseconds.
func (m measurement) microsPerOp(d time.Duration) float64 {
	return float64(d.Nanoseconds()) / 1e3 / float64(m.ops)
}

// ownCPU returns the CPU time that this process has used.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

var errNoOperations = errors.New("no operation finished")

// runLoad calls f in a loop from one goroutine per client. It measures for d, after a warm-up of d/4. The
// first error ends the run, because failures would distort the result. serverCPU returns the cumulative
// CPU time of the servers, and may be nil.
func runLoad(ctx context.Context, clients int, d time.Duration, f op, serverCPU func() time.Duration) (measurement, error) {
	return runObservedLoad(ctx, clients, d, f, serverCPU, unobserved)
}

// runObservedLoad is like runLoad, and runs observe during the measured interval.
func runObservedLoad(
	ctx context.Context, clients int, d time.Duration, f op, serverCPU func() time.Duration, observe observer,
) (measurement, error) {
	if serverCPU == nil {
		serverCPU = func() time.Duration { return 0 }
	}
	ctx, cancel := context.WithTimeout(ctx, d+d/4+30*time.Second)
	defer cancel()

	var (
		wg        sync.WaitGroup
		stop      atomic.Bool
		counting  atomic.Bool
		firstErr  atomic.Pointer[error]
		latencies = make([][]time.Duration, clients)
		ops       = make([]int, clients)
	)
	for w := range clients {
		wg.Go(func() {
			for n := 0; !stop.Load(); n++ {
				start := time.Now()
				if err := f(ctx, w, n); err != nil {
					err = fmt.Errorf("client %d, operation %d: %w", w, n, err)
					firstErr.CompareAndSwap(nil, &err)
					stop.Store(true)
					return
				}
				if counting.Load() {
					ops[w]++
					if len(latencies[w]) < 1<<17 {
						latencies[w] = append(latencies[w], time.Since(start))
					}
				}
			}
		})
	}

	pause(ctx, d/4)
	stopObserving := observe()
	server, client := serverCPU(), ownCPU()
	counting.Store(true)
	start := time.Now()
	pause(ctx, d)
	counting.Store(false)
	took := time.Since(start)
	server, client = serverCPU()-server, ownCPU()-client

	stop.Store(true)
	observeErr := stopObserving()
	wg.Wait()
	if err := firstErr.Load(); err != nil {
		return measurement{}, *err
	}
	if observeErr != nil {
		return measurement{}, observeErr
	}

	r := measurement{took: took, server: server, client: client}
	var all []time.Duration
	for w := range clients {
		r.ops += ops[w]
		all = append(all, latencies[w]...)
	}
	if len(all) == 0 {
		return r, fmt.Errorf("%w in %v", errNoOperations, took)
	}

	r.p50, r.p99 = percentiles(all)
	return r, nil
}

// percentiles sorts times, which must not be empty.
func percentiles(times []time.Duration) (p50, p99 time.Duration) {
	slices.Sort(times)
	return times[len(times)/2], times[len(times)*99/100]
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// medianByRate returns the measurement with the median rate, or with the median latency if the load was paced.
func medianByRate(rs []measurement) measurement {
	s := slices.Clone(rs)
	slices.SortFunc(s, func(a, b measurement) int { return cmp.Compare(a.speed(), b.speed()) })
	return s[len(s)/2]
}

// formatRatio formats the result of compareRates, with the margin of error if there is one.
func formatRatio(a, b []measurement) string {
	ratio, margin := compareRates(a, b)
	if margin == 0 {
		return fmt.Sprintf("%.2f", ratio)
	}
	return fmt.Sprintf("%.3f ± %.3f", ratio, margin)
}

// compareRates returns the ratio of the speeds of two sides that ran alternately. With fewer than ten
// rounds it is the ratio of the medians. Otherwise it is the geometric mean of the per-round ratios, and
// margin is two standard errors. Pairing by round cancels drift in the machine's speed, which affects
// both sides of a short round alike.
func compareRates(a, b []measurement) (ratio, margin float64) {
	if len(a) < 10 || len(a) != len(b) {
		return medianByRate(a).speed() / medianByRate(b).speed(), 0
	}

	var sum, squares float64
	for i := range a {
		x := math.Log(a[i].speed() / b[i].speed())
		sum += x
		squares += x * x
	}

	n := float64(len(a))
	ratio = math.Exp(sum / n)
	variance := (squares - sum*sum/n) / (n - 1)
	return ratio, 2 * ratio * math.Sqrt(variance/n)
}
