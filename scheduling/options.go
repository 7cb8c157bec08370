package scheduling

import (
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// option is a field of a job that is true, false or unset. Unset keeps the job's value, because a file or a client
// that predates the field would otherwise change what the job does.
//
// A definition from before clusterversion.JobOptions lacks the options. Their values are then implied by
// table.Head.StrictDefaults, as in the release that stored it.
type option struct {
	name      string
	field     func(spec *api.JobSpec) **bool // returns nil if the job's target has no such option
	forNewJob func(spec *api.JobSpec) bool
	implied   func(spec *api.JobSpec, isStrict bool) bool
}

var options = []*option{applyToWaiting, boundToRun}

var applyToWaiting = &option{
	name:  "misfire.apply_to_waiting",
	field: func(spec *api.JobSpec) **bool { return &spec.Misfire.ApplyToWaiting },
	forNewJob: func(spec *api.JobSpec) bool {
		// Without limits, the policy all drops no waiting run, and keeps more of them than queue_most does.
		dropsNothing := spec.Misfire.Policy == "all" && spec.Misfire.Window == 0 && spec.Misfire.Most == 0
		return spec.Concurrency != api.Queue || dropsNothing
	},
	implied: func(spec *api.JobSpec, isStrict bool) bool {
		return isStrict && !isQueueWithoutPolicy(spec)
	},
}

// isQueueWithoutPolicy reports whether a job keeps its waiting runs whatever apply_to_waiting says. Most jobs show
// true, so a user who edits only their concurrency to queue would otherwise lose the runs that it is meant to keep.
func isQueueWithoutPolicy(spec *api.JobSpec) bool {
	return spec.Concurrency == api.Queue && spec.Misfire.Policy == ""
}

var boundToRun = &option{
	name: "target.hosts.bound_to_run",
	field: func(spec *api.JobSpec) **bool {
		if spec.Target.Hosts == nil {
			return nil
		}
		return &spec.Target.Hosts.BoundToRun
	},
	forNewJob: func(*api.JobSpec) bool { return true },
	implied:   func(_ *api.JobSpec, isStrict bool) bool { return isStrict },
}

// isSetIn reports whether a definition has a value for the option.
func (o *option) isSetIn(spec *api.JobSpec) bool {
	field := o.field(spec)
	return field != nil && *field != nil
}

// valueIn returns the value that a stored definition runs with.
func (o *option) valueIn(stored *api.JobSpec, isStrict bool) bool {
	if o.isSetIn(stored) {
		return **o.field(stored)
	}
	return o.implied(stored, isStrict)
}

// fillOptions gives a stored definition the options that it lacks.
func fillOptions(stored *api.JobSpec, head *table.Head) {
	for _, o := range options {
		if field := o.field(stored); field != nil {
			*field = new(o.valueIn(stored, head.StrictDefaults))
		}
	}
}

// jobBefore is what the options of a new definition depend on.
type jobBefore struct {
	stored   *api.JobSpec // nil for a new job
	isStrict bool         // table.Head.StrictDefaults, which a new job is about to get
}

func readJobBefore(r state.Reader, area, name string) (jobBefore, error) {
	job, exists := table.FindJob(r, area, name)
	if !exists {
		return jobBefore{isStrict: true}, nil
	}

	head, _, err := table.ReadHead(r, job)
	if err != nil {
		return jobBefore{}, err
	}
	_, stored, err := readSpec(r, job, head.Version)
	return jobBefore{stored: stored, isStrict: head.StrictDefaults}, err
}

// valueAfter returns the value that an option has once the job is defined by sent.
func (b jobBefore) valueAfter(o *option, sent *api.JobSpec) bool {
	switch {
	case o == applyToWaiting && isQueueWithoutPolicy(sent):
		return false
	case o.isSetIn(sent):
		return **o.field(sent)
	case b.stored == nil || o.field(b.stored) == nil:
		return o.forNewJob(sent)
	}
	return o.valueIn(b.stored, b.isStrict)
}

// resolveOptions returns a copy of a definition with the options that must be stored.
func resolveOptions(r state.Reader, area, name string, sent *api.JobSpec) (*api.JobSpec, error) {
	before, err := readJobBefore(r, area, name)
	if err != nil {
		return nil, err
	}
	resolved := *sent
	if sent.Target.Hosts != nil {
		resolved.Target.Hosts = new(*sent.Target.Hosts)
	}

	for _, o := range options {
		field := o.field(&resolved)
		if field == nil {
			continue
		}

		// A definition that lacks an option goes on without it for as long as it can. Otherwise applying the same
		// file, or an export, would create a version.
		value := before.valueAfter(o, sent)
		isImplied := value == o.implied(sent, before.isStrict)
		wasLacking := before.stored != nil && !o.isSetIn(before.stored)
		if isImplied && wasLacking {
			*field = nil
		} else {
			*field = &value
		}
	}
	return &resolved, nil
}

// definitionWarning returns the warnings that only the response to a write has, or "". d was built from sent.
func definitionWarning(r state.Reader, d *table.Definition, sent *api.JobSpec, now time.Time) string {
	return joinWarnings(waitingRunsWarning(r, d.Area, d.Name, sent), missedTimeWarning(r, d, sent, now))
}

// missedTimeWarning returns the warning about a new "at" that is too late to run, or "".
func missedTimeWarning(r state.Reader, d *table.Definition, sent *api.JobSpec, now time.Time) string {
	if d.DueOnce == 0 || millis(now) < d.DueOnce+table.MaxPassedMillis {
		return ""
	}
	before, err := readJobBefore(r, d.Area, d.Name) // resolveOptions reports the error
	if err != nil || (before.stored != nil && before.stored.Schedule != nil && before.stored.Schedule.At.Equal(sent.Schedule.At)) {
		return ""
	}
	return "schedule.at passed more than a minute ago, so the job does not run, and its history records the time as missed"
}

// waitingRunsWarning returns the warning about a definition whose author may expect other waiting runs to be dropped, or "".
func waitingRunsWarning(r state.Reader, area, name string, sent *api.JobSpec) string {
	if applyToWaiting.isSetIn(sent) && *sent.Misfire.ApplyToWaiting && isQueueWithoutPolicy(sent) {
		return "misfire.apply_to_waiting is stored as false, because a job with the concurrency policy queue keeps its waiting " +
			"runs unless it names a misfire.policy; name one to drop such runs, or set the field to false"
	}

	if sent.Target.Worker == nil || sent.Misfire.Policy != "skip" || applyToWaiting.isSetIn(sent) {
		return ""
	}
	before, err := readJobBefore(r, area, name) // resolveOptions reports the error
	if err != nil || !before.valueAfter(applyToWaiting, sent) {
		return ""
	}

	return "a busy worker can cost the job a run, because misfire.policy skip also drops a run that waits longer than " +
		"misfire.grace; set misfire.apply_to_waiting to false to keep such runs, or to true to accept that"
}
