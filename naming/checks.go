package naming

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/api"
	"nekoq/naming/internal/check"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
)

// checks are those that this node runs: of all live nodes each takes the ones that a hash gives
// it. Nobody is asked, so two nodes may run a check for a moment, or none.
type checks struct {
	runner *check.Runner
	tasks  map[checkKey]*checkTask // of the planner
	plans  map[[2]string]plan      // by area and service
	slots  chan struct{}
	wait   sync.WaitGroup
}

type checkKey struct{ area, service, id, check string }

// checkTask is one check of one instance.
type checkTask struct {
	key        checkKey
	title, at  string
	check      api.Check
	persistent bool
	next       time.Time

	mu    sync.Mutex // of the judge, whose last run may still be under way
	judge check.Judge
	since time.Time // when it became critical; zero while it is not
}

const (
	// planEach is how often it is looked which checks there are, lookEach which are due.
	planEach = 2 * time.Second
	lookEach = 100 * time.Millisecond
)

// runChecks runs the checks that are this node's.
func (s *Service) runChecks() {
	workers := s.cfg.Load().CheckWorkers
	if workers == 0 {
		return
	}

	c := &checks{runner: check.New(s.deps.Outgoing), tasks: map[checkKey]*checkTask{}, slots: make(chan struct{}, workers)}
	defer c.wait.Wait()
	ticker := s.clock.NewTicker(lookEach)
	defer ticker.Stop()

	var planned time.Time
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C():
		}

		now := s.clock.Now()
		if now.Sub(planned) >= planEach && s.Ready(s.ctx) == nil {
			planned = now
			s.planChecks(c, now)
		}

		for _, t := range c.tasks {
			if t.next.After(now) || len(c.slots) == cap(c.slots) {
				continue
			}

			// A tenth of the interval more or less keeps many checks from coming together.
			interval := time.Duration(t.check.Interval)
			t.next = now.Add(interval - interval/20 + rand.N(interval/10+1))
			c.slots <- struct{}{}
			c.wait.Go(func() {
				defer func() { <-c.slots }()
				s.runCheck(c, t)
			})
		}
	}
}

// plan is what this node runs for a service, while nothing has changed.
type plan struct {
	change, epoch, live uint64
	directory           *table.Directory
	keys                []checkKey
}

// planChecks takes on what is this node's now, and lets go of the rest.
func (s *Service) planChecks(c *checks, now time.Time) {
	d, others := s.directory(), s.others()
	wanted, plans := map[checkKey]bool{}, map[[2]string]plan{}
	s.eachChecked(d, func(area, lower string) {
		name := s.registry.Find(lower)
		next := plan{epoch: s.registry.Epoch(), live: others.Live, directory: d}
		if name != nil {
			next.change = name.Change()
		}
		old, known := c.plans[[2]string{area, lower}]
		if known && old.change == next.change && old.epoch == next.epoch && old.live == next.live && old.directory == d {
			for _, key := range old.keys {
				wanted[key] = true
			}
			plans[[2]string{area, lower}] = old
			return
		}

		title, list := s.gather(name, lower, area, d)
		for i := range list {
			for j := range list[i].Results {
				r := &list[i].Results[j]
				key := checkKey{area, lower, list[i].ID, r.Name}
				if r.Type == "ttl" || !others.Takes(xxhash.Sum64String(area+"\x00"+lower+"\x00"+key.id+"\x00"+key.check)) {
					continue
				}
				wanted[key] = true
				next.keys = append(next.keys, key)
				c.plan(key, title, &list[i].Instance, r, now)
			}
		}
		plans[[2]string{area, lower}] = next
	})
	c.plans = plans
	for key := range c.tasks {
		if !wanted[key] {
			delete(c.tasks, key)
		}
	}
}

// eachChecked calls f with each service that has checks in an area.
func (s *Service) eachChecked(d *table.Directory, f func(area, lower string)) {
	seen := map[[2]string]bool{}
	once := func(area, lower string) {
		if key := [2]string{area, lower}; !seen[key] {
			seen[key] = true
			f(area, lower)
		}
	}
	s.registry.EachChecked(once)
	d.AllInstances(func(area, lower string, x *table.Instance) {
		if len(x.Checks) > 0 {
			once(area, lower)
		}
	})
	d.AllServices(func(area, lower string, x *table.Service) {
		if x.Check != nil {
			once(area, lower)
		}
	})
}

func (c *checks) plan(key checkKey, title string, in *api.Instance, r *api.CheckResult, now time.Time) {
	t := c.tasks[key]
	if t == nil {
		t = &checkTask{key: key, next: now.Add(rand.N(min(time.Duration(r.Interval), time.Second)))}
		t.judge.Status = r.Status
		if r.Status == api.Critical {
			t.since = r.Since
		}
		c.tasks[key] = t
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.title, t.at, t.check, t.persistent = title, hostPort(&in.InstanceSpec), r.Check, in.Persistent
}

// runCheck runs one and tells its result, if it is new.
func (s *Service) runCheck(c *checks, t *checkTask) {
	t.mu.Lock()
	defer t.mu.Unlock()
	status, output := c.runner.Run(s.ctx, &t.check, t.at)
	if s.ctx.Err() != nil {
		return
	}
	now := s.clock.Now()
	status, output, sure := t.judge.Add(&t.check, now, status, output)
	if !sure {
		return
	}
	if _, there := s.find(t.key.area, t.key.service, t.key.id); !there {
		return // deregistered meanwhile
	}
	first := registry.StatusOf(firstStatus(&t.check, t.persistent))
	s.registry.SetResult(t.key.area, t.title, t.key.id, registry.Result{
		Check: t.key.check, Status: registry.StatusOf(status), Output: output, Since: now.UTC(), Node: s.deps.NodeID,
	}, first)

	switch {
	case status != api.Critical:
		t.since = time.Time{}
	case t.since.IsZero():
		t.since = now
	case t.check.RemoveAfter > 0 && !t.persistent && now.Sub(t.since) >= time.Duration(t.check.RemoveAfter):
		chunk, _ := s.registry.Deregister(t.key.area, t.key.service, t.key.id)
		s.tell(context.WithoutCancel(s.ctx), chunk)
	}
}
