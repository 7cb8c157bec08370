package pipelines

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/share"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// The capacity of a runtime, so that its polls and assignments fit into a message. It is shared by the
// owners of pipelines.
const (
	maxRuntimeTasks = 1024
	maxRuntimeBytes = 8 << 20 // of definitions
)

const maxMoves = 1024 // in one command

// needs is what a task or probe asks of a runtime.
type needs struct {
	labels  map[string]string
	plugins []string
	files   bool
}

func needsOf(spec *api.Spec) needs {
	return needs{labels: spec.Labels, plugins: spec.Plugins(), files: spec.UsesFiles()}
}

func hasLabels(labels, wanted map[string]string) bool {
	for name, value := range wanted {
		if labels[name] != value {
			return false
		}
	}
	return true
}

func (n *needs) metBy(r *api.Runtime) bool {
	if n.files && !r.Files {
		return false
	}
	lacks := func(plugin string) bool { return !slices.Contains(r.Plugins, plugin) }
	return hasLabels(r.Labels, n.labels) && !slices.ContainsFunc(n.plugins, lacks)
}

// unmet says which runtime is missing, and how to start it or to equip the built-in one.
func (n *needs) unmet(builtIn bool) string {
	var wanted, flags, settings []string
	for _, name := range slices.Sorted(maps.Keys(n.labels)) {
		label := name + "=" + n.labels[name]
		wanted, flags = append(wanted, "the label "+label), append(flags, " --label "+label)
	}
	if len(n.labels) > 0 {
		settings = append(settings, "pipelines.runtime_labels")
	}
	for _, name := range n.plugins {
		wanted, flags = append(wanted, "the plug-in "+name), append(flags, " --plugin "+name+"=PATH")
	}
	if len(n.plugins) > 0 {
		settings = append(settings, "pipelines.runtime_plugins")
	}
	if n.files {
		wanted, flags = append(wanted, "a directory"), append(flags, " --dir DIR")
		settings = append(settings, "pipelines.runtime_dir")
	}

	if len(wanted) == 0 {
		return "no runtime is connected; start one with nekoq connect"
	}
	message := fmt.Sprintf("no runtime has %.1900s; start one with nekoq connect%.1900s",
		strings.Join(wanted, " and "), strings.Join(flags, ""))
	if builtIn {
		message += ", or restart the server with " + strings.Join(settings, " and ") + " set"
	}
	return message
}

// definition is a pipeline as runtimes get it.
type definition struct {
	*resolved // nil if that has failed
	revision  uint64
	needs     needs
	bytes     int
	redactor  *outgoing.Redactor
	problem   error // why it cannot run anywhere
}

// candidate is a runtime during one round of planning.
type candidate struct {
	api.Runtime
	presence presence
	tasks    []api.Task
	bytes    int64
	version  uint64

	tasksByOwner, bytesByOwner share.Counter
}

func (c *candidate) isSuitable(d *definition) bool {
	return c.presence == connected && d.needs.metBy(&c.Runtime)
}

// accepts reports whether the runtime takes another task of a user's pipeline.
func (c *candidate) accepts(d *definition, user string) bool {
	return c.isSuitable(d) &&
		share.Allows(maxRuntimeTasks, int64(len(c.tasks)), c.tasksByOwner.Held(user), 1) &&
		share.Allows(maxRuntimeBytes, c.bytes, c.bytesByOwner.Held(user), int64(d.bytes))
}

// keeps is accepts for a task that the runtime holds. It must not give way to those that small owners have added.
func (c *candidate) keeps(d *definition) bool {
	return c.isSuitable(d) &&
		share.Fits(share.Ceiling(maxRuntimeTasks), int64(len(c.tasks)), 1) &&
		share.Fits(share.Ceiling(maxRuntimeBytes), c.bytes, int64(d.bytes))
}

// usage returns the usage of the limit of which the runtime has less left.
func (c *candidate) usage() share.Usage {
	if c.bytes*maxRuntimeTasks > int64(len(c.tasks))*maxRuntimeBytes {
		return c.bytesByOwner.Usage(share.Limit{Max: maxRuntimeBytes, Holders: share.User, InBytes: true})
	}
	return c.tasksByOwner.Usage(share.Limit{Max: maxRuntimeTasks, Holders: share.User})
}

