package naming

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Each ttl check has its own timer. Renewals are not replicated: a node records only when it received the
// last report. The instance's home node, which received its latest registration or heartbeat, asks its
// peers for a later report before it expires a check.

const (
	ttlTick = 200 * time.Millisecond
	// homePollInterval is how often a node checks whether it has become the home of a check's instance.
	homePollInterval = time.Second
	// maxTimerSleep bounds how long the timer of a removed check stays in memory.
	maxTimerSleep = time.Minute
	// pauseThreshold is the gap between ticks above which the process is assumed to have been suspended,
	// and so unable to receive reports.
	pauseThreshold = 4 * time.Second
	// maxOverdue is the number of checks that one tick asks other nodes about.
	maxOverdue = 2048

	expiredOutput = "TTL expired"
)

// methodReportAges asks another node how long ago it received a report for each check.
const methodReportAges wire.Method = 0x0f89

// ttlTimers expires the ttl checks that receive no report. It is safe for concurrent use.
type ttlTimers struct {
	node       string // this node's ID
	catalog    *catalog
	peers      Peers // nil in LocalSwitch mode
	wasRemoved func(node string) bool
	clock      clock.Clock
	started    time.Time

	mu      sync.Mutex
	byCheck map[checkKey]*ttlTimer
	added   wake.Broadcast // notified when byCheck gets an entry
}

type ttlTimer struct {
	renewed     time.Time // the start of the current TTL
	next        time.Time // when inspect is next due
	local       bool      // renewed is the time of a report or registration at this node
	maybeRemote bool      // another node may have received a later report
	lastHome    string    // the last other node that was the instance's home
}

// renew restarts the TTL of a check.
func (x *ttlTimers) renew(key checkKey, c *api.Check, now time.Time) {
	wait := min(time.Duration(c.Interval), maxTimerSleep)
	if c.RemoveAfter > 0 {
		wait = min(wait, time.Duration(c.RemoveAfter))
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	x.byCheck[key] = &ttlTimer{renewed: now, next: now.Add(wait), local: true}
	x.added.Notify()
}

// track starts a timer for a check that was registered on another node or before a restart.
func (x *ttlTimers) track(key checkKey, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byCheck[key] == nil {
		x.byCheck[key] = &ttlTimer{renewed: now, next: now, maybeRemote: true}
		x.added.Notify()
	}
}

func (x *ttlTimers) isEmpty() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.byCheck) == 0
}

// due returns the checks to inspect. suspended is added to every TTL first.
func (x *ttlTimers) due(now time.Time, suspended time.Duration) (keys []checkKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, t := range x.byCheck {
		t.renewed = t.renewed.Add(min(suspended, max(now.Sub(t.renewed), 0)))
		if !t.next.After(now) {
			keys = append(keys, key)
		}
	}
	return keys
}

// run marks overdue ttl checks critical, until ctx ends.
func (x *ttlTimers) run(ctx context.Context) {
	for ctx.Err() == nil {
		added := x.added.Next()
		if x.isEmpty() {
			wake.Wait(ctx, added)
		}
		x.runUntilEmpty(ctx)
	}
}

func (x *ttlTimers) runUntilEmpty(ctx context.Context) {
	ticker := x.clock.NewTicker(ttlTick)
	defer ticker.Stop()

	for last := x.clock.Now(); !x.isEmpty() && wake.Wait(ctx, ticker.C()); last = x.clock.Now() {
		now := x.clock.Now()
		var suspended time.Duration
		if gap := now.Sub(last); gap > pauseThreshold {
			suspended = gap
		}

		var overdue []checkKey
		for _, key := range x.due(now, suspended) {
			if len(overdue) < maxOverdue && x.inspect(key, now, keepStatus) {
				overdue = append(overdue, key)
			}
		}
		if len(overdue) == 0 {
			continue
		}

		x.renewFromPeers(ctx, overdue)
		action := expireTentatively
		if x.catalog.canConcludeFailure(ctx) {
			action = expireConclusively
		}
		for _, key := range overdue {
			x.expire(ctx, key, now, action)
		}
	}
}

// overdueAction is what inspect does with an overdue check.
type overdueAction int

const (
	keepStatus         overdueAction = iota
	expireTentatively                // make it critical
	expireConclusively               // also record the failure; see catalog.canConcludeFailure
)

func (x *ttlTimers) expire(ctx context.Context, key checkKey, now time.Time, action overdueAction) {
	if in, _ := x.catalog.findInstance(key.area, key.service, key.id); len(in.Results) > 1 {
		defer x.catalog.lockResults(ctx, &in)()
	}
	x.inspect(key, now, action)
}

