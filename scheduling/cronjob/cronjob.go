// Package cronjob converts Kubernetes CronJob manifests to jobs, and reports the fields that have no equivalent.
//
// NekoQ starts no pods. As with an imported crontab, a job's input is a script for a worker's shell,
// which runs the container's command.
//
// The package holds no state. The CLI imports it.
package cronjob

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/crontab"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/config/format"
)

// namespaceLabel marks a job that was imported from a CronJob. Its value is the Kubernetes namespace.
const namespaceLabel = "cronjob-namespace"

// Import is the result of converting manifests.
type Import struct {
	Jobs      []api.NamedSpec
	Suspended []int    // indexes of the jobs that must be paused
	Notes     []string // what was skipped or behaves differently
}

var manifestStart = regexp.MustCompile(`(?m)^[ -]*["']?apiVersion["']?\s*:|\A\s*[{\[](?s:.*)"apiVersion"\s*:`)

// IsManifest reports whether text looks like Kubernetes manifests rather than a crontab. It does not validate them.
func IsManifest(text []byte) bool { return manifestStart.Match(text) }

// Parse converts manifests in YAML or JSON. It skips objects that are not valid CronJobs, with a note for
// each. If no job remains, it returns the notes as an error.
func Parse(text []byte, o crontab.Options) (*Import, error) {
	docs, err := format.Documents("", text)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%v", err).Wrap(err)
	}

	result := &Import{}
	for _, doc := range docs {
		result.add(doc, o)
	}
	if len(result.Jobs) == 0 {
		return nil, errs.New(errs.InvalidArgument, "no CronJob can be imported: %s", strings.Join(result.Notes, "; "))
	}
	return result, result.Reconcile(nil)
}

// add imports one object, or each item of a list.
func (im *Import) add(doc *format.Node, o crontab.Options) {
	m := &manifest{used: map[*format.Node]bool{}}
	root := value{m, doc, ""}
	kind := root.get("kind").text()
	switch {
	case doc.Kind == format.Null:
		return
	case doc.Kind == format.List || strings.HasSuffix(kind, "List"):
		for _, item := range slices.Concat(root.items(), root.get("items").items()) {
			im.add(item.node, o)
		}
		return
	}

	title := fmt.Sprintf("line %d: %s %s", doc.Line, cmp.Or(kind, "object"), root.get("metadata").get("name").text())
	if kind != "CronJob" && (kind != "" || doc.Get("spec").Get("jobTemplate") == nil) { // items of a CronJobList have no kind
		im.Notes = append(im.Notes, title+" was skipped: not a CronJob")
		return
	}
	job := convert(root, o)
	suspended := root.get("spec").get("suspend").boolean()
	if m.err != nil {
		im.Notes = append(im.Notes, title+" was skipped: "+errs.From(m.err).Message)
		return
	}

	if suspended {
		im.Suspended = append(im.Suspended, len(im.Jobs))
	}
	im.Jobs = append(im.Jobs, job)
	if rest := root.unused(); len(rest) > 0 {
		m.notes = append(m.notes, "not imported: "+strings.Join(rest, ", "))
	}
	for _, note := range m.notes {
		im.Notes = append(im.Notes, title+": "+note)
	}
}

// convert maps a CronJob to a job. It records errors and notes in root's manifest.
func convert(root value, o crontab.Options) api.NamedSpec {
	meta, spec := root.get("metadata"), root.get("spec")
	jobSpec := spec.get("jobTemplate").get("spec")
	pod := jobSpec.get("template").get("spec")
	root.ignore("apiVersion", "status")
	meta.ignore("uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink")
	meta.get("annotations").ignore("kubectl.kubernetes.io/last-applied-configuration")
	pod.ignore("restartPolicy") // both values retry up to backoffLimit

	job := api.NamedSpec{Area: o.Area, Name: meta.get("name").text()}
	if api.CheckName("name", job.Name) != nil {
		meta.get("name").rejectValue("the name of the CronJob")
	}
	job.Labels = convertLabels(meta, o.Labels)
	job.Schedule = convertSchedule(spec, o.Zone)
	job.Target.Worker = &api.WorkerTarget{Queue: o.Queue, Input: crontab.Literal(buildScript(pod))}

	policy := spec.get("concurrencyPolicy")
	if job.Concurrency = strings.ToLower(cmp.Or(policy.text(), api.Allow)); !slices.Contains([]string{api.Allow, api.Forbid, api.Replace},
		job.Concurrency) {
		policy.rejectValue("Allow, Forbid or Replace")
	}
	job.StartWithin = convertDeadline(spec.get("startingDeadlineSeconds"))
	job.KeepRuns = max(spec.get("successfulJobsHistoryLimit").number(0, 100_000), spec.get("failedJobsHistoryLimit").number(0, 100_000))

	job.Timeout = min(cmp.Or(jobSpec.get("activeDeadlineSeconds").seconds(), api.NoTimeout),
		cmp.Or(pod.get("activeDeadlineSeconds").seconds(), api.NoTimeout))
	if retries := jobSpec.get("backoffLimit").number(6, 100); retries > 0 {
		job.Retry = api.Retry{Most: retries, MaxWait: operation.Duration(6 * time.Minute)}
		if jobSpec.get("activeDeadlineSeconds").seconds() > 0 {
			root.note("activeDeadlineSeconds limits each attempt, not all attempts together")
		}
	}
	return job
}

