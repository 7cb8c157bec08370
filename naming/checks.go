package naming

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/internal/wake"
	"nekoq/naming/api"
	"nekoq/naming/internal/check"
	"nekoq/naming/internal/registry"
	"nekoq/services/outgoing"
)

// checkScheduler holds the health checks that this node runs. Checks are assigned to the live nodes by
// hash, without coordination, so a check may briefly run on two nodes or on none.
type checkScheduler struct {
	runner *check.Runner
	tasks  map[checkKey]*checkTask // used only by the runChecks goroutine
	plans  map[[2]string]checkPlan // by area and service
	slots  chan struct{}
	wg     sync.WaitGroup
}

type checkKey struct{ area, service, id, check string }

// checkTask is one check of one instance.
type checkTask struct {
	key  checkKey
	spec checkSpec // replaced by planChecks; each run gets a copy
	next time.Time

	// running prevents overlapping runs. The current run owns the fields below.
	running       atomic.Bool
	debouncer     check.Debouncer
	criticalSince time.Time // zero unless the check is critical
}

type checkSpec struct {
	addr       string
	check      api.Check
	persistent bool
	lostNode   string // the only node that can reach the target, if it is down
}

const (
	// checkPlanInterval is how often the set of checks is updated. checkTick is how often due checks are started.
	checkPlanInterval = 2 * time.Second
	checkTick         = 100 * time.Millisecond
)

// runChecks runs this node's checks until the service stops. If Config.CheckWorkers is 0, it only starts
// the timers of ttl checks.
func (s *Service) runChecks() {
	c := &checkScheduler{
		runner: check.New(s.deps.Outgoing),
		tasks:  map[checkKey]*checkTask{},
		slots:  make(chan struct{}, s.cfg.Load().CheckWorkers),
	}
	defer c.wg.Wait()
	ticker := s.clock.NewTicker(checkTick)
	defer ticker.Stop()

	var planned time.Time
	for now := s.clock.Now(); s.ctx.Err() == nil; {
		c.runUntilTick(s.ctx, now, ticker.C(), s.runCheck)

		if now = s.clock.Now(); now.Sub(planned) >= checkPlanInterval && s.Ready(s.ctx) == nil {
			planned = now
			s.planChecks(c, now)
		}
	}
}

// runUntilTick starts the checks that are due as workers become free. It returns at the next tick.
func (c *checkScheduler) runUntilTick(
	ctx context.Context, now time.Time, tick <-chan time.Time, run func(*checkScheduler, *checkTask, *checkSpec),
) {
	for _, t := range c.tasks {
		if t.next.After(now) || t.running.Load() {
			continue
		}
		select {
		case c.slots <- struct{}{}:
		case <-tick:
			return
		case <-ctx.Done():
			return
		}

		// Jitter of ±5% spreads the checks over time.
		spec := t.spec
		interval := time.Duration(spec.check.Interval)
		t.next = now.Add(interval - interval/20 + rand.N(interval/10+1))
		t.running.Store(true)
		c.wg.Go(func() {
			defer func() { <-c.slots }()
			defer t.running.Store(false)
			run(c, t, &spec)
		})
	}

	wake.Wait(ctx, tick)
}

// checkPlan caches which of a service's checks this node runs. It is valid until the service or
// the set of live nodes changes.
type checkPlan struct {
	version serviceVersion
	live    uint64
	keys    []checkKey
}

