package naming

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/internal/leader"
	"nekoq/internal/share"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/naming/api"
	"nekoq/naming/internal/check"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/clock"
	"nekoq/services/outgoing"
)

// checkScheduler runs this node's share of the health checks. Checks are assigned to the live nodes by
// hash, without coordination, so a check may briefly run on two nodes or on none.
type checkScheduler struct {
	node        string // this node's ID
	clustered   bool
	clusterView func() registry.ClusterView
	catalog     *catalog
	sealer      *checkSealer
	ttls        *ttlTimers
	runner      *check.Runner
	clock       clock.Clock

	topArea     func(area string) string
	maxWorkers  int64
	workers     share.Counter // the running checks, by top area
	workerFreed leader.Signal
	wg          sync.WaitGroup

	// Only the goroutine of run uses these fields.
	tasks map[checkKey]*checkTask
	plans map[[2]string]checkPlan // by area and service
}

type checkKey struct{ area, service, id, check string }

// checkTask is one check of one instance.
type checkTask struct {
	key     checkKey
	spec    checkSpec // replaced by plan; each run gets a copy
	topArea string    // updated by plan
	next    time.Time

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

// run runs this node's checks until ctx ends. If Config.CheckWorkers is 0, it only starts
// the timers of ttl checks.
func (c *checkScheduler) run(ctx context.Context) {
	defer c.wg.Wait()
	for ctx.Err() == nil {
		c.runWhileBusy(ctx)
		for len(c.tasks) == 0 && sleep.UntilTick(ctx, c.clock, checkPlanInterval) && c.catalog.ready() == nil {
			c.plan(c.clock.Now())
		}
	}
}

// runWhileBusy starts the due checks at every tick. It returns when a plan has left this node without checks.
func (c *checkScheduler) runWhileBusy(ctx context.Context) {
	ticker := c.clock.NewTicker(checkTick)
	defer ticker.Stop()

	var planned time.Time
	for now := c.clock.Now(); ctx.Err() == nil; {
		c.runUntilTick(ctx, now, ticker.C(), c.runCheck)

		if now = c.clock.Now(); now.Sub(planned) >= checkPlanInterval && c.catalog.ready() == nil {
			planned = now
			c.plan(now)
			if len(c.tasks) == 0 {
				return
			}
		}
	}
}

// checkFunc runs a check once.
type checkFunc func(context.Context, *checkTask, *checkSpec)

// runUntilTick starts the checks that are due as workers become free. It returns at the next tick.
func (c *checkScheduler) runUntilTick(ctx context.Context, now time.Time, tick <-chan time.Time, run checkFunc) {
	due := map[string][]*checkTask{} // by top area
	for _, t := range c.tasks {
		if !t.next.After(now) && !t.running.Load() {
			due[t.topArea] = append(due[t.topArea], t)
		}
	}

	c.startInTurns(ctx, now, due, run)
	for len(due) > 0 {
		select {
		case <-c.workerFreed:
			c.startInTurns(ctx, now, due, run)
		case <-tick:
			return
		case <-ctx.Done():
			return
		}
	}
	wake.Wait(ctx, tick)
}

// startInTurns starts as many checks as the workers allow, and removes them from due. The areas take turns, and
// those with the fewest running checks go first, so that the hanging checks of one do not delay the others.
func (c *checkScheduler) startInTurns(ctx context.Context, now time.Time, due map[string][]*checkTask, run checkFunc) {
	turns := make([]share.Holder, 0, len(due))
	for area := range due {
		turns = append(turns, share.Holder{Name: area, Amount: c.workers.Held(area)})
	}
	slices.SortFunc(turns, func(a, b share.Holder) int { return cmp.Compare(a.Amount, b.Amount) })

	for len(turns) > 0 {
		turn := turns[0]
		turns = turns[1:]
		if !c.workers.Acquire(c.maxWorkers, turn.Name, 1) {
			continue
		}

		tasks := due[turn.Name]
		c.start(ctx, now, tasks[0], run)
		if len(tasks) == 1 {
			delete(due, turn.Name)
			continue
		}
		due[turn.Name] = tasks[1:]
		turns = append(turns, turn)
	}
}

// start runs a check on a worker that the caller has acquired.
func (c *checkScheduler) start(ctx context.Context, now time.Time, t *checkTask, run checkFunc) {
	spec, area := t.spec, t.topArea

	// Jitter of ±5% spreads the checks over time.
	interval := time.Duration(spec.check.Interval)
	t.next = now.Add(interval - interval/20 + rand.N(interval/10+1))

	t.running.Store(true)
	c.wg.Go(func() {
		run(ctx, t, &spec)
		t.running.Store(false)
		c.workers.Release(area, 1)
		c.workerFreed.Notify()
	})
}

func (c *checkScheduler) usage(context.Context) share.Usage {
	return c.workers.Usage(share.Limit{Max: c.maxWorkers, Holders: share.Area})
}

// checkPlan caches which of a service's checks this node runs. It is valid until the service or
// the set of live nodes changes.
type checkPlan struct {
	version serviceVersion
	live    uint64
	keys    []checkKey
}

// plan creates or updates the tasks of the checks that this node owns, and deletes all other tasks.
func (c *checkScheduler) plan(now time.Time) {
	d := c.catalog.directory()
	cluster := c.clusterView()

	plans := map[[2]string]checkPlan{}
	wanted := map[checkKey]bool{}
	c.catalog.eachCheckedService(d, func(area, lower string) {
		plan := c.planService(area, lower, d, cluster, now)
		plans[[2]string{area, lower}] = plan
		for _, key := range plan.keys {
			wanted[key] = true
		}
	})

	c.plans = plans
	maps.DeleteFunc(c.tasks, func(key checkKey, _ *checkTask) bool { return !wanted[key] })
}

// planService returns the plan for a service in an area. Unless the previous one is still valid, it updates the
// service's tasks and starts its missing ttl timers.
func (c *checkScheduler) planService(area, lower string, d *table.Directory, cluster registry.ClusterView, now time.Time) checkPlan {
	plan := checkPlan{live: cluster.LiveHash}
	name := c.catalog.registry.Find(lower)
	if name != nil {
		plan.version = c.catalog.versionOf(name, d)
		old, known := c.plans[[2]string{area, lower}]
		if known && old.version == plan.version && old.live == plan.live {
			return old
		}
	}

	_, list := c.catalog.collectInstances(name, lower, area, d)
	for i := range list {
		in := &list[i].Instance
		for j := range in.Results {
			r := &in.Results[j]
			key := checkKey{area, lower, in.ID, r.Name}
			if isStatic(r.Check) {
				continue
			}
			if isTTL(r.Check) {
				c.ttls.track(key, now)
				continue
			}

			spec := checkSpec{addr: hostPort(&in.InstanceSpec), check: r.Check, persistent: in.Persistent}
			if c.owns(key, &spec, in.Node, cluster) {
				plan.keys = append(plan.keys, key)
				c.upsertTask(key, &spec, r, now)
			}
		}
	}
	return plan
}

// owns reports whether this node runs a check. A loopback target can be reached only from
// originNode, which received the registration. While that node is lost or removed, owns sets
// spec.lostNode, and another node fails the check.
func (c *checkScheduler) owns(key checkKey, spec *checkSpec, originNode string, cluster registry.ClusterView) bool {
	if c.clustered && check.IsNodeLocal(&spec.check, spec.addr) {
		if originNode == c.node {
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
	t.topArea = c.topArea(key.area)
}

// runCheck runs a check once and stores the debounced result. It deregisters an ephemeral instance whose
// check has been critical for RemoveAfter.
func (c *checkScheduler) runCheck(ctx context.Context, t *checkTask, spec *checkSpec) {
	status, output := c.probe(ctx, spec)
	if ctx.Err() != nil {
		return
	}

	now := c.clock.Now()
	status, output, decided := t.debouncer.Add(&spec.check, now, status, output)
	if !decided {
		return
	}

	in, exists := c.catalog.findInstance(t.key.area, t.key.service, t.key.id)
	if !exists {
		return // deregistered meanwhile
	}
	for i := range in.Checks { // Reseal does not reach ephemeral instances
		if changed, _ := c.sealer.reseal(&in.Checks[i]); changed && !in.Persistent {
			c.catalog.registry.SetChecks(&in)
		}
	}

	result := registry.Result{Check: t.key.check, Status: registry.StatusOf(status), Output: output, Since: now.UTC(), Node: c.node}
	if status == api.Critical && !c.catalog.isCritical(t.key) {
		result.Conclusive = c.catalog.canConcludeFailure(ctx)
	}
	c.catalog.setResult(ctx, &in, result, registry.StatusOf(initialStatus(&spec.check, spec.persistent)))

	switch {
	case status != api.Critical:
		t.criticalSince = time.Time{}
	case t.criticalSince.IsZero():
		t.criticalSince = now
	case spec.check.RemoveAfter > 0 && !spec.persistent && now.Sub(t.criticalSince) >= time.Duration(spec.check.RemoveAfter):
		c.catalog.deregisterEphemeral(context.WithoutCancel(ctx), "" /* any client */, t.key.area, t.key.service, t.key.id)
	}
}

// probe contacts the target of a check. A check that cannot run is critical.
func (c *checkScheduler) probe(ctx context.Context, spec *checkSpec) (status, output string) {
	opened, err := c.sealer.open(spec.check)
	if err != nil {
		return api.Critical, err.Error()
	}
	if err := outgoing.RequireSecrets(opened.Target, opened.Headers); err != nil {
		return api.Critical, err.Error()
	}
	if spec.lostNode != "" {
		return api.Critical, "node " + spec.lostNode + " is down, and only it can reach this loopback address"
	}
	return c.runner.Run(ctx, &opened, spec.addr)
}
