package webhook

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

const (
	// The pause after the endpoint could not be reached doubles from minPause to maxPause.
	minPause = 250 * time.Millisecond
	maxPause = time.Minute

	// throttleInterval is the minimum time between first attempts while the endpoint is overloaded.
	throttleInterval = 250 * time.Millisecond

	// The endpoint has an outage once outageMessages different messages have failed in a row. The
	// delay of a retry then doubles with each attempt, from minOutageDelay to maxOutageDelay.
	outageMessages = 4
	minOutageDelay = 4 * time.Second
	maxOutageDelay = 5 * time.Minute

	// maxDeferrals is how often a message gets Retry-After before that counts as one attempt. Without a
	// limit, a message that always gets it would stay at the head of its queue.
	maxDeferrals = 5

	// maxTrackedMessages bounds the messages whose deferrals are counted.
	maxTrackedMessages = 1000
)

// Status is the delivery state of a webhook. It is shown to users, and a new leader resumes from it.
type Status struct {
	Disabled    bool
	PausedUntil time.Time // set by Retry-After
	Problem     string    // why the endpoint gets no messages, or fails all of them
}

// Verdict says how to settle a message after a request.
type Verdict struct {
	Action   string        // api.Ack, api.Retry, or api.Return, which does not count as an attempt
	MinDelay time.Duration // the minimum retry delay; overrides a shorter delay of the queue
	Reason   string
}

// Policy decides when requests are sent, and what their responses mean.
//
// It pauses all deliveries only while the endpoint is unreachable or has requested a pause. Any other
// failure may be caused by the message, so it delays only that message's retry.
//
// A Policy reads no clock, and is safe for concurrent use.
type Policy struct {
	parallel int

	mu       sync.Mutex
	status   Status
	interval time.Duration // the rate limit, as the time between requests

	nextRequest time.Time // the earliest time that the rate limit and the throttle allow
	throttled   bool
	reconnect   backoff.Backoff // reset while the endpoint is reachable
	reconnectAt time.Time

	failed    []string       // IDs of the first messages that failed since the last success
	deferrals map[string]int // by message ID
	nextRetry time.Time      // the earliest retry of the next message that fails; spaces out retries
}

// NewPolicy returns a policy for up to parallel concurrent requests that resumes from a stored status.
func NewPolicy(parallel int, status Status) *Policy {
	if time.Until(status.PausedUntil) > maxRetryAfter { // the clock has gone back
		status.PausedUntil = time.Time{}
	}
	return &Policy{
		parallel:  parallel,
		status:    status,
		reconnect: backoff.Backoff{Min: minPause, Max: maxPause},
		deferrals: map[string]int{},
	}
}

// Status returns the current status.
func (p *Policy) Status() Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// Ready clears a failure recorded by NotReady, and sets the rate limit in requests per minute, 0 for none.
func (p *Policy) Ready(rate int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.reconnect.Last() > 0 {
		p.reconnect.Reset()
		p.status.Problem = ""
	}
	if rate > 0 {
		p.interval = time.Minute / time.Duration(rate)
	}
}

// NotReady records a failure that occurred before deliveries began, such as a failed validation
// handshake, and backs off.
func (p *Policy) NotReady(now time.Time, r *Response) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.backOff(now)
	p.pauseFor(now, r.RetryAfter)
	p.status.Disabled = p.status.Disabled || r.Status == http.StatusGone
	p.status.Problem = r.String()
}

// Next returns how long to wait before the next request, and how many messages to take from the queue.
func (p *Policy) Next(now time.Time) (wait time.Duration, messages int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.interval > 0 || p.throttled || p.reconnect.Last() > 0 {
		return p.wait(now), 1
	}
	return p.wait(now), p.parallel
}

func (p *Policy) wait(now time.Time) time.Duration {
	return max(0, p.status.PausedUntil.Sub(now), p.reconnectAt.Sub(now), p.nextRequest.Sub(now))
}

// Admit reports whether a message may be sent now, and counts its request if so.
func (p *Policy) Admit(now time.Time, m *api.Message) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.status.Disabled || p.wait(now) > 0 {
		return false
	}

	// Retries have their own delays. If they counted towards the throttle, they could starve new messages.
	interval := p.interval
	if p.throttled && m.Attempt == 1 {
		interval = max(interval, throttleInterval)
	}
	if interval > 0 {
		p.nextRequest = now.Add(interval)
	}
	return true
}

