package webhook

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
)

var start = time.Unix(1_800_000_000, 0)

func status(code int) Response { return Response{Status: code, Connected: true} }

// simulation is a queue with a sender, on a clock of its own. Like a queue it gives out the oldest
// message that is due.
type simulation struct {
	policy      *Policy
	respond     func(id string) Response
	now         time.Time
	waiting     []*simulated
	busyUntil   [4]time.Time // of each parallel request
	requests    int
	acked, dead []string
}

type simulated struct {
	api.Message
	due      time.Time
	response *Response // of a request that ends at due
}

const (
	queueDelay    = 100 * time.Millisecond
	maxDeliveries = 16
)

func simulate(messages int, respond func(id string) Response) *simulation {
	s := &simulation{policy: NewPolicy(4, Status{}), respond: respond, now: start}
	for i := range messages {
		s.publish(strconv.Itoa(i))
	}
	return s
}

func (s *simulation) publish(id string) {
	s.waiting = append(s.waiting, &simulated{Message: api.Message{ID: id, Attempt: 1}})
}

func (s *simulation) run(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(10 * time.Millisecond) {
		s.waiting = slices.DeleteFunc(s.waiting, s.settle)

		for _, m := range s.waiting {
			slot := slices.IndexFunc(s.busyUntil[:], func(at time.Time) bool { return !at.After(s.now) })
			if m.due.After(s.now) || slot < 0 || !s.policy.Admit(s.now, &m.Message) {
				continue
			}
			r := s.respond(m.ID)
			m.response, m.due = &r, s.now.Add(r.Elapsed+time.Millisecond)
			s.busyUntil[slot] = m.due
			s.requests++
		}
	}
}

func (s *simulation) settle(m *simulated) (isDone bool) {
	if m.response == nil || m.due.After(s.now) {
		return false
	}
	verdict := s.policy.Judge(s.now, &m.Message, m.response)
	m.response = nil

	switch {
	case verdict.Action == api.Return:
		return false
	case verdict.Action == api.Ack:
		s.acked = append(s.acked, m.ID)
	case m.Attempt == maxDeliveries:
		s.dead = append(s.dead, m.ID)
	default:
		m.Attempt++
		m.due = s.now.Add(max(queueDelay, verdict.MinDelay))
		return false
	}
	return true
}

func failures() map[string]Response {
	all := map[string]Response{
		"reset":   {Err: errors.New("EOF"), Connected: true},
		"timeout": {Err: context.DeadlineExceeded, Connected: true, Elapsed: 10 * time.Second},
	}
	for _, code := range []int{301, 307, 401, 404, 429, 500, 502, 503, 504} {
		all[strconv.Itoa(code)] = status(code)
	}
	return all
}

func TestFailingMessagesDoNotDelayOthers(t *testing.T) {
	all := failures()
	all["415"] = status(415)
	all["500 with Retry-After"] = Response{Status: 500, Connected: true, RetryAfter: time.Hour}

	for name, failure := range all {
		s := simulate(12, func(id string) Response {
			if id == "good" {
				return status(204)
			}
			return failure
		})
		s.run(time.Minute)

		for round := range 20 {
			s.publish("good")
			s.run(time.Second + failure.Elapsed)
			require.Len(t, s.acked, round+1, name)
		}
	}
}

func TestOutageDoesNotExhaustAttempts(t *testing.T) {
	all := failures()
	all["unreachable"] = Response{Err: errors.New("connection refused")}
	all["Retry-After"] = Response{Status: 503, Connected: true, RetryAfter: time.Second}

	for name, response := range all {
		s := simulate(20, func(string) Response { return response })
		s.run(5 * time.Minute)
		require.Empty(t, s.dead, name)

		response = status(200)
		s.run(6 * time.Minute)
		require.Len(t, s.acked, 20, name)
		require.Empty(t, s.policy.Status().Problem, name)
	}
}

func TestSingleFailureUsesQueueRetryDelay(t *testing.T) {
	s := simulate(1, func(string) Response { return status(500) })
	s.run(maxDeliveries * (queueDelay + 20*time.Millisecond))
	require.Len(t, s.dead, 1)
}

func TestOverloadThrottles(t *testing.T) {
	for _, code := range []int{429, 502, 503, 504} {
		s := simulate(1000, func(string) Response { return status(code) })
		s.run(3 * time.Second)
		require.LessOrEqual(t, s.requests, 20, code) // four a second, and the first four with their retries

		code = 204
		s.run(10 * time.Second)
		require.Len(t, s.acked, 1000)
	}
}

func TestRetryAfterPausesAllMessages(t *testing.T) {
	s := simulate(10, func(id string) Response {
		if id == "0" {
			return Response{Status: 429, Connected: true, RetryAfter: time.Minute}
		}
		return status(204) // also for the requests that run beside the first
	})
	s.run(time.Minute)
	require.Equal(t, 4, s.requests)
	require.EqualValues(t, 1, s.waiting[0].Attempt)

	s.run(maxDeferrals*time.Minute + time.Second)
	require.Len(t, s.acked, 9)
	require.EqualValues(t, 2, s.waiting[0].Attempt, "a message that is always deferred runs out of attempts")
}

func TestGoneDisables(t *testing.T) {
	s := simulate(10, func(string) Response { return status(410) })
	s.run(time.Minute)
	require.Equal(t, 4, s.requests)
	require.Equal(t, Status{Disabled: true, Problem: "410 Gone"}, s.policy.Status())
	require.EqualValues(t, 1, s.waiting[0].Attempt)
}

func TestRateLimit(t *testing.T) {
	s := simulate(1000, func(string) Response { return status(202) })
	s.policy.Ready(120)
	s.run(time.Minute)
	require.Equal(t, 120, s.requests)
}
