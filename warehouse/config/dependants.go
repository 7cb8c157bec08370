package config

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/referrers"
	"nekoq/warehouse/config/internal/table"
)

// A check that reaches its time limit accepts the change with a warning. If it failed, an item with very many
// dependants could never be changed again.
const (
	maxCheckTime = 5 * time.Second
	// maxRecheckTime applies after a concurrent change, and must fit in before the next one. The values that the first
	// check has parsed are not parsed again.
	maxRecheckTime = time.Second
)

// dependantsChecker rejects a change after which a client would get an invalid value for an item with
// references. It works on commands rather than on requests, so it is the same for every operation,
// transaction and manifest.
type dependantsChecker struct {
	service     *Service
	references  referenceCache
	referrers   referrers.Cache
	findings    findingCache
	gradingRead sync.Mutex // held by the read that may grade new values
}

// Checker returns the check of the items that refer to others, for the commands that change areas.
func (s *Service) Checker() replica.Checker { return &s.dependants }

// Check implements replica.Checker.
func (d *dependantsChecker) Check(ctx context.Context, steps []state.Step, isRetry bool) (replica.Checked, error) {
	checked := replica.Checked{Steps: steps}
	c, err := changeOf(steps)
	if err != nil || !c.mayAffectClients() {
		return checked, err
	}
	if isRetry {
		c.timeLimit = maxRecheckTime
	}

	v, err := d.service.view(ctx, false /* stale */)
	if err != nil {
		return checked, err
	}
	defer v.Release()

	guard, warnings, err := d.checkChange(ctx, v, c)
	if err != nil {
		return checked, err
	}
	checked.Warnings = warnings
	checked.Steps = withGuard(steps, guard)
	return checked, nil
}

// withGuard adds a guard to the last write of items, whose own errors and those of earlier steps thus come first.
// A change of areas gets a step for it.
func withGuard(steps []state.Step, guard *table.Guard) []state.Step {
	if !guard.Unchecked && len(guard.Reads)+len(guard.Writes)+len(guard.Areas) == 0 {
		return steps
	}

	steps = slices.Clone(steps)
	for i, step := range slices.Backward(steps) {
		if step.Kind == table.KindWrite {
			steps[i].Payload = table.WithGuard(step.Payload, guard)
			return steps
		}
	}
	return append(steps, state.Step{Kind: table.KindWrite, Payload: table.WithGuard(table.Batch{}.Encode(), guard)})
}

// change is what one atomic command does to items and areas.
type change struct {
	ops     []table.Op
	parents map[string]string // of the areas that it creates or moves; "" for those that it deletes

	timeLimit time.Duration // of its check
}

func changeOf(steps []state.Step) (*change, error) {
	c := &change{parents: map[string]string{}, timeLimit: maxCheckTime}
	for _, step := range steps {
		if area, parent, ok := areas.ParentSetBy(step); ok {
			c.parents[area] = parent
		}
		if step.Kind != table.KindWrite {
			continue
		}

		write, err := table.DecodeWrite(step.Payload)
		if err != nil {
			return nil, err
		}
		c.ops = append(c.ops, write.Ops...)
	}
	return c, nil
}

func (c *change) mayAffectClients() bool {
	return len(c.parents) > 0 || slices.ContainsFunc(c.ops, func(o table.Op) bool { return mayAffectClients(&o) })
}

// mayAffectClients reports whether an op can change what clients get, now or later, or the schema that this must match.
func mayAffectClients(o *table.Op) bool {
	switch o.Verb {
	case table.DoDraft, table.DoDraftDeletion, table.DoDiscard, table.DoUnschedule, table.DoSettings:
		return o.Schema != nil
	}
	return true
}

// suppliedContents returns the hashes of the contents that the change brings along, and that its author therefore knows.
func (c *change) suppliedContents() map[string]bool {
	supplied := map[string]bool{}
	for i := range c.ops {
		o := &c.ops[i]
		if o.Content != nil && o.Verb != table.DoRollback {
			supplied[o.Content.Hash] = true
		}
		for j := range o.Parts {
			if content := o.Parts[j].Content; content != nil {
				supplied[content.Hash] = true
			}
		}
	}
	return supplied
}

