package table

import (
	"bytes"
	"fmt"
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Set is the payload of KindSet: jobs that are created, changed and deleted together, or none.
type Set struct {
	Jobs   []Definition
	Delete []Deletion
	Owner  owner.Owner // of all Jobs
}

// Definition is a job as it is to be.
type Definition struct {
	Area, Name string
	Definition []byte
	Rules      Rules
	IfRevision *uint64 // that the job must be at; 0: there must be none
}

// Deletion names a job that is to go.
type Deletion struct {
	Area, Name string
	IfRevision *uint64
}

// Fields is the stored form.
func (s *Set) Fields(c *record.Codec) {
	record.List(c, &s.Jobs, func(c *record.Codec, d *Definition) {
		c.String(&d.Area)
		c.String(&d.Name)
		c.Bytes(&d.Definition)
		d.Rules.Fields(c)
		record.Optional(c, &d.IfRevision, (*record.Codec).Uint)
	})
	record.List(c, &s.Delete, func(c *record.Codec, d *Deletion) {
		c.String(&d.Area)
		c.String(&d.Name)
		record.Optional(c, &d.IfRevision, (*record.Codec).Uint)
	})
	if c.Since(owner.Since, !s.Owner.IsZero()) {
		s.Owner.Fields(c)
	}
}

// What became of a job.
const (
	Unchanged uint8 = iota
	Created
	Changed
)

// Outcome tells what became of each job that was set.
type Outcome struct{ Jobs []Became }

// Became is one of them.
type Became struct {
	Action  uint8
	Version uint64
}

// Fields is the stored form.
func (o *Outcome) Fields(c *record.Codec) {
	record.List(c, &o.Jobs, func(c *record.Codec, b *Became) {
		record.Uint(c, &b.Action)
		c.Uint(&b.Version)
	})
}

// JobEvent is the data of TopicJobs.
type JobEvent struct{ Deleted bool }

type jobName struct{ area, name string }

func noJob(area, name string) error {
	return errs.New(errs.NotFound, "job \"%s/%s\" not found", area, name).With(errs.Detail{Field: "job", Value: name})
}

// FindJob gives the number of a job.
func FindJob(r state.Reader, area, name string) (job uint32, ok bool) {
	stored, ok := r.Get(Jobs, nameKey(area, name))
	if !ok {
		return 0, false
	}
	return readNumber(stored), true
}

func (t *tables) applySet(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Set](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if _, err := p.Check(tx, t.areas.Exists, tx.Budgeted()); err != nil {
		return nil, err
	}

	// New jobs get their numbers first: others may name them.
	for i := range p.Jobs {
		d := &p.Jobs[i]
		if _, exists := FindJob(tx, d.Area, d.Name); !exists {
			tx.Put(Jobs, nameKey(d.Area, d.Name), number(uint32(nextNumber(tx, "job"))))
		}
	}
	w := begin(tx)
	var out Outcome
	for i := range p.Jobs {
		became, err := w.set(cmd, &p.Jobs[i], p.Owner)
		if err != nil {
			return nil, err
		}
		out.Jobs = append(out.Jobs, became)
	}
	for _, d := range p.Delete {
		if err := w.deleteJob(d.Area, d.Name); err != nil {
			return nil, err
		}
	}
	w.finish()
	return record.Encode(&out), nil
}

// Check returns the error with which the applier rejects p, and the index in p.Jobs of the job at
// fault, or -1. budgeted is that of state.Tx. Without hasArea, every area exists.
func (p *Set) Check(r state.Reader, hasArea func(state.Reader, string) bool, budgeted bool) (job int, err error) {
	c := checker{rows: r, hasArea: hasArea, budgeted: budgeted, set: map[jobName]*Definition{}, gone: map[jobName]bool{}}
	for i := range p.Jobs {
		d := &p.Jobs[i]
		name := jobName{d.Area, d.Name}
		if c.set[name] != nil {
			return i, errs.New(errs.InvalidArgument, "jobs: %s/%s is listed twice", d.Area, d.Name).With(errs.Detail{Field: "jobs", Value: d.Name})
		}
		c.set[name] = d
	}
	for _, d := range p.Delete {
		c.gone[jobName{d.Area, d.Name}] = true
	}

	for i := range p.Jobs {
		if err := c.definition(&p.Jobs[i]); err != nil {
			return i, err
		}
	}
	for _, d := range p.Delete {
		if err := c.deletion(&d); err != nil {
			return -1, err
		}
	}
	if err := c.deletedRows(p.Delete); err != nil {
		return -1, err
	}
	for i := range p.Jobs {
		if err := c.cycle(&p.Jobs[i]); err != nil {
			return i, err
		}
	}
	return -1, nil
}

// checker judges a Set before anything is written.
type checker struct {
	rows     state.Reader
	hasArea  func(state.Reader, string) bool
	budgeted bool
	set      map[jobName]*Definition
	gone     map[jobName]bool
	edges    int // followed in search of cycles
}

func checkRevision(area, name string, head *Head, want *uint64) error {
	if want == nil || *want == head.Stamp.Revision {
		return nil
	}
	return errs.New(errs.RevisionMismatch, "job: %s/%s is at revision %d, not %d; read it again", area, name, head.Stamp.Revision, *want).
		With(errs.Detail{Field: "if_revision", Value: fmt.Sprint(*want), Limit: fmt.Sprint(head.Stamp.Revision)})
}

func (c *checker) definition(d *Definition) error {
	if c.hasArea != nil && !c.hasArea(c.rows, d.Area) {
		return errs.New(errs.NotFound, "area %q not found; create it first", d.Area).With(errs.Detail{Field: "area", Value: d.Area})
	}
	head := &Head{}
	if job, exists := FindJob(c.rows, d.Area, d.Name); exists {
		old, _, err := readRow[Head](c.rows, Heads, number(job))
		if err != nil {
			return err
		}
		head = &old
	}
	if err := checkRevision(d.Area, d.Name, head, d.IfRevision); err != nil {
		return err
	}

	for _, name := range d.Rules.Calendars {
		if _, ok := c.rows.Get(Calendars, []byte(name)); !ok {
			return errs.New(errs.NotFound, "schedule: job %s/%s uses calendar %q, which does not exist", d.Area, d.Name, name).With(errs.Detail{Field: "schedule", Value: name})
		}
	}
	for _, n := range d.Rules.After {
		name := jobName{n.Area, n.Name}
		_, exists := FindJob(c.rows, n.Area, n.Name)
		if c.set[name] == nil && (!exists || c.gone[name]) {
			return errs.New(errs.NotFound, "after: job %s/%s depends on %s/%s, which does not exist", d.Area, d.Name, n.Area, n.Name).With(errs.Detail{Field: "after", Value: n.Name})
		}
	}
	return nil
}

// deletion refuses to delete what another job runs after.
func (c *checker) deletion(d *Deletion) error {
	job, exists := FindJob(c.rows, d.Area, d.Name)
	if !exists || c.set[jobName{d.Area, d.Name}] != nil {
		return noJob(d.Area, d.Name)
	}
	head, _, err := readRow[Head](c.rows, Heads, number(job))
	if err != nil {
		return err
	}
	if err := checkRevision(d.Area, d.Name, &head, d.IfRevision); err != nil {
		return err
	}

	c.rows.Scan(Edges, number(job), above(job), func(k, _ []byte) bool {
		after, _, readErr := readRow[Head](c.rows, Heads, k[4:])
		name := jobName{after.Area, after.Name}
		if readErr != nil || c.gone[name] || c.set[name] != nil { // a new definition was checked
			err = readErr
			return err == nil
		}
		err = errs.New(errs.Conflict, "job: %s/%s depends on %s/%s; change or delete the dependent job first", after.Area, after.Name, d.Area, d.Name).With(errs.Detail{Field: "job", Value: d.Name})
		return false
	})
	return err
}

// deletedRows rejects the deletion of several jobs whose runs and history are too much for one command.
func (c *checker) deletedRows(deletions []Deletion) error {
	if len(deletions) < 2 || !c.budgeted {
		return nil
	}

	rows := 0
	for _, d := range deletions {
		job, _ := FindJob(c.rows, d.Area, d.Name)
		for _, t := range []state.TableID{Runs, History, Parts} {
			rows += countRows(c.rows, t, job, maxSetRows)
		}
		if rows > maxSetRows {
			return errs.New(errs.TooLarge, "prune: the jobs have more than %d run and history records in total; delete some of them first, such as %s/%s", maxSetRows, d.Area, d.Name).
				With(errs.Detail{Field: "prune", Limit: fmt.Sprint(maxSetRows)})
		}
	}
	return nil
}

// cycle refuses a job that would run after itself. It walks from the job to those before it.
func (c *checker) cycle(d *Definition) error {
	start := jobName{d.Area, d.Name}
	seen := map[jobName]bool{}
	from := map[jobName]jobName{} // by which a job was reached
	left := []jobName{start}

	for len(left) > 0 {
		at := left[len(left)-1]
		left = left[:len(left)-1]
		needs, err := c.needs(at)
		if err != nil {
			return err
		}
		if c.edges += len(needs); c.edges > maxSetEdges && c.budgeted {
			return errs.New(errs.TooLarge, "after: the jobs have more than %d direct and indirect dependencies in total; apply them in batches", maxSetEdges).
				With(errs.Detail{Field: "after", Limit: fmt.Sprint(maxSetEdges)})
		}

		for _, n := range needs {
			next := jobName{n.Area, n.Name}
			if next == start {
				return errs.New(errs.InvalidArgument, "after: the dependencies form a cycle: %s", circle(from, start, at)).With(errs.Detail{Field: "after", Value: d.Name})
			}
			if seen[next] {
				continue
			}
			if seen[next] = true; len(seen) > MaxGraph {
				return errs.New(errs.TooLarge, "after: job %s/%s depends on more than %d jobs", d.Area, d.Name, MaxGraph).With(errs.Detail{Field: "after", Limit: fmt.Sprint(MaxGraph)})
			}
			from[next] = at
			left = append(left, next)
		}
	}
	return nil
}

func circle(from map[jobName]jobName, start, last jobName) string {
	text := start.area + "/" + start.name
	for at := last; at != start; at = from[at] {
		text += " → " + at.area + "/" + at.name
	}
	return text + " → " + start.area + "/" + start.name
}

// needs gives what a job will run after.
func (c *checker) needs(name jobName) ([]Need, error) {
	if d := c.set[name]; d != nil {
		return d.Rules.After, nil
	}
	job, ok := FindJob(c.rows, name.area, name.name)
	if !ok {
		return nil, nil
	}
	head, _, err := readRow[Head](c.rows, Heads, number(job))
	return head.Rules.After, err
}

// set creates or changes a job.
func (w *work) set(cmd *command.Command, d *Definition, caller owner.Owner) (Became, error) {
	tx := w.tx
	job, _ := FindJob(tx, d.Area, d.Name)
	old, exists, err := readRow[Head](tx, Heads, number(job))
	if err != nil {
		return Became{}, err
	}
	plan, _, err := readRow[Plan](tx, Plans, number(job))
	if err != nil {
		return Became{}, err
	}
	var before Version
	if exists {
		before, _, err = readRow[Version](tx, Versions, pair(job, uint32(old.Version)))
		if err != nil {
			return Became{}, err
		}
		if bytes.Equal(before.Definition, d.Definition) {
			w.takeOver(job, &old, &before, caller)
			return Became{Unchanged, old.Version}, nil
		}
	}

	head := Head{Area: d.Area, Name: d.Name, Version: old.Version + 1, Created: old.Created, Stamp: stampOf(tx, cmd), Rules: d.Rules}
	if !exists {
		head.Created, plan.Cursor = w.now, w.now
	}
	w.tie(job, &old.Rules, &head.Rules)
	met := plan.Met
	plan.Met = nil
	for _, before := range met {
		if slices.ContainsFunc(head.Rules.After, func(n Need) bool { return n.Job == before }) {
			plan.Met = append(plan.Met, before)
		}
	}
	if err := w.moveLane(job, old.Rules.Lane, head.Rules.Lane); err != nil {
		return Became{}, err
	}

	tx.Put(Heads, number(job), record.Encode(&head))
	tx.Put(Versions, pair(job, uint32(head.Version)), record.Encode(&Version{Definition: d.Definition, Schedule: d.Rules.Schedule, Stamp: head.Stamp, Owner: caller}))
	if head.Version > MaxVersions {
		tx.Delete(Versions, pair(job, uint32(head.Version-MaxVersions)))
	}
	if !bytes.Equal(old.Rules.Schedule, head.Rules.Schedule) {
		if exists {
			changePlan(tx, job, &plan, old.Version)
		} else {
			replan(tx, job, &plan)
		}
	}
	putPlan(tx, job, &plan)
	tx.Emit(TopicJobs, []byte(d.Area+"/"+d.Name), JobEvent{})
	tx.Note(state.Note{Kind: "job", Name: []byte(d.Area + "/" + d.Name), Action: state.SetAction(exists), Before: before.Definition, After: d.Definition})
	if exists {
		return Became{Changed, head.Version}, nil
	}
	return Became{Created, head.Version}, nil
}

// takeOver makes the caller the owner of a job's current version.
func (w *work) takeOver(job uint32, head *Head, version *Version, caller owner.Owner) {
	name := head.Area + "/" + head.Name
	if version.Owner.TakeOver(w.tx, caller, "job", name) {
		w.tx.Put(Versions, pair(job, uint32(head.Version)), record.Encode(version))
		w.tx.Emit(TopicJobs, []byte(name), JobEvent{})
	}
}

// note tells the audit what was done to the job.
func (h *Head) note(tx *state.Tx, action, detail string) {
	tx.Note(state.Note{Kind: "job", Name: []byte(h.Area + "/" + h.Name), Action: action, Detail: detail})
}

// tie keeps the rows that lead from jobs and calendars to those that use them.
func (w *work) tie(job uint32, old, rules *Rules) {
	for _, n := range old.After {
		w.tx.Delete(Edges, pair(n.Job, job))
	}
	for i := range rules.After {
		n := &rules.After[i]
		n.Job, _ = FindJob(w.tx, n.Area, n.Name)
		w.tx.Put(Edges, pair(n.Job, job), nil)
	}
	for _, name := range old.Calendars {
		w.tx.Delete(Uses, append(areaStart(name), number(job)...))
	}
	for _, name := range rules.Calendars {
		w.tx.Put(Uses, append(areaStart(name), number(job)...), nil)
	}
}

// moveLane has the waiting runs of a job wait for others, when its target is another one.
func (w *work) moveLane(job uint32, from, to string) error {
	if from == to || from == "" {
		return nil
	}

	keys, err := allParts(w.tx, RunKey{Job: job}, true)
	if err != nil {
		return err
	}

	for _, k := range keys {
		run, _, err := readRow[Run](w.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if run.State == Ready {
			w.tx.Delete(Waiting, waitingKey(from, run.NotBefore, k))
			w.tx.Put(Waiting, waitingKey(to, run.NotBefore, k), nil)
			w.wake = true
		}
	}
	return nil
}

// deleteJob deletes a job with all that is known of it. Who does a run of it is told.
func (w *work) deleteJob(area, name string) error {
	tx := w.tx
	job, _ := FindJob(tx, area, name)
	head, plan, err := readJob(tx, job)
	if err != nil {
		return err
	}
	keys, err := allParts(tx, RunKey{Job: job}, true)
	if err != nil {
		return err
	}
	for _, k := range keys {
		run, _, err := readRow[Run](tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if run.State == Running {
			event := w.tell(run.Holder)
			event.Cancel = append(event.Cancel, Withdrawn{k, run.Shards > 0})
		}
		w.release(head.Rules.Lane, k, &run, false)
		tx.DeleteFound(Runs, k.bytes())
	}

	w.tie(job, &head.Rules, &Rules{})
	setNext(tx, job, plan, 0)
	for _, t := range []state.TableID{Versions, History, Parts} {
		deleteRange(tx, t, number(job), above(job))
	}
	tx.DeleteFound(Heads, number(job))
	tx.Delete(Plans, number(job))
	tx.DeleteFound(Jobs, nameKey(area, name))
	tx.Emit(TopicJobs, []byte(area+"/"+name), JobEvent{Deleted: true})
	head.note(tx, state.Deleted, "")
	return nil
}
