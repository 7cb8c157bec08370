package connect

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/record"
)

const (
	// The pause for a busy sink that names no time doubles from minBusyPause to maxBusyPause.
	minBusyPause, maxBusyPause = 250 * time.Millisecond, time.Minute
	// timerSlack is how late a write may be without delaying the next ones, so that coarse timers reach high rates.
	timerSlack = 5 * time.Millisecond
)

// pause is the time before which an endpoint must get no request.
type pause struct {
	Endpoint uint32
	Until    time.Time
	Cause    string // the endpoint's response, or empty for the rate limit
}

// Fields is the stored form.
func (p *pause) Fields(c *record.Codec) {
	record.Uint(c, &p.Endpoint)
	c.Time(&p.Until)
	c.String(&p.Cause)
}

// pacer spaces out the writes of a pipeline's tasks in one runtime. It is safe for concurrent use.
type pacer struct {
	endpoint uint32        // a short hash of the URL, which may be a secret
	tasks    atomic.Int64  // that share the pacer now
	turn     chan struct{} // serves the waiting writers in order

	mu    sync.Mutex
	pause pause
	busy  backoff.Backoff
}

// pacerOf returns what a new task shares with its predecessor and with the other tasks of its pipeline.
func (r *runtime) pacerOf(spec *api.Task) *pacer {
	var endpoint uint32
	if sink := spec.Spec.Sink.HTTP; sink != nil {
		address, _, _ := strings.Cut(sink.URL.Value, "?")
		endpoint = uint32(xxh3.HashString(address))
	}

	for _, t := range r.tasks {
		if t.spec.Load().ID == spec.ID && t.pacer.endpoint == endpoint {
			return t.pacer
		}
	}
	return &pacer{endpoint: endpoint, turn: make(chan struct{}, 1), busy: backoff.Backoff{Min: minBusyPause, Max: maxBusyPause}}
}

// interval returns the time between two writes. A runtime gets the share of the rate that it has of the tasks.
func (p *pacer) interval(spec *api.Spec) time.Duration {
	if spec.Sink.HTTP == nil || spec.Sink.HTTP.Rate == 0 {
		return 0
	}
	all := int64(max(spec.Parallel, 1))
	return time.Minute * time.Duration(all) / time.Duration(int64(spec.Sink.HTTP.Rate)*min(p.tasks.Load(), all))
}

// admit waits until a write may start. It returns false if the context ends first.
func (p *pacer) admit(ctx context.Context, spec *api.Spec) bool {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return false
	}

	for wait := time.Duration(0); sleep.For(ctx, wait); {
		if wait = p.reserve(p.interval(spec)); wait == 0 {
			return true
		}
	}
	return false
}

// reserve counts a write that starts now, or returns how long it must wait.
func (p *pacer) reserve(interval time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	now, due := time.Now(), p.pause.Until
	if now.Before(due) {
		return due.Sub(now)
	}
	if now.Sub(due) > timerSlack {
		due = now
	}
	p.pause = pause{Endpoint: p.endpoint, Until: due.Add(interval)}
	return 0
}

// obey pauses as a sink has asked. Concurrent writes that find it busy count as one.
func (p *pacer) obey(asked connector.RetryAfter) {
	p.mu.Lock()
	delay := asked.Delay
	if delay == 0 && p.pause.Cause == "" {
		delay = p.busy.Next()
	}
	p.mu.Unlock()

	p.extend(pause{Endpoint: p.endpoint, Until: time.Now().Add(delay), Cause: asked.Response})
}

// extend adopts a pause, unless it is for another endpoint or ends before the current one.
func (p *pacer) extend(to pause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to.Endpoint == p.endpoint && to.Until.After(p.pause.Until) {
		p.pause = to
	}
}

func (p *pacer) noteSuccess() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy.Reset()
}

// current returns the pause that is under way, if any.
func (p *pacer) current() pause {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.pause.Until) {
		return pause{}
	}
	return p.pause
}

// reason says what holds writes back, if anything does.
func (p *pacer) reason() string {
	switch current := p.current(); {
	case current.Cause != "":
		return fmt.Sprintf("waiting until %s, because the sink responded with %s", current.Until.UTC().Format(time.RFC3339), current.Cause)
	case !current.Until.IsZero() && len(p.turn) > 0:
		return api.WaitingForRate
	}
	return ""
}
