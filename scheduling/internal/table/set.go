package table

import (
	"bytes"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Set is the payload of KindSet, which creates, updates and deletes jobs atomically. The result is SetResult.
type Set struct {
	Jobs   []Definition
	Delete []Deletion
	Owner  owner.Owner // becomes the owner of all Jobs
}

// Definition is a job to create or update.
type Definition struct {
	Area, Name string
	Definition []byte
	Rules      Rules
	IfRevision *uint64 // the required revision; 0 means that the job must not exist
	SendsEmail bool

	// DueOnce is the only due time of a schedule with "at", including its jitter, or 0 for other schedules.
	DueOnce uint64
}

// Fields defines the stored encoding. Set.Fields adds SendsEmail and Rules.StartWithin.
func (d *Definition) Fields(c *record.Codec) {
	c.String(&d.Area)
	c.String(&d.Name)
	c.Bytes(&d.Definition)
	d.Rules.Fields(c)
	record.Optional(c, &d.IfRevision, (*record.Codec).Uint)
	record.Tagged(c, 2, clusterversion.JobOptions, &d.Rules.ApplyToWaiting, (*record.Codec).OptionalBool)
	record.Tagged(c, 130, clusterversion.LateOneTimeRun, &d.DueOnce, (*record.Codec).Uint)
}

// Deletion identifies a job to delete.
type Deletion struct {
	Area, Name string
	IfRevision *uint64
}

// Fields defines the stored encoding.
func (s *Set) Fields(c *record.Codec) {
	record.List(c, &s.Jobs, record.Struct)
	record.List(c, &s.Delete, func(c *record.Codec, d *Deletion) {
		c.String(&d.Area)
		c.String(&d.Name)
		record.Optional(c, &d.IfRevision, (*record.Codec).Uint)
	})

	hasDeadlines := slices.ContainsFunc(s.Jobs, func(d Definition) bool { return d.Rules.StartWithin != 0 })
	hasEmailFlags := hasDeadlines || slices.ContainsFunc(s.Jobs, func(d Definition) bool { return d.SendsEmail })
	if c.Since(clusterversion.Owners, !s.Owner.IsZero() || hasEmailFlags) {
		s.Owner.Fields(c)
	}
	if c.Since(clusterversion.AlertDelivery, hasEmailFlags) {
		flags := uint64(len(s.Jobs))
		c.Uint(&flags)
		if flags != uint64(len(s.Jobs)) {
			c.Fail("the number of email flags differs from that of the jobs")
		}
		for i := range s.Jobs {
			c.Bool(&s.Jobs[i].SendsEmail)
		}
	}
	if c.Since(clusterversion.StartDeadlines, hasDeadlines) {
		for i := range s.Jobs {
			c.Uint(&s.Jobs[i].Rules.StartWithin)
		}
	}
}

// The values of SetJobResult.Action.
const (
	Unchanged uint8 = iota
	Created
	Changed
)

// SetResult is the result of KindSet, with one item for each of Set.Jobs.
type SetResult struct{ Jobs []SetJobResult }

// SetJobResult reports what a Set did to one job, and the job's resulting version.
type SetJobResult struct {
	Action  uint8
	Version uint64
}

// Fields defines the stored encoding.
func (o *SetResult) Fields(c *record.Codec) {
	record.List(c, &o.Jobs, func(c *record.Codec, b *SetJobResult) {
		record.Uint(c, &b.Action)
		c.Uint(&b.Version)
	})
}

// JobEvent is the data of TopicJobs.
type JobEvent struct{ Deleted bool }

type jobName struct{ area, name string }

func errJobNotFound(area, name string) error {
	return errs.New(errs.NotFound, "job \"%s/%s\" not found", area, name).With(errs.Detail{Field: "job", Value: name})
}

// FindJob returns the ID of the job with this area and name.
func FindJob(r state.Reader, area, name string) (job uint32, ok bool) {
	stored, ok := r.Get(Jobs, nameKey(area, name))
	if !ok {
		return 0, false
	}
	return decodeKey32(stored), true
}

func (t *appliers) applySet(tx *state.Tx, cmd *command.Command, p Set) ([]byte, error) {
	if _, err := p.Check(tx, t.areas.Exists, tx.AtLeastVersion(clusterversion.Budgets)); err != nil {
		return nil, err
	}

	// Assign the IDs of new jobs first, because jobs in the same command may depend on them.
	for i := range p.Jobs {
		d := &p.Jobs[i]
		if _, exists := FindJob(tx, d.Area, d.Name); !exists {
			tx.Put(Jobs, nameKey(d.Area, d.Name), key32(uint32(nextNumber(tx, "job"))))
		}
	}
	rt := newRunTx(tx)
	var out SetResult
	for i := range p.Jobs {
		result, err := rt.setJob(cmd, &p.Jobs[i], p.Owner)
		if err != nil {
			return nil, err
		}
		out.Jobs = append(out.Jobs, result)
	}
	for _, d := range p.Delete {
		if err := rt.deleteJob(d.Area, d.Name); err != nil {
			return nil, err
		}
	}
	rt.flush()
	return record.Encode(&out), nil
}

// Check returns the error with which the applier rejects p, and the index in p.Jobs of the job at fault,
// or -1. budgeted enables the limits on work (see state.Tx.Budgeted). A nil hasArea accepts every area.
func (p *Set) Check(r state.Reader, hasArea func(state.Reader, string) bool, budgeted bool) (job int, err error) {
	c := setChecker{reader: r, hasArea: hasArea, budgeted: budgeted, defined: map[jobName]*Definition{}, deleted: map[jobName]bool{}}
	for i := range p.Jobs {
		d := &p.Jobs[i]
		name := jobName{d.Area, d.Name}
		if c.defined[name] != nil {
			return i, errs.New(errs.InvalidArgument, "jobs: %s/%s is listed twice", d.Area, d.Name).With(errs.Detail{Field: "jobs", Value: d.Name})
		}
		c.defined[name] = d
	}
	for _, d := range p.Delete {
		c.deleted[jobName{d.Area, d.Name}] = true
	}

	for i := range p.Jobs {
		if err := c.checkDefinition(&p.Jobs[i]); err != nil {
			return i, err
		}
	}
	for _, d := range p.Delete {
		if err := c.checkDeletion(&d); err != nil {
			return -1, err
		}
	}
	if err := c.checkDeletionSize(p.Delete); err != nil {
		return -1, err
	}
	for i := range p.Jobs {
		if err := c.checkCycle(&p.Jobs[i]); err != nil {
			return i, err
		}
	}
	return -1, nil
}

// setChecker validates a Set before anything is written.
type setChecker struct {
	reader   state.Reader
	hasArea  func(state.Reader, string) bool
	budgeted bool
	defined  map[jobName]*Definition
	deleted  map[jobName]bool
	edges    int // dependencies visited by all cycle checks
}

func checkRevision(area, name string, head *Head, want *uint64) error {
	if want == nil || *want == head.Stamp.Revision {
		return nil
	}
	return errs.New(errs.RevisionMismatch, "job: %s/%s is at revision %d, not %d; read it again", area, name, head.Stamp.Revision, *want).
		With(errs.Detail{Field: "if_revision", Value: fmt.Sprint(*want), Limit: fmt.Sprint(head.Stamp.Revision)})
}

// checkDefinition checks the required revision, and that the job's area, calendars, limits and dependencies exist.
func (c *setChecker) checkDefinition(d *Definition) error {
	if c.hasArea != nil && !c.hasArea(c.reader, d.Area) {
		return errs.New(errs.NotFound, "area %q not found; create it first", d.Area).With(errs.Detail{Field: "area", Value: d.Area})
	}
	head := &Head{}
	if job, exists := FindJob(c.reader, d.Area, d.Name); exists {
		old, _, err := statetable.Read[Head](c.reader, Heads, key32(job))
		if err != nil {
			return err
		}
		head = &old
	}
	if err := checkRevision(d.Area, d.Name, head, d.IfRevision); err != nil {
		return err
	}

	for _, name := range d.Rules.Calendars {
		if _, ok := c.reader.Get(Calendars, []byte(name)); !ok {
			return errs.New(errs.NotFound, "schedule: job %s/%s uses calendar %q, which does not exist", d.Area, d.Name, name).
				With(errs.Detail{Field: "schedule", Value: name})
		}
	}
	if err := checkLimits(c.reader, d, &head.Rules); err != nil {
		return err
	}
	for _, n := range d.Rules.After {
		name := jobName{n.Area, n.Name}
		_, exists := FindJob(c.reader, n.Area, n.Name)
		if c.defined[name] == nil && (!exists || c.deleted[name]) {
			return errs.New(errs.NotFound, "after: job %s/%s depends on %s/%s, which does not exist", d.Area, d.Name, n.Area, n.Name).
				With(errs.Detail{Field: "after", Value: n.Name})
		}
	}
	return nil
}

// checkDeletion rejects the deletion of a job that is missing, is at another revision or still has dependents.
func (c *setChecker) checkDeletion(d *Deletion) error {
	job, exists := FindJob(c.reader, d.Area, d.Name)
	if !exists || c.defined[jobName{d.Area, d.Name}] != nil {
		return errJobNotFound(d.Area, d.Name)
	}
	head, _, err := statetable.Read[Head](c.reader, Heads, key32(job))
	if err != nil {
		return err
	}
	if err := checkRevision(d.Area, d.Name, &head, d.IfRevision); err != nil {
		return err
	}

	c.reader.Scan(Edges, key32(job), keyAfter(job), func(k, _ []byte) bool {
		dependent, _, readErr := statetable.Read[Head](c.reader, Heads, k[4:])
		name := jobName{dependent.Area, dependent.Name}
		if readErr != nil || c.deleted[name] || c.defined[name] != nil { // checkDefinition covers a redefined dependent
			err = readErr
			return err == nil
		}
		err = errs.New(errs.Conflict, "job: %s/%s depends on %s/%s; change or delete the dependent job first",
			dependent.Area, dependent.Name, d.Area, d.Name).
			With(errs.Detail{Field: "job", Value: d.Name})
		return false
	})
	return err
}

// checkDeletionSize rejects the deletion of several jobs if they have too many run and history rows for one command.
func (c *setChecker) checkDeletionSize(deletions []Deletion) error {
	if len(deletions) < 2 || !c.budgeted {
		return nil
	}

	rows := 0
	for _, d := range deletions {
		job, _ := FindJob(c.reader, d.Area, d.Name)
		for _, t := range []state.TableID{Runs, History, Parts, Results} {
			rows += CountRows(c.reader, t, job, maxSetRows)
		}
		if rows > maxSetRows {
			return errs.New(errs.TooLarge,
				"prune: the jobs have more than %d run and history records in total; delete some of them first, such as %s/%s",
				maxSetRows, d.Area, d.Name).
				With(errs.Detail{Field: "prune", Limit: fmt.Sprint(maxSetRows)})
		}
	}
	return nil
}

// checkCycle rejects a job that would depend on itself. It searches the job's dependencies depth first.
func (c *setChecker) checkCycle(d *Definition) error {
	start := jobName{d.Area, d.Name}
	parent := map[jobName]jobName{} // the job from which each job was reached
	stack := []jobName{start}

	for len(stack) > 0 {
		current := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		deps, err := c.dependenciesOf(current)
		if err != nil {
			return err
		}
		if c.edges += len(deps); c.edges > maxSetEdges && c.budgeted {
			return errs.New(errs.TooLarge,
				"after: the jobs have more than %d direct and indirect dependencies in total; apply them in batches", maxSetEdges).
				With(errs.Detail{Field: "after", Limit: fmt.Sprint(maxSetEdges)})
		}

		for _, n := range deps {
			next := jobName{n.Area, n.Name}
			if next == start {
				return errs.New(errs.InvalidArgument, "after: the dependencies form a cycle: %s", formatCycle(parent, start, current)).
					With(errs.Detail{Field: "after", Value: d.Name})
			}
			if _, seen := parent[next]; seen {
				continue
			}
			parent[next] = current
			if len(parent) > MaxGraph {
				return errs.New(errs.TooLarge, "after: job %s/%s depends on more than %d jobs", d.Area, d.Name, MaxGraph).
					With(errs.Detail{Field: "after", Limit: fmt.Sprint(MaxGraph)})
			}
			stack = append(stack, next)
		}
	}
	return nil
}

func formatCycle(parent map[jobName]jobName, start, last jobName) string {
	text := start.area + "/" + start.name
	for current := last; current != start; current = parent[current] {
		text += " → " + current.area + "/" + current.name
	}
	return text + " → " + start.area + "/" + start.name
}

// dependenciesOf returns the dependencies that a job will have once the Set is applied.
func (c *setChecker) dependenciesOf(name jobName) ([]Dependency, error) {
	if d := c.defined[name]; d != nil {
		return d.Rules.After, nil
	}
	job, ok := FindJob(c.reader, name.area, name.name)
	if !ok {
		return nil, nil
	}
	head, _, err := statetable.Read[Head](c.reader, Heads, key32(job))
	return head.Rules.After, err
}

// setJob creates a job or stores a new version of it. An identical definition can change only the owner.
func (rt *runTx) setJob(cmd *command.Command, d *Definition, caller owner.Owner) (SetJobResult, error) {
	tx := rt.tx
	job, _ := FindJob(tx, d.Area, d.Name)
	old, exists, err := statetable.Read[Head](tx, Heads, key32(job))
	if err != nil {
		return SetJobResult{}, err
	}
	plan, _, err := statetable.Read[Plan](tx, Plans, key32(job))
	if err != nil {
		return SetJobResult{}, err
	}
	var before Version
	if exists {
		before, _, err = statetable.Read[Version](tx, Versions, pairKey(job, uint32(old.Version)))
		if err != nil {
			return SetJobResult{}, err
		}
		if bytes.Equal(before.Definition, d.Definition) {
			rt.takeOwnership(job, &old, &before, caller)
			return SetJobResult{Unchanged, old.Version}, nil
		}
	}

	head := Head{Area: d.Area, Name: d.Name, Version: old.Version + 1, Created: old.Created, Stamp: stampOf(tx, cmd), Rules: d.Rules}
	head.SendsEmail = d.SendsEmail
	head.StrictDefaults = old.StrictDefaults
	if !exists {
		head.StrictDefaults = rt.hasDeadlines()
		head.Created = rt.now
		plan.Cursor = rt.now
	}
	rt.updateReferences(job, &old.Rules, &head.Rules)
	plan.Met = slices.DeleteFunc(plan.Met, func(upstream uint32) bool {
		return !slices.ContainsFunc(head.Rules.After, func(n Dependency) bool { return n.Job == upstream })
	})
	if err := rt.moveLane(job, old.Rules.Lane, head.Rules.Lane); err != nil {
		return SetJobResult{}, err
	}
	if plan.Active > 0 {
		rt.backlog.Jobs = append(rt.backlog.Jobs, job)
		rt.requestCheck(job, rt.now)
	}

	tx.Put(Heads, key32(job), record.Encode(&head))
	tx.Put(Versions, pairKey(job, uint32(head.Version)),
		record.Encode(&Version{Definition: d.Definition, Schedule: d.Rules.Schedule, Stamp: head.Stamp, Owner: caller}))
	if head.Version > MaxVersions {
		tx.Delete(Versions, pairKey(job, uint32(head.Version-MaxVersions)))
	}
	if err := rt.reschedule(job, &old, &head, &plan, d.DueOnce); err != nil {
		return SetJobResult{}, err
	}
	putPlan(tx, job, &plan)
	tx.Emit(TopicJobs, []byte(d.Area+"/"+d.Name), JobEvent{})
	tx.Note(state.Note{
		Kind:   "job",
		Name:   []byte(d.Area + "/" + d.Name),
		Action: state.SetAction(exists),
		Before: before.Definition,
		After:  d.Definition,
	})
	if exists {
		return SetJobResult{Changed, head.Version}, nil
	}
	return SetJobResult{Created, head.Version}, nil
}

// reschedule follows a change of a job's schedule. old is the zero Head for a new job.
func (rt *runTx) reschedule(job uint32, old, head *Head, plan *Plan, dueOnce uint64) error {
	if bytes.Equal(old.Rules.Schedule, head.Rules.Schedule) {
		return nil
	}
	if old.Version == 0 {
		replan(rt.tx, job, plan)
	} else {
		endSpan(rt.tx, job, plan, old.Version)
	}

	hasPassed := dueOnce != 0 && dueOnce <= max(rt.now, plan.Cursor)
	if !hasPassed || old.Rules.at().Equal(head.Rules.at()) {
		return nil
	}
	return rt.decidePassedTime(head, plan, job, dueOnce)
}

// takeOwnership makes the caller the owner of a job's current version.
func (rt *runTx) takeOwnership(job uint32, head *Head, version *Version, caller owner.Owner) {
	name := head.Area + "/" + head.Name
	if version.Owner.TakeOver(rt.tx, caller, "job", name) {
		rt.tx.Put(Versions, pairKey(job, uint32(head.Version)), record.Encode(version))
		rt.tx.Emit(TopicJobs, []byte(name), JobEvent{})
	}
}

// audit records an action on the job in the audit log.
func (h *Head) audit(tx *state.Tx, action, detail string) {
	tx.Note(state.Note{Kind: "job", Name: []byte(h.Area + "/" + h.Name), Action: action, Detail: detail})
}

// updateReferences updates the reverse indexes Edges, Uses and LimitUses for a job's new rules, and fills in the
// job IDs of rules.After.
func (rt *runTx) updateReferences(job uint32, old, rules *Rules) {
	for _, n := range old.After {
		rt.tx.Delete(Edges, pairKey(n.Job, job))
	}
	for i := range rules.After {
		n := &rules.After[i]
		n.Job, _ = FindJob(rt.tx, n.Area, n.Name)
		rt.tx.Put(Edges, pairKey(n.Job, job), nil)
	}
	for _, name := range old.Calendars {
		rt.tx.Delete(Uses, useKey(name, job))
	}
	for _, name := range rules.Calendars {
		rt.tx.Put(Uses, useKey(name, job), nil)
	}
	if rt.tx.AtLeastVersion(clusterversion.LimitsInUse) {
		updateLimitUses(rt.tx, job, old, rules)
	}
}

// moveLane moves a job's waiting runs to another lane after its target has changed.
func (rt *runTx) moveLane(job uint32, from, to string) error {
	if from == to || from == "" {
		return nil
	}

	keys := partKeys(rt.tx, RunKey{Job: job}, true /* wholeJob */)

	for _, k := range keys {
		run, _, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if run.State == Ready {
			rt.deleteWaiting(from, run.NotBefore, k)
			rt.putWaiting(to, run.NotBefore, k)
		}
	}
	return nil
}

// deleteJob deletes a job with its versions, runs and history, and asks the holders of its runs to stop them.
func (rt *runTx) deleteJob(area, name string) error {
	tx := rt.tx
	job, _ := FindJob(tx, area, name)
	head, plan, err := readExistingJob(tx, job)
	if err != nil {
		return err
	}
	keys := partKeys(tx, RunKey{Job: job}, true /* wholeJob */)
	for _, k := range keys {
		run, _, err := statetable.Read[Run](tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if run.State == Running {
			event := rt.eventFor(run.Holder)
			event.Cancel = append(event.Cancel, CancelledRun{k, run.Shards > 0})
		}
		rt.release(head.Rules.Lane, k, &run, false /* unresponsive */)
		tx.DeleteFound(Runs, k.bytes())
		emitEnded(tx, k)
	}

	rt.updateReferences(job, &head.Rules, &Rules{})
	setNextDue(tx, job, plan, 0)
	for _, t := range []state.TableID{Versions, History, Parts, Results} {
		statetable.DeleteRange(tx, t, key32(job), keyAfter(job))
	}
	tx.DeleteFound(Heads, key32(job))
	tx.Delete(Plans, key32(job))
	tx.DeleteFound(Jobs, nameKey(area, name))
	tx.Emit(TopicJobs, []byte(area+"/"+name), JobEvent{Deleted: true})
	head.audit(tx, state.Deleted, "")
	return nil
}