// Judge records the response to a message, and returns how to settle the message.
func (p *Policy) Judge(now time.Time, m *api.Message, r *Response) Verdict {
	p.mu.Lock()
	defer p.mu.Unlock()

	isForbidden := errs.Has(r.Err, errs.Forbidden) // blocked by the settings, so waiting would not help
	switch {
	case p.status.Disabled && r.Status/100 != 2:
		return Verdict{Action: api.Return}
	case r.Status == http.StatusGone:
		p.status.Disabled, p.status.Problem = true, r.String()
		return Verdict{Action: api.Return}
	case !r.Connected && !isForbidden:
		p.backOff(now)
		p.status.Problem = r.String()
		return Verdict{Action: api.Return}
	}

	if p.reconnect.Last() > 0 {
		p.reconnect.Reset()
		p.reconnectAt, p.status.Problem = time.Time{}, ""
	}
	if isOverload(r) && r.RetryAfter > 0 {
		p.pauseFor(now, r.RetryAfter)
		if p.tryDefer(m.ID) {
			return Verdict{Action: api.Return}
		}
	}
	delete(p.deferrals, m.ID)

	switch {
	case r.Status/100 == 2:
		p.recordHealthy()
		return Verdict{Action: api.Ack}
	case isForbidden:
		p.status.Problem = errs.From(r.Err).Message
		return Verdict{Action: api.Retry, Reason: p.status.Problem}
	case rejectsMessage(r.Status):
		p.recordHealthy()
		return Verdict{Action: api.Retry, MinDelay: r.RetryAfter, Reason: r.String()}
	}
	return Verdict{Action: api.Retry, MinDelay: p.recordFailure(now, m, r), Reason: r.String()}
}

// isOverload reports whether a response suggests an overloaded endpoint. That includes timeouts and
// broken connections.
func isOverload(r *Response) bool {
	return r.Err != nil || slices.Contains([]int{
		http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}, r.Status)
}

// rejectsMessage reports whether a status says that the endpoint works, and that the message is at fault.
func rejectsMessage(status int) bool {
	return slices.Contains([]int{
		http.StatusBadRequest, http.StatusConflict, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType,
		http.StatusUnprocessableEntity, http.StatusRequestHeaderFieldsTooLarge,
	}, status)
}

// recordHealthy ends throttling and any outage. It keeps a Retry-After pause, because the response may
// belong to an earlier request.
func (p *Policy) recordHealthy() {
	p.throttled, p.failed = false, nil
	if !p.status.Disabled {
		p.status.Problem = ""
	}
}

// recordFailure updates the throttle and the outage detection, and returns the minimum delay of the message's retry.
func (p *Policy) recordFailure(now time.Time, m *api.Message, r *Response) time.Duration {
	// A message that has failed before says nothing about the endpoint's load.
	p.throttled = p.throttled || (isOverload(r) && m.Attempt == 1)

	if len(p.failed) < outageMessages && !slices.Contains(p.failed, m.ID) {
		p.failed = append(p.failed, m.ID)
	}
	delay := r.RetryAfter
	if len(p.failed) == outageMessages {
		if p.status.Problem == "" {
			p.status.Problem = "all recent messages have failed: " + r.String()
		}
		outageDelay := backoff.Delay(minOutageDelay, maxOutageDelay, int(m.Attempt)-1)
		delay = max(delay, outageDelay+rand.N(outageDelay/10))
	}

	// Slow failures are spread out, so that their retries occupy at most half of the parallel requests.
	spacing := min(max(p.nextRetry.Sub(now), 0), maxOutageDelay)
	p.nextRetry = now.Add(spacing + 2*r.Elapsed/time.Duration(p.parallel))
	return max(delay, spacing)
}

// tryDefer counts a Retry-After response to a message, and reports whether the message may be requeued
// without using up an attempt.
func (p *Policy) tryDefer(id string) bool {
	if len(p.deferrals) >= maxTrackedMessages {
		clear(p.deferrals)
	}
	p.deferrals[id]++
	return p.deferrals[id] <= maxDeferrals
}

func (p *Policy) pauseFor(now time.Time, pause time.Duration) {
	if until := now.Add(pause); pause > 0 && until.After(p.status.PausedUntil) {
		p.status.PausedUntil = until
	}
}

// backOff starts the next reconnect delay. It ignores failures during a delay, so that concurrent
// requests count once.
func (p *Policy) backOff(now time.Time) {
	if now.Before(p.reconnectAt) {
		return
	}
	p.reconnectAt = now.Add(backoff.Jitter(p.reconnect.Next()))
}