func (c *candidate) add(p *table.Pipeline, d *definition, index int, token uint64) {
	t := d.task(p)
	t.Index, t.Token, t.Stopped = index, token, p.Stopped
	t.Owner = p.Approval.Owner.User
	c.tasks = append(c.tasks, t)
	c.bytes += int64(d.bytes)
	c.tasksByOwner.Add(p.User(), 1)
	c.bytesByOwner.Add(p.User(), int64(d.bytes))

	hash := fnv.New64a()
	fmt.Fprintln(hash, c.version, p.Name, p.Revision, p.Stopped, index, token)
	c.version = hash.Sum64()
}

// plan is the result of one round.
type plan struct {
	candidates map[table.Holder]*candidate
	blocked    map[string]error
	adoptions  []table.Adoption
	moves      []table.Move
	builtIn    bool // this node has a built-in runtime
}

// planner assigns tasks. Only the leader's loop uses it.
type planner struct {
	*coordinator
	definitions map[string]*definition
	unresolved  bool // a definition waits for something that has no event
}

// forgetSecrets drops the definitions that name secrets, and reports whether there were any.
func (p *planner) forgetSecrets() bool {
	before := len(p.definitions)
	maps.DeleteFunc(p.definitions, func(_ string, d *definition) bool { return d.resolved == nil || d.fingerprint != "" })
	return len(p.definitions) < before
}

// run moves tasks until none needs to, and publishes the assignments. It reports whether it must be repeated.
func (p *planner) run(ctx context.Context) (again bool) {
	var failure error
	for {
		var next *plan
		err := replica.WithView(ctx, p.deps.Replica, replica.Stale, func(view *state.View) (err error) {
			next, err = p.plan(ctx, view, failure == nil)
			return err
		})
		if err != nil {
			p.logFailure(ctx, err)
			return true
		}

		switch {
		case len(next.adoptions) > 0:
			failure = p.adopt(ctx, next.adoptions)
		case len(next.moves) > 0:
			moves := &table.Assign{Moves: next.moves[:min(len(next.moves), maxMoves)]}
			_, failure = replica.Submit(ctx, p.deps.Replica, table.KindAssign, record.Encode(moves))
		default:
			p.publish(next, p.definitions)
			return failure != nil
		}

		// After a failure, such as a full disk, the tasks that need not move are still published.
		if failure != nil {
			p.logFailure(ctx, failure)
		}
	}
}

func (p *planner) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		p.deps.Logger.Warn("cannot assign the tasks of pipelines; retrying", "error", err)
	}
}

// plan keeps each task with its holder if it can, and then gives the others to the least busy runtimes.
func (p *planner) plan(ctx context.Context, view *state.View, mayMove bool) (*plan, error) {
	var entries []*table.Entry
	err := table.Scan(view, "", func(e *table.Entry) bool {
		entries = append(entries, e)
		return true
	})
	if err != nil {
		return nil, err
	}
	p.define(ctx, view, entries)

	type freeTask struct {
		*table.Entry
		index int
	}
	var free []freeTask
	next := &plan{candidates: p.candidates(entries), blocked: map[string]error{}, builtIn: p.deps.BuiltIn}
	for _, e := range entries {
		for i := range e.Tasks {
			if e.NeedsRuntime(&e.Tasks[i]) && !next.keep(e, i, p.definitions[e.Name]) {
				free = append(free, freeTask{e, i})
			}
		}
	}

	if !mayMove {
		return next, nil
	}
	for _, t := range free {
		next.place(t.Entry, t.index, p.definitions[t.Name])
	}
	next.adoptions, err = p.findAdoptions(view, entries)
	return next, err
}

// define brings the definitions up to date.
func (p *planner) define(ctx context.Context, view *state.View, entries []*table.Entry) {
	known := p.definitions
	p.definitions, p.unresolved = make(map[string]*definition, len(entries)), false

	for _, e := range entries {
		d := known[e.Name]
		if d == nil || d.revision != e.Revision || d.resolved == nil {
			d = p.newDefinition(ctx, view, e)
		}
		if d.resolved != nil {
			d.problem = p.checkApproval(e, d.resolved)
		}
		p.definitions[e.Name], p.unresolved = d, p.unresolved || d.resolved == nil
	}
}

func (p *planner) newDefinition(ctx context.Context, view *state.View, e *table.Entry) *definition {
	r, err := p.resolveStored(ctx, view, &e.Pipeline)
	if err == nil {
		err = validateResolved(r.spec) // a secret may have changed
	}
	if err != nil {
		return &definition{problem: err}
	}

	task := r.task(&e.Pipeline)
	return &definition{resolved: r, revision: e.Revision, needs: needsOf(r.spec), bytes: sizeOf(task), redactor: credential.Redactor(&task)}
}

