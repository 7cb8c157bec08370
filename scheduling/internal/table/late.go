package table

import (
	"encoding/binary"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
	"nekoq/services/watch"
)

// An attempt on hosts can end before all of them have reported. Its command is therefore tracked until
// its results are certain, and the leader revises the run from them.

// Tracked has the commands of runs on hosts: job, run, command → TrackedCommand.
const Tracked state.TableID = 0x114

// The commands of late results.
const (
	KindTrack  command.Kind = 0x401d // TrackedCommand
	KindRevise command.Kind = 0x401e // Revision
)

// TopicTracked has an event for each new row of Tracked.
const TopicTracked = watch.Topic(Tracked)

func registerLateResults(reg *state.Registry) {
	reg.Table(Tracked, "jobs_tracked_commands")
	reg.Handle(KindTrack, "jobs_track_command", clusterversion.LateResults, statetable.Decoded(applyTrack))
	reg.Handle(KindRevise, "jobs_revise_run", clusterversion.LateResults, statetable.Decoded(applyRevise))
	reg.Essential(KindTrack, KindRevise)
	reg.Unaudited("the history records runs, and the applier records a changed outcome explicitly", KindTrack, KindRevise)
	reg.OnRestored(forgetTracked)
}

// forgetTracked keeps a restored cluster from revising a run again, and so from repeating its dependents.
func forgetTracked(tx *state.Tx, r *state.Restoration) error {
	if !r.Lossless || r.Held {
		statetable.DeleteRange(tx, Tracked, nil, nil)
	}
	return nil
}

// TrackedCommand is a row of Tracked: the command of one attempt of a run.
type TrackedCommand struct {
	Key     RunKey
	Command uint64
	Attempt uint64 // the first that has followed the command
	Losses  uint64 // of the run before that attempt

	Superseded bool // a later attempt has a command of its own
}

// Fields defines the stored encoding.
func (t *TrackedCommand) Fields(c *record.Codec) {
	t.Key.Fields(c)
	c.Uint(&t.Command)
	c.Uint(&t.Attempt)
	c.Uint(&t.Losses)
	c.Bool(&t.Superseded)
}

// BelongsTo reports whether the command is that of the run's present attempt, or of a lost one that it replaces.
func (t *TrackedCommand) BelongsTo(run *Run) bool {
	return t.Attempt-t.Losses == run.Attempt-run.Losses
}

func (t *TrackedCommand) rowKey() []byte {
	return binary.BigEndian.AppendUint64(partsKey(t.Key.Job, t.Key.Run), t.Command)
}

func applyTrack(tx *state.Tx, p TrackedCommand) ([]byte, error) {
	if _, exists := tx.Get(Tracked, p.rowKey()); exists {
		return nil, nil
	}

	// The commands before the previous one are marked already.
	earlier, err := CommandsOf(tx, p.Key)
	if err != nil {
		return nil, err
	}
	if len(earlier) > 0 {
		previous := &earlier[len(earlier)-1]
		previous.Superseded = true
		tx.Put(Tracked, previous.rowKey(), record.Encode(previous))
	}

	tx.Put(Tracked, p.rowKey(), record.Encode(&p))
	tx.Emit(TopicTracked, nil, nil)
	return nil, nil
}

// EachTracked calls fn for all tracked commands.
func EachTracked(r state.Reader, fn func(*TrackedCommand)) error {
	return statetable.Each(r, Tracked, nil, nil, fn)
}

// CommandsOf returns the tracked commands of a run, oldest first.
func CommandsOf(r state.Reader, k RunKey) (commands []TrackedCommand, err error) {
	err = statetable.Each(r, Tracked, partsKey(k.Job, k.Run), partsKey(k.Job, k.Run+1), func(t *TrackedCommand) {
		commands = append(commands, *t)
	})
	return commands, err
}

// Revision is the payload of KindRevise: what the present results of a tracked command mean for its run.
type Revision struct {
	TrackedCommand
	// Result has the outcome Succeeded, Failed if every other host has reported a failure, or else Lost.
	// The outcome Skipped leaves the run as it is.
	Result Result
	// Certain ends the tracking, unless the run is still open.
	Certain bool
}

// Fields defines the stored encoding.
func (r *Revision) Fields(c *record.Codec) {
	r.TrackedCommand.Fields(c)
	r.Result.Fields(c)
	c.Bool(&r.Certain)
}

func applyRevise(tx *state.Tx, p Revision) ([]byte, error) {
	if _, isTracked := tx.Get(Tracked, p.rowKey()); !isTracked {
		return nil, nil
	}
	run, isOpen, err := statetable.Read[Run](tx, Runs, p.Key.bytes())
	if err != nil {
		return nil, err
	}

	rt := newRunTx(tx)
	switch {
	case !isOpen:
		err = rt.reviseFinished(&p)
	case run.State == Ready && p.Result.Outcome == Succeeded:
		err = rt.dropRetry(&p, &run)
	}
	rt.flush()
	return nil, err
}