// inspect removes an instance whose check has been critical for too long, and reports whether the
// check is overdue.
func (x *ttlTimers) inspect(key checkKey, now time.Time, action overdueAction) (overdue bool) {
	// A report renews under this lock before it sets its result, so an expiry never overwrites it.
	x.mu.Lock()
	defer x.mu.Unlock()
	t := x.byCheck[key]
	if t == nil {
		return false
	}

	timeouts, home, exists := x.catalog.registry.Liveness(key.area, key.service, key.id)
	if exists && home != x.node {
		t.next = now.Add(homePollInterval)
		t.maybeRemote = true
		t.lastHome = home
		return false
	}
	in, _ := x.catalog.findInstance(key.area, key.service, key.id)
	i := slices.IndexFunc(in.Results, func(r api.CheckResult) bool { return r.Name == key.check && isTTL(r.Check) })
	if i < 0 || isRenewedByHeartbeats(&in, timeouts) {
		delete(x.byCheck, key)
		return false
	}

	r := &in.Results[i]
	ttl := time.Duration(r.Interval)
	t.next = now.Add(min(ttl, maxTimerSleep))
	if r.RemoveAfter > 0 { // a critical report may be between its renewal and its result
		t.next = earlier(t.next, now.Add(time.Duration(r.RemoveAfter)))
	}

	since := now
	if r.Status == api.Critical {
		if since = r.Since; since.IsZero() {
			since = in.Registered
		}
		if r.RemoveAfter > 0 {
			removal := later(since, x.started).Add(time.Duration(r.RemoveAfter))
			if !now.Before(removal) {
				x.catalog.registry.Deregister(key.area, key.service, key.id)
				delete(x.byCheck, key)
				return false
			}
			t.next = earlier(t.next, removal)
		}
		if strings.HasPrefix(r.Output, expiredOutput) {
			return false
		}
	}

	if deadline := t.renewed.Add(ttl); now.Before(deadline) {
		t.next = earlier(t.next, deadline)
		return false
	}
	if action != keepStatus {
		result := registry.Result{Check: r.Name, Status: registry.Critical, Output: expiredOutput, Since: since.UTC(), Node: x.node}
		result.Conclusive = action == expireConclusively
		if r.Output != "" {
			result.Output += " (last output before timeout follows): " + r.Output
		}
		x.catalog.registry.SetResult(key.area, in.Service, key.id, result, registry.StatusOf(initialStatus(&r.Check, false /* persistent */)))
		t.next = now // the next inspection schedules the removal
	}
	return true
}

// isRenewedByHeartbeats reports whether an instance has heartbeat timeouts and only one ttl check. Such a
// check needs no timer: it follows the heartbeat timeout, which both reports and heartbeats restart.
func isRenewedByHeartbeats(in *api.Instance, timeouts registry.Timeouts) bool {
	first := slices.IndexFunc(in.Checks, isTTL)
	return timeouts != (registry.Timeouts{}) && !slices.ContainsFunc(in.Checks[first+1:], isTTL)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// renewFromPeers moves timers to the last report that any node has received. If a node does not
// respond or was removed, a check that may have been reported there gets one more TTL.
func (x *ttlTimers) renewFromPeers(ctx context.Context, keys []checkKey) {
	if x.peers == nil {
		return
	}
	responses := x.fetchReportAges(ctx, keys)
	lacksResponse := slices.ContainsFunc(responses, func(ages []time.Duration) bool { return ages == nil })
	now := x.clock.Now()

	x.mu.Lock()
	defer x.mu.Unlock()
	for i, key := range keys {
		t := x.byCheck[key]
		if t == nil {
			continue
		}
		if t.maybeRemote && (x.wasRemoved(t.lastHome) || lacksResponse) {
			t.renewed = now
			t.local = false
			t.maybeRemote = false
			continue
		}
		for _, ages := range responses {
			if ages != nil && ages[i] >= 0 && now.Add(-ages[i]).After(t.renewed) {
				t.renewed = now.Add(-ages[i])
				t.local = false
			}
		}
	}
}

// fetchReportAges returns, for each peer, the age of its last report for each key. The list is nil for a
// peer that does not respond.
func (x *ttlTimers) fetchReportAges(ctx context.Context, keys []checkKey) [][]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()

	names := make([][4]string, len(keys))
	for i, key := range keys {
		names[i] = [4]string{key.area, key.service, key.id, key.check}
	}
	req, _ := json.Marshal(names) // cannot fail for strings

	others := x.peers.Others()
	responses := make([][]time.Duration, len(others))
	var calls sync.WaitGroup
	for i, id := range others {
		if x.peers.Silence(id) > 2*peerCallTimeout {
			continue
		}
		calls.Go(func() {
			var ages []time.Duration
			if b, err := x.peers.Call(ctx, id, methodReportAges, req); err == nil && json.Unmarshal(b, &ages) == nil && len(ages) == len(keys) {
				responses[i] = ages
			}
		})
	}
	calls.Wait()
	return responses
}

// serveReportAges responds with a negative age for a check that has no report here.
func (x *ttlTimers) serveReportAges(_ context.Context, req, dst []byte) ([]byte, error) {
	var names [][4]string
	if err := json.Unmarshal(req, &names); err != nil {
		return nil, errs.New(errs.ProtocolViolation, "the request for TTL report ages cannot be decoded").Wrap(err)
	}

	ages := make([]time.Duration, len(names))
	x.mu.Lock()
	now := x.clock.Now()
	for i, name := range names {
		ages[i] = -1
		if t := x.byCheck[checkKey{name[0], name[1], name[2], name[3]}]; t != nil && t.local {
			ages[i] = now.Sub(t.renewed)
		}
	}
	x.mu.Unlock()

	b, err := json.Marshal(ages)
	return append(dst, b...), err
}