// convertDeadline returns the start_within of a CronJob. Within the deadline, Kubernetes starts only the last missed
// time, as the default misfire policy does.
func convertDeadline(deadline value) operation.Duration {
	within := deadline.seconds()
	if deadline.isSet() && within == 0 { // Kubernetes takes 0 as a deadline too
		deadline.note(deadline.path + " is raised to the minimum of 1")
		return operation.Duration(api.MinStartWithin)
	}
	return within
}

// convertLabels returns the namespace label, the extra labels, and as many of the manifest's validly
// named labels as fit.
func convertLabels(meta value, extra map[string]string) map[string]string {
	all := map[string]string{namespaceLabel: cmp.Or(meta.get("namespace").text(), "default")}
	maps.Copy(all, extra)
	if n := meta.get("labels").node; n != nil {
		for _, f := range n.Fields {
			if _, taken := all[f.Name]; !taken && len(all) < api.MaxLabels && api.CheckName("labels", f.Name) == nil {
				all[f.Name] = meta.get("labels").get(f.Name).text()
			}
		}
	}
	return all
}

var zonePrefix = regexp.MustCompile(`^(?:CRON_)?TZ=(\S+)\s+`)

// convertSchedule returns the schedule of a CronJob. A TZ= prefix overrides spec.timeZone, which overrides zone.
func convertSchedule(spec value, zone string) *api.Schedule {
	cron := strings.TrimSpace(spec.get("schedule").text())
	zone = cmp.Or(spec.get("timeZone").text(), zone)
	if m := zonePrefix.FindStringSubmatch(cron); m != nil {
		cron, zone = cron[len(m[0]):], m[1]
	}

	// If both day fields are restricted, matching either one is enough. Unlike cron, Kubernetes treats
	// */2 as a restriction, so rewrite it as an explicit range.
	if words := strings.Fields(strings.ReplaceAll(cron, "?", "*")); len(words) == 5 {
		isAny := func(word string) bool { return word == "*" || word == "*/1" }
		if !isAny(words[2]) && !isAny(words[4]) {
			words[2], words[4] = strings.Replace(words[2], "*/", "1-31/", 1), strings.Replace(words[4], "*/", "0-6/", 1)
		}
		cron = strings.Join(words, " ")
	}

	sched, err := crontab.Schedule(cron, zone)
	if err != nil {
		spec.get("schedule").reject(errs.From(err).Message)
	}
	return sched
}

// Reconcile renames a job to NAME.NAMESPACE if its name is taken by a job that has another namespace or
// queue, or was not imported from a CronJob. existing lists the jobs of the area.
func (im *Import) Reconcile(existing []api.Job) error {
	originOf := func(spec *api.JobSpec) string {
		if spec.Target.Worker == nil {
			return "other"
		}
		return spec.Labels[namespaceLabel] + "/" + spec.Target.Worker.Queue
	}
	origins := map[string]string{}
	for i := range existing {
		origins[existing[i].Name] = originOf(&existing[i].JobSpec)
	}

	for i := range im.Jobs {
		job := &im.Jobs[i]
		origin, qualified := originOf(&job.JobSpec), job.Name+"."+job.Labels[namespaceLabel]
		if origins[qualified] == origin || (origins[job.Name] != "" && origins[job.Name] != origin) {
			job.Name = qualified
		}
		if origins[job.Name] != "" && origins[job.Name] != origin {
			return errs.New(errs.AlreadyExists,
				"job %s already exists and was not imported from this CronJob; import into another area, or rename the CronJob", job.Name)
		}
		origins[job.Name] = origin
	}
	return nil
}