// dropRetry ends a run that waits for its next attempt, because an earlier one has succeeded after all.
func (rt *runTx) dropRetry(p *Revision, run *Run) error {
	head, plan, err := readExistingJob(rt.tx, p.Key.Job)
	if err != nil {
		return err
	}
	if err := rt.endAttempt(head, plan, p.Key, run, p.Result, false /* unresponsive */); err != nil {
		return err
	}

	putPlan(rt.tx, p.Key.Job, plan)
	head.audit(rt.tx, "revise", fmt.Sprintf("run %d has succeeded, and is not retried", p.Key.Run))
	return nil
}

// reviseFinished corrects the history entry of a run.
func (rt *runTx) reviseFinished(p *Revision) error {
	old, exists, err := FindEntry(rt.tx, p.Key.Job, p.Key.Run)
	if err != nil {
		return err
	}
	tracked, _, err := statetable.Read[TrackedCommand](rt.tx, Tracked, p.rowKey())
	if err != nil {
		return err
	}
	if p.Certain {
		rt.tx.Delete(Tracked, p.rowKey())
	}

	entry := revise(old, &p.Result, tracked.Superseded)
	if !exists || (entry.Outcome == old.Outcome && entry.Output == old.Output && entry.Reason == old.Reason) {
		return nil
	}

	head, plan, err := readExistingJob(rt.tx, p.Key.Job)
	if err != nil {
		return err
	}
	if err := replaceEntry(rt.tx, p.Key.Job, &entry); err != nil {
		return err
	}
	rt.tx.Emit(TopicRuns, []byte(head.Area+"/"+head.Name), nil)
	if entry.Outcome == old.Outcome {
		return nil
	}

	head.audit(rt.tx, "revise", fmt.Sprintf("run %d: %s", p.Key.Run, entry.Output))
	if head.SendsEmail && entry.Outcome == Succeeded {
		queueEmail(rt.tx, p.Key.Job, p.Key.Run, &Result{Outcome: Succeeded, Output: entry.Output, Ended: rt.now})
	}
	return rt.reviseJob(head, plan, p.Key.Job, &entry)
}

// revise returns the entry of a run with the result of a Revision. Of a superseded command, only a success
// matters. A run that was killed stays so, because that was a decision and no assumption.
func revise(e Entry, result *Result, superseded bool) Entry {
	succeeded := result.Outcome == Succeeded
	needsSuccess := superseded || e.Outcome == Skipped
	if e.Outcome == Succeeded || result.Outcome == Skipped || (needsSuccess && !succeeded) {
		return e
	}

	e.Output = result.Output
	switch {
	case e.Outcome == Killed:
	case succeeded || result.Outcome == Failed:
		e.Outcome = result.Outcome
		e.Reason = result.Reason
	case e.Outcome == Failed:
		e.Reason = result.Reason
	}
	return e
}

// reviseJob lets the status, the alerts and the dependents of a job follow the new outcome of a run. If
// a newer run has ended meanwhile, they follow that one.
func (rt *runTx) reviseJob(head *Head, plan *Plan, job uint32, e *Entry) error {
	if plan.LastMissed == e.Run && e.Outcome != Skipped { // it has run after all
		plan.LastMissed = 0
		putPlan(rt.tx, job, plan)
	}

	if plan.LastRun != e.Run {
		return nil
	}
	plan.LastOutcome = e.Outcome
	if e.Outcome != Succeeded {
		putPlan(rt.tx, job, plan)
		return nil
	}

	rt.noteSuccess(head, plan, job, e.Run, e.Due)
	putPlan(rt.tx, job, plan)
	for _, next := range Dependents(rt.tx, job) {
		if err := rt.reviseDependency(next, job); err != nil {
			return err
		}
	}
	return nil
}

// reviseDependency updates a job whose upstream job has succeeded after all. The end of that run has counted already.
func (rt *runTx) reviseDependency(job, upstream uint32) error {
	head, plan, err := readExistingJob(rt.tx, job)
	if err != nil {
		return err
	}

	switch {
	case slices.ContainsFunc(head.Rules.After, dependsOn(upstream, OnSuccess)):
		return rt.satisfyDependency(job, upstream, Succeeded, tracecontext.Trace{})
	case slices.ContainsFunc(head.Rules.After, dependsOn(upstream, OnFailure)):
		plan.Met = slices.DeleteFunc(plan.Met, func(met uint32) bool { return met == upstream })
		putPlan(rt.tx, job, plan)
	}
	return nil
}

func dependsOn(upstream uint32, on uint8) func(Dependency) bool {
	return func(d Dependency) bool { return d.Job == upstream && d.On == on }
}

// replaceEntry overwrites the history entry of a run.
func replaceEntry(tx *state.Tx, job uint32, e *Entry) error {
	key := blockKey(job, e.Run)
	stored, _ := tx.Get(History, key)
	entries, err := decodeBlock(stored)
	if err != nil {
		return err
	}

	var block []byte
	for _, entry := range entries {
		if entry.Run == e.Run {
			entry = *e
		}
		block = record.AppendBytes(block, record.Encode(&entry))
	}
	tx.Put(History, key, block)
	return nil
}