// checkChange checks a change against a view. It returns the guard that keeps the result true, and the warnings.
func (d *dependantsChecker) checkChange(ctx context.Context, v *state.View, c *change) (*table.Guard, []string, error) {
	before := &snapshot{Preview: table.NewPreview(v), tree: areas.TreeOf(v)}
	after := &snapshot{Preview: before.Clone(), tree: before.tree, parents: c.parents}
	for _, o := range c.ops {
		hasArea := after.levels(o.Area) != nil || c.deletesArea(o.Area)
		if !hasArea || after.Apply(o) != nil {
			return &table.Guard{Unchecked: true}, nil, nil // the applier has the last word on what is wrong
		}
	}

	deadline := d.deadline(ctx, c.timeLimit)
	now := d.newComparison(ctx, v, c, before, after)
	if err := newReviewSet(d.service, v).checkChange(ctx, c.ops, now); err != nil {
		return nil, nil, err
	}
	if err := now.checkPlainDefaults(c.ops); err != nil {
		return nil, nil, err
	}
	if err := now.check(deadline); err != nil {
		return nil, nil, err
	}
	warnings := now.warnings

	// A scheduled release is checked again when it is due, but only now can its author be told.
	if scheduled, last := newlyScheduled(indexOf(v), after); len(scheduled) > 0 {
		earlier := after.afterPublishing(dueBy(v, last, scheduled))
		then := d.newComparison(ctx, v, c, earlier, earlier.afterPublishing(scheduled))
		then.forced, then.acceptsForce = false, false // nobody could force it when it is due
		if err := then.check(deadline); err != nil {
			return nil, nil, err
		}
		warnings = append(warnings, then.warnings...)
	}
	return guardOf(v.Revision(), c, now), warnings, nil
}

// deadline returns when a check must end. It leaves half of the request's time for the write.
func (d *dependantsChecker) deadline(ctx context.Context, limit time.Duration) time.Time {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	return d.service.clock.Now().Add(limit)
}

func (c *change) deletesArea(area string) bool {
	parent, isSet := c.parents[area]
	return isSet && parent == ""
}

// checkOps is Check for a dry run. It returns the warnings.
func (d *dependantsChecker) checkOps(ctx context.Context, v *state.View, ops ...table.Op) ([]string, error) {
	_, warnings, err := d.checkChange(ctx, v, &change{ops: ops, timeLimit: maxCheckTime})
	return warnings, err
}

// guardOf returns the guard of a change that a comparison has accepted.
func guardOf(revision uint64, c *change, result *comparison) *table.Guard {
	reads := map[table.Bucket]bool{}
	for name, f := range result.families {
		reads[name.bucket()] = true
		reads[table.TreeBucket] = true
		for _, area := range slices.Concat(f.namedAreas, f.affectedAreas) {
			reads[table.AreaBucket(area)] = true
		}
	}
	for i := range c.ops {
		// An op that changes nothing now might do so after a concurrent one.
		if o := &c.ops[i]; mayAffectClients(o) && o.Verb != table.DoSchedule && result.changed[o.Address] == nil {
			reads[nameOf(o.Address).bucket()] = true
		}
	}

	writes := map[table.Bucket]bool{}
	for a := range result.changed {
		writes[nameOf(a).bucket()] = true
	}
	// Most areas are named by no reference. Creating or deleting those conflicts only with the first that does.
	hasDependants := len(result.addedOrRemoved) > 0 && len(result.families) > 0
	if len(result.moved) > 0 || hasDependants {
		writes[table.TreeBucket] = true
	}

	ownAreas := map[table.Bucket]bool{}
	for area := range c.parents {
		ownAreas[table.AreaBucket(area)] = true
		delete(reads, table.AreaBucket(area)) // or the change would conflict with itself
	}

	return &table.Guard{
		Revision: revision,
		Reads:    slices.Sorted(maps.Keys(reads)),
		Writes:   slices.Sorted(maps.Keys(writes)),
		Areas:    slices.Sorted(maps.Keys(ownAreas)),
		Forced:   result.forced,
	}
}