// candidates returns all runtimes. A holder that this leader has not heard from gets a full lease, unless
// it was built into a node that has restarted since.
func (l *coordinator) candidates(entries []*table.Entry) map[table.Holder]*candidate {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range entries {
		for _, t := range e.Tasks {
			if t.Assigned() && l.runtimes[t.Holder] == nil {
				l.runtimes[t.Holder] = &runtime{Runtime: api.Runtime{Name: t.Runtime, Instance: t.Instance}}
				l.leases.Expect(t.Holder)
			}
		}
	}

	all := make(map[table.Holder]*candidate, len(l.runtimes))
	for holder, r := range l.runtimes {
		latest := cmp.Or(l.builtIn[r.Name], r.Instance)
		if r.presence != departed && r.Instance != latest && strings.HasPrefix(r.Instance, api.BuiltInPrefix) {
			l.noteLoss(r, l.deps.Clock.Now())
			l.depart(r)
		}
		all[holder] = &candidate{Runtime: r.Runtime, presence: r.presence}
	}
	return all
}

// keep reports whether a task stays as it is.
func (p *plan) keep(e *table.Entry, index int, d *definition) bool {
	t := &e.Tasks[index]
	holder := p.candidates[t.Holder]
	switch {
	case !t.Assigned():
		return false
	case holder.presence == inherited:
		return true
	case d.problem != nil || t.Secrets != d.fingerprint || !holder.keeps(d):
		return false
	}
	holder.add(&e.Pipeline, d, index, t.Token)
	return true
}

// place moves a task, or records why it cannot run.
func (p *plan) place(e *table.Entry, index int, d *definition) {
	t := &e.Tasks[index]
	move := table.Move{Pipeline: e.Name, Index: uint8(index), Revision: e.Revision, Token: t.Token, Secrets: t.Secrets}

	if to, reason := p.choose(t.Holder, d, e.User()); to != nil {
		to.add(&e.Pipeline, d, index, 0) // the plan is made again after its moves
		move.To, move.Secrets = table.Holder{Runtime: to.Name, Instance: to.Instance}, d.fingerprint
	} else {
		p.blocked[e.Name] = reason
		if !t.Assigned() {
			return
		}
	}
	p.moves = append(p.moves, move)
}

// choose prefers the current holder, which only needs a new token for changed secrets.
func (p *plan) choose(current table.Holder, d *definition, user string) (best *candidate, reason error) {
	if d.problem != nil {
		return nil, d.problem
	}
	if c := p.candidates[current]; c != nil && c.keeps(d) {
		return c, nil
	}

	var suitable *candidate // the first by name, so that the reason stays the same
	for _, c := range p.candidates {
		if c.isSuitable(d) && (suitable == nil || c.Name < suitable.Name) {
			suitable = c
		}
		if c.accepts(d, user) && (best == nil || cmp.Or(cmp.Compare(len(c.tasks), len(best.tasks)), cmp.Compare(c.Name, best.Name)) < 0) {
			best = c
		}
	}
	switch {
	case best != nil:
		return best, nil
	case suitable != nil:
		return nil, errs.New(errs.Exhausted,
			"each suitable runtime has reached its limit of %d tasks or %d MiB of definitions (on %s, %s); start another one",
			maxRuntimeTasks, maxRuntimeBytes>>20, suitable.Name, suitable.usage())
	}
	return nil, errs.New(errs.FailedPrecond, "%s", d.needs.unmet(p.builtIn))
}

func fillOf(u share.Usage) float64 { return float64(u.Used) / float64(max(u.Limit.Max, 1)) }

// publish hands a plan without moves to the polls.
func (l *coordinator) publish(p *plan, definitions map[string]*definition) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.fullest = share.Usage{}
	for holder, c := range p.candidates {
		r := l.runtimes[holder]
		r.planned, r.tasks, r.version = c.presence, c.tasks, c.version
		if usage := c.usage(); fillOf(usage) > fillOf(l.fullest) {
			l.fullest = usage
		}
	}

	blocked := make(map[string]blockage, len(p.blocked))
	for name, reason := range p.blocked {
		blocked[name] = blockage{reason, cmp.Or(l.blocked[name].since, l.deps.Clock.Now())}
	}
	l.blocked = blocked

	l.redactors = make(map[string]*outgoing.Redactor, len(definitions))
	for name, d := range definitions {
		l.redactors[name] = d.redactor
	}
	l.changed.Notify()
}
