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

	// throttleInterval separates first attempts while the endpoint is overloaded.
	throttleInterval = 250 * time.Millisecond

	// The endpoint has an outage once outageMessages different messages have failed in a row. The
	// delay of a retry then doubles with each attempt, from minOutageDelay to maxOutageDelay.
	outageMessages = 4
	minOutageDelay = 4 * time.Second
	maxOutageDelay = 5 * time.Minute

	// maxDeferrals is how often a message gets Retry-After before that counts as one attempt. Without a
	// limit, a message that always gets it would stay at the head of its queue.
	maxDeferrals = 5

	// maxDeferred bounds the messages whose deferrals are counted.
	maxDeferred = 1000
)

// Status is what users see of a webhook's deliveries, and what a new leader continues with.
type Status struct {
	Disabled    bool
	PausedUntil time.Time // by Retry-After
	Problem     string    // why the endpoint gets no messages, or fails all of them
}

// Verdict is what becomes of a message.
type Verdict struct {
	Action   string        // api.Ack, api.Retry, or api.Return, which does not count as an attempt
	MinDelay time.Duration // of a retry, if the queue's delay is shorter
	Reason   string
}

// Policy decides when requests are sent, and what their responses mean.
//
// All messages wait only while the endpoint is unreachable or has asked for that. Any other failure
// may be caused by its message, so it delays that message's retry and not the other messages.
//
// A Policy reads no clock, and is safe for concurrent use.
type Policy struct {
	parallel int

	mu       sync.Mutex
	status   Status
	interval time.Duration // between requests, by the rate limit

	nextRequest time.Time // by the rate limit or the throttle
	throttled   bool
	reconnect   backoff.Backoff // reset while the endpoint is reachable
	reconnectAt time.Time

	failed    []string       // ids of the first messages that failed since the last success
	deferrals map[string]int // by message id
	nextRetry time.Time
}

// NewPolicy continues from a stored status.
func NewPolicy(parallel int, status Status) *Policy {
	return &Policy{
		parallel:  parallel,
		status:    status,
		reconnect: backoff.Backoff{Min: minPause, Max: maxPause},
		deferrals: map[string]int{},
	}
}

// Status returns the present status.
func (p *Policy) Status() Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// Ready ends the problems that preceded the first delivery, and sets the rate limit in requests per
// minute, 0 for none.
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

// NotReady pauses after a failure that precedes deliveries, such as that of the validation handshake.
func (p *Policy) NotReady(now time.Time, r *Response) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.backOff(now)
	p.pauseFor(now, r.RetryAfter)
	p.status.Disabled = p.status.Disabled || r.Status == http.StatusGone
	p.status.Problem = r.String()
}

// Next returns how long it is until the next request, and how many messages to take for it.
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

	// Retries have their own delays. If they were throttled too, they could take every turn.
	interval := p.interval
	if p.throttled && m.Attempt == 1 {
		interval = max(interval, throttleInterval)
	}
	if interval > 0 {
		p.nextRequest = now.Add(interval)
	}
	return true
}

// Judge takes in the response to a message.
func (p *Policy) Judge(now time.Time, m *api.Message, r *Response) Verdict {
	p.mu.Lock()
	defer p.mu.Unlock()

	isForbidden := errs.Has(r.Err, errs.Forbidden) // by the settings, so waiting would not help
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
		if p.deferOnce(m.ID) {
			return Verdict{Action: api.Return}
		}
	}
	delete(p.deferrals, m.ID)

	switch {
	case r.Status/100 == 2:
		p.noteHealthy()
		return Verdict{Action: api.Ack}
	case isForbidden:
		p.status.Problem = errs.From(r.Err).Message
		return Verdict{Action: api.Retry, Reason: p.status.Problem}
	case rejectsMessage(r.Status):
		p.noteHealthy()
		return Verdict{Action: api.Retry, MinDelay: r.RetryAfter, Reason: r.String()}
	}
	return Verdict{Action: api.Retry, MinDelay: p.noteFailure(now, m, r), Reason: r.String()}
}

// isOverload includes timeouts and broken connections.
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

// noteHealthy leaves a pause by Retry-After in place: the response may be that of an earlier request.
func (p *Policy) noteHealthy() {
	p.throttled, p.failed = false, nil
	if !p.status.Disabled {
		p.status.Problem = ""
	}
}

// noteFailure returns the minimum delay of the message's retry.
func (p *Policy) noteFailure(now time.Time, m *api.Message, r *Response) time.Duration {
	// A message that has failed before says nothing about the endpoint's load.
	p.throttled = p.throttled || isOverload(r) && m.Attempt == 1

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

// deferOnce reports whether a message keeps its attempt.
func (p *Policy) deferOnce(id string) bool {
	if len(p.deferrals) >= maxDeferred {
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

// backOff counts requests that failed at the same time once.
func (p *Policy) backOff(now time.Time) {
	if now.Before(p.reconnectAt) {
		return
	}
	p.reconnectAt = now.Add(backoff.Jitter(p.reconnect.Next()))
}