// newlyScheduled returns the items whose release a change schedules, and the latest of their times.
func newlyScheduled(index *table.Index, after *snapshot) (items []api.Address, last time.Time) {
	for a, row := range after.Rows {
		old, existed := index.Item(a)
		if row.Scheduled == nil || (existed && reflect.DeepEqual(old.Scheduled, row.Scheduled)) {
			continue
		}
		items = append(items, a)
		if row.Scheduled.At.After(last) {
			last = row.Scheduled.At
		}
	}
	return items, last
}

// dueBy returns the first api.MaxTogether items whose scheduled release is due by the given time, except some.
func dueBy(v *state.View, at time.Time, except []api.Address) (items []api.Address) {
	for due := range table.AllDue(v) {
		if due.At.After(at) || len(items) == api.MaxTogether {
			break
		}
		if row, ok := indexOf(v).ItemAt(due.Key); ok && !slices.Contains(except, row.Address) {
			items = append(items, row.Address)
		}
	}
	return items
}

// snapshot holds the items and areas before or after a change.
type snapshot struct {
	*table.Preview
	tree    *areas.Tree
	parents map[string]string // overrides the tree
}

// levels returns an area followed by its ancestors, or nil if it does not exist.
func (s *snapshot) levels(area string) []string {
	levels := []string{area}
	for area != areasapi.Root {
		parent, isSet := s.parents[area]
		if !isSet {
			stored, _ := s.tree.Get(area)
			parent = stored.Parent
		}
		if parent == "" || slices.Contains(levels, parent) { // the applier rejects a cycle
			return nil
		}
		area = parent
		levels = append(levels, area)
	}
	return levels
}

// afterPublishing returns the snapshot in which the scheduled releases of some items have been published.
func (s *snapshot) afterPublishing(items []api.Address) *snapshot {
	next := *s
	next.Preview = s.Clone()
	for _, a := range items {
		if row, ok := next.Item(a); ok && row.Scheduled != nil {
			_ = next.Apply(fireOp(row)) // a release that cannot be published affects nobody
		}
	}
	return &next
}

// callerAccess decides how much a check may use of secrets, and how much its error may tell.
type callerAccess struct {
	allows   func(auth.Demand) bool
	supplied map[string]bool // by hash
}

func newCallerAccess(ctx context.Context, authorizer auth.Authorizer, c *change) *callerAccess {
	access := &callerAccess{supplied: c.suppliedContents()}

	// The node that publishes scheduled releases may read everything. Their authors see the outcome, so it uses no permission.
	isScheduled := slices.ContainsFunc(c.ops, func(o table.Op) bool { return o.Verb == table.DoFire })
	usesPermissions := !isScheduled || auth.AllowsAll(authorizer)

	decided := map[auth.Demand]bool{}
	access.allows = func(need auth.Demand) bool {
		allowed, known := decided[need]
		if !known {
			allowed = usesPermissions && authorizer.Allow(ctx, auth.FromContext(ctx), need.Action, need.Resource) == nil
			decided[need] = allowed
		}
		return allowed
	}
	return access
}

// knows reports whether a check may use a content. It may not use a secret that the caller has not supplied and may
// not read, since whether a change is accepted would confirm a guess.
func (c *callerAccess) knows(p *selection) bool {
	if !p.content.Secret {
		return true
	}
	return c.supplied[p.content.Hash] || c.allows(auth.Demand{Action: auth.Read, Resource: api.SecretResource(p.address)})
}

// maySee reports whether a warning may quote a content.
func (c *callerAccess) maySee(p *selection) bool {
	if p.content.Secret {
		return c.knows(p)
	}
	return c.supplied[p.content.Hash] || c.mayRead(p.address)
}

func (c *callerAccess) mayRead(a api.Address) bool {
	return !slices.ContainsFunc(api.GetItem.Needs(&api.ItemRequest{Address: a}), func(need auth.Demand) bool { return !c.allows(need) })
}

func comparePaths(a, b api.Address) int { return strings.Compare(a.Path(), b.Path()) }