// planChecks creates or updates the tasks of the checks that this node owns, and deletes all other tasks.
func (s *Service) planChecks(c *checkScheduler, now time.Time) {
	d, cluster := s.catalog.directory(), s.clusterView()
	wanted, plans := map[checkKey]bool{}, map[[2]string]checkPlan{}
	s.catalog.eachCheckedService(d, func(area, lower string) {
		name := s.registry.Find(lower)
		next := checkPlan{live: cluster.LiveHash}
		if name != nil {
			next.version = s.catalog.versionOf(name, d)
		}
		old, known := c.plans[[2]string{area, lower}]
		if known && name != nil && old.version == next.version && old.live == next.live {
			for _, key := range old.keys {
				wanted[key] = true
			}
			plans[[2]string{area, lower}] = old
			return
		}

		_, list := s.catalog.collectInstances(name, lower, area, d)
		for i := range list {
			for j := range list[i].Results {
				r := &list[i].Results[j]
				key := checkKey{area, lower, list[i].ID, r.Name}
				if isStatic(r.Check) {
					continue
				}
				if isTTL(r.Check) {
					s.ttls.track(key, now)
					continue
				}

				in := &list[i].Instance
				spec := checkSpec{addr: hostPort(&in.InstanceSpec), check: r.Check, persistent: in.Persistent}
				if s.ownsCheck(key, &spec, in.Node, cluster) {
					wanted[key] = true
					next.keys = append(next.keys, key)
					c.upsertTask(key, &spec, r, now)
				}
			}
		}
		plans[[2]string{area, lower}] = next
	})
	c.plans = plans
	maps.DeleteFunc(c.tasks, func(key checkKey, _ *checkTask) bool { return !wanted[key] })
}

// ownsCheck reports whether this node runs a check. A loopback target can be reached only from
// originNode, which received the registration. While that node is lost or removed, ownsCheck sets
// spec.lostNode, and another node fails the check.
func (s *Service) ownsCheck(key checkKey, spec *checkSpec, originNode string, cluster registry.ClusterView) bool {
	if s.mesh != nil && check.IsNodeLocal(&spec.check, spec.addr) {
		if originNode == s.deps.NodeID {
			return true
		}
		if cluster.Silent(originNode) <= cluster.LostAfter && !cluster.Removed(originNode) {
			return false
		}
		spec.lostNode = originNode
	}
	return cluster.Owns(xxhash.Sum64String(key.area + "\x00" + key.service + "\x00" + key.id + "\x00" + key.check))
}

func (c *checkScheduler) upsertTask(key checkKey, spec *checkSpec, r *api.CheckResult, now time.Time) {
	t := c.tasks[key]
	if t == nil {
		t = &checkTask{key: key, next: now.Add(rand.N(min(time.Duration(r.Interval), time.Second)))}
		t.debouncer.Status = r.Status
		if r.Status == api.Critical {
			t.criticalSince = r.Since
		}
		c.tasks[key] = t
	}
	t.spec = *spec
}

// runCheck runs a check once and stores the debounced result. It deregisters an ephemeral instance whose
// check has been critical for RemoveAfter.
func (s *Service) runCheck(c *checkScheduler, t *checkTask, spec *checkSpec) {
	status, output := api.Critical, "node "+spec.lostNode+" is down, and only it can reach this loopback address"
	opened, err := s.openCheck(spec.check)
	if err := cmp.Or(err, outgoing.RequireSecrets(opened.Target, opened.Headers)); err != nil {
		output = err.Error()
	} else if spec.lostNode == "" {
		status, output = c.runner.Run(s.ctx, &opened, spec.addr)
	}
	if s.ctx.Err() != nil {
		return
	}
	now := s.clock.Now()
	status, output, decided := t.debouncer.Add(&spec.check, now, status, output)
	if !decided {
		return
	}
	in, exists := s.catalog.findInstance(t.key.area, t.key.service, t.key.id)
	if !exists {
		return // deregistered meanwhile
	}
	for i := range in.Checks { // Reseal does not reach ephemeral instances
		if changed, _ := s.resealCheck(&in.Checks[i]); changed && !in.Persistent {
			s.registry.SetChecks(&in)
		}
	}

	initial := registry.StatusOf(initialStatus(&spec.check, spec.persistent))
	s.catalog.setResult(s.ctx, &in, registry.Result{
		Check: t.key.check, Status: registry.StatusOf(status), Output: output, Since: now.UTC(), Node: s.deps.NodeID,
	}, initial)

	switch {
	case status != api.Critical:
		t.criticalSince = time.Time{}
	case t.criticalSince.IsZero():
		t.criticalSince = now
	case spec.check.RemoveAfter > 0 && !spec.persistent && now.Sub(t.criticalSince) >= time.Duration(spec.check.RemoveAfter):
		s.catalog.deregisterEphemeral(context.WithoutCancel(s.ctx), t.key.area, t.key.service, t.key.id)
	}
}
