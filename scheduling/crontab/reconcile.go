package crontab

import (
	"maps"
	"path"
	"reflect"
	"strings"

	"nekoq/scheduling/api"
)

// These labels together identify the crontab that a job was imported from.
const (
	SourceLabel = "crontab"
	QueueLabel  = "crontab-queue"
)

// Reconcile renames the jobs that Parse returned, so that an edited line updates its job and no line
// overwrites an unrelated job. existing lists the jobs of the area.
func Reconcile(jobs []api.NamedSpec, existing []api.Job) {
	if len(jobs) == 0 {
		return
	}
	queue, source := jobs[0].Target.Worker.Queue, jobs[0].Labels[SourceLabel]
	taken, unmatched := map[string]bool{}, []*api.Job{}
	for i := range existing {
		old := &existing[i]
		taken[old.Name] = true
		if old.Schedule != nil && old.Target.Worker != nil && old.Target.Worker.Queue == queue {
			unmatched = append(unmatched, old)
		}
	}

	matched := make([]bool, len(jobs))
	for _, m := range matchers {
		candidates := map[[2]string][]int{}
		for j, old := range unmatched {
			if old != nil {
				key := m.key(old.Name, &old.JobSpec)
				candidates[key] = append(candidates[key], j)
			}
		}

		for i := range jobs {
			for _, j := range candidates[m.key(jobs[i].Name, &jobs[i].JobSpec)] {
				old := unmatched[j]
				if matched[i] || old == nil || !m.matches(&jobs[i], old) {
					continue
				}
				jobs[i].Name, matched[i], unmatched[j] = old.Name, true, nil
				if from, ok := old.Labels[SourceLabel]; ok && from != source {
					jobs[i].JobSpec = old.JobSpec // another crontab owns the job, so leave it unchanged
				}
			}
		}
	}

	for i := range jobs {
		if !matched[i] {
			jobs[i].Name = reserveName(taken, jobs[i].Name)
		}
	}
}

// Stale returns the names of the jobs that were imported from a crontab, and would go on running although they have no
// line in it. jobs have passed Reconcile, and labels are those of SourceLabels.
func Stale(jobs []api.NamedSpec, existing []api.Job, labels map[string]string) (names []string) {
	hasLine := map[string]bool{}
	for i := range jobs {
		hasLine[jobs[i].Name] = true
	}

	for i := range existing {
		old := &existing[i]
		isFromCrontab := old.Labels[SourceLabel] == labels[SourceLabel] && old.Labels[QueueLabel] == labels[QueueLabel]
		if isFromCrontab && !hasLine[old.Name] && !old.State.Paused {
			names = append(names, old.Name)
		}
	}
	return names
}

// Predecessor returns a job from another source that a new line may be meant to replace, because it has the line's
// schedule and program. If the crontab has only arrived by another path, both would run. jobs have passed Reconcile.
func Predecessor(jobs []api.NamedSpec, existing []api.Job) (_ *api.Job, found bool) {
	hasLine, isStored := map[string]bool{}, map[string]bool{}
	for i := range existing {
		isStored[existing[i].Name] = true
	}

	newLines := map[[2]string]*api.NamedSpec{} // by schedule and program
	for i := range jobs {
		job := &jobs[i]
		hasLine[job.Name] = true
		if !isStored[job.Name] {
			newLines[[2]string{job.Schedule.Cron, programInName(job.Name)}] = job
		}
	}

	for i := range existing {
		old := &existing[i]
		if old.Schedule == nil || old.State.Paused || hasLine[old.Name] {
			continue
		}
		job := newLines[[2]string{old.Schedule.Cron, programInName(old.Name)}]
		if job == nil || job.Labels[QueueLabel] != old.Labels[QueueLabel] || sameSource(job, old) {
			continue
		}
		if !areInstalledTogether(job.Labels[SourceLabel], old.Labels[SourceLabel]) {
			return old, true
		}
	}
	return nil, false
}

// areInstalledTogether reports whether two sources are different files in the places where cron reads them, so that
// cron has run both.
func areInstalledTogether(first, second string) bool {
	isInstalled := func(source string) bool {
		return source == "/etc/crontab" || path.Base(path.Dir(source)) == "cron.d" || strings.HasPrefix(source, "/var/spool/cron/")
	}
	return isInstalled(first) && isInstalled(second) && path.Base(first) != path.Base(second)
}

// matchers pair a line with its stored job, and are tried from most to least certain. Only jobs with the
// same key are compared.
var matchers = []struct {
	key     func(name string, spec *api.JobSpec) [2]string
	matches func(job *api.NamedSpec, old *api.Job) bool
}{
	{byScriptAndCron, func(job *api.NamedSpec, old *api.Job) bool { // unchanged
		return sameSource(job, old) && reflect.DeepEqual(job.Schedule, old.Schedule)
	}},
	{byName, sameSource},   // the variables or the time zone changed
	{byScript, sameSource}, // the schedule changed
	{byName, isCopy},
	{byCron, importedWithoutLabels},
}

func byName(name string, _ *api.JobSpec) [2]string   { return [2]string{name} }
func byScript(_ string, spec *api.JobSpec) [2]string { return [2]string{spec.Target.Worker.Input} }
func byCron(_ string, spec *api.JobSpec) [2]string   { return [2]string{spec.Schedule.Cron} }

func byScriptAndCron(_ string, spec *api.JobSpec) [2]string {
	return [2]string{spec.Target.Worker.Input, spec.Schedule.Cron}
}

func sameSource(job *api.NamedSpec, old *api.Job) bool {
	return job.Labels[SourceLabel] == old.Labels[SourceLabel]
}

// isCopy reports whether a line comes from a copy of the crontab that old was imported from. Crontabs that the user
// has named differently are no copies: if they shared a job, an edit of one would delete or move the other's line.
func isCopy(job *api.NamedSpec, old *api.Job) bool {
	if isGivenName(job.Labels[SourceLabel]) && isGivenName(old.Labels[SourceLabel]) {
		return false
	}
	return job.Target.Worker.Input == old.Target.Worker.Input && reflect.DeepEqual(job.Schedule, old.Schedule)
}

// isGivenName reports whether the source of a crontab is neither a path nor standard input.
func isGivenName(source string) bool {
	return source != "" && source != "-" && !strings.Contains(source, "/")
}

// importedWithoutLabels reports whether an earlier release, which set no labels, imported old from the
// same line as job. The input of such a job ends with the bare command, optionally followed by a
// here-document.
func importedWithoutLabels(job *api.NamedSpec, old *api.Job) bool {
	if _, labelled := old.Labels[SourceLabel]; labelled {
		return false
	}
	input, _, _ := strings.Cut(old.Target.Worker.Input, " <<'END_OF_INPUT'\n")
	command := input[strings.LastIndexByte(input, '\n')+1:]
	return strings.Contains(job.Target.Worker.Input, " -c "+Quote(command)+" <")
}

// SourceLabels returns a copy of labels with SourceLabel and QueueLabel added, for Options.Labels. source
// is the crontab's path or any other name for it.
func SourceLabels(labels map[string]string, source, queue string) map[string]string {
	source = strings.NewReplacer(",", "_", "=", "_", "\n", "_").Replace(source)
	all := map[string]string{}
	maps.Copy(all, labels)
	all[SourceLabel], all[QueueLabel] = strings.ToValidUTF8(source[max(0, len(source)-api.MaxName):], ""), queue
	return all
}
