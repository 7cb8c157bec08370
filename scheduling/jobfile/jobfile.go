// Package jobfile reads and writes the files of "nekoq job apply" and "nekoq job export". Parsing is
// strict: it returns either exactly the jobs that a file describes, or an error with the file, line and
// field.
//
// The package holds no state. The CLI imports it.
package jobfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/services/errs"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Job is a job definition with its position in a file.
type Job struct {
	api.NamedSpec
	File string
	Line int

	lines bind.Lines
}

// Lines returns the lines of the job's fields.
func (j *Job) Lines() bind.Lines { return j.lines }

// Parse parses b, the contents of the named file. Each document is a job, a list of jobs, or a map with a
// list named "jobs".
func Parse(file string, b []byte, filter bind.Filter) (jobs []Job, err error) {
	var docs []*format.Node
	if b, err = format.FileText(b); err == nil {
		docs, err = format.Documents(format.TypeOf(file), b)
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", file, err).Wrap(err)
	}

	for _, doc := range docs {
		more, err := ParseDocument(file, doc, filter)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, more...)
	}
	if len(jobs) == 0 {
		return nil, errs.New(errs.InvalidArgument, "%s contains no job: want a list named jobs, or a single job with a name", file)
	}
	return jobs, nil
}

// ParseDocument returns the jobs of one document. The top-level fields other than "jobs" either define a
// job themselves or set the default area of the list.
func ParseDocument(file string, doc *format.Node, filter bind.Filter) ([]Job, error) {
	switch {
	case doc.Kind == format.Null:
		return nil, nil
	case doc.Kind != format.Map:
		return parseList(file, doc, "", filter)
	case doc.Get("apiVersion") != nil:
		return nil, bind.ErrorAt(file, doc.Line, "apiVersion", "this is a Kubernetes manifest; import CronJobs with nekoq job import")
	}

	var list *format.Node
	rest := &format.Node{Kind: format.Map, Line: doc.Line}
	for _, f := range doc.Fields {
		switch {
		case strings.EqualFold(f.Name, "jobs") && list == nil:
			list = f.Value
		case !IsAuxiliary(f):
			rest.Fields = append(rest.Fields, f)
		}
	}

	var jobs []Job
	var area string
	var err error
	if bind.Lookup(rest, "name") != nil || (list == nil && len(rest.Fields) > 0) {
		jobs, err = parseList(file, &format.Node{Kind: format.List, Items: []*format.Node{rest}}, "", filter)
	} else {
		area, err = listArea(file, rest.Fields)
	}
	if err != nil || list == nil || list.Kind == format.Null {
		return jobs, err
	}
	listed, err := parseList(file, list, area, filter)
	return append(listed, jobs...), err
}

// IsAuxiliary reports whether a top-level field can be ignored: $schema, an x- extension, or a field that
// holds YAML anchors and is not a list of jobs.
func IsAuxiliary(f format.Field) bool {
	if bind.HasField[api.NamedSpec](f.Name) {
		return false
	}
	holdsAnchor := f.Value.Aliased || slices.ContainsFunc(f.Value.Items, func(n *format.Node) bool { return n.Aliased }) ||
		slices.ContainsFunc(f.Value.Fields, func(f format.Field) bool { return f.Value.Aliased })
	return (holdsAnchor && !hasJobs(f.Value)) || f.Name == "$schema" || strings.HasPrefix(f.Name, "x-")
}

// hasJobs reports whether n is a list of jobs, such as one under a mistyped key.
func hasJobs(n *format.Node) bool {
	return slices.ContainsFunc(n.Items, func(item *format.Node) bool { return bind.Lookup(item, "name") != nil })
}

// listArea returns the default area from the fields next to the "jobs" list, and rejects any other field.
func listArea(file string, siblings []format.Field) (area string, err error) {
	for _, f := range siblings {
		if !strings.EqualFold(f.Name, "area") {
			return "", bind.ErrorAt(file, f.Line, f.Name, "only area is allowed next to the jobs list; if the field belongs to a job, indent it")
		}
		if f.Value.Kind != format.Scalar {
			return "", bind.ErrorAt(file, f.Line, f.Name, "want the name of an area")
		}
		area = f.Value.Text
	}
	return area, nil
}

func parseList(file string, list *format.Node, area string, filter bind.Filter) (jobs []Job, err error) {
	if list.Kind != format.List {
		return nil, bind.ErrorAt(file, list.Line, "jobs", "want a list of jobs, not "+bind.Describe(list))
	}

	for _, item := range list.Items {
		if item.Kind != format.Map {
			return nil, bind.ErrorAt(file, item.Line, "jobs", "want a job, not "+bind.Describe(item))
		}
		job := Job{File: file, Line: item.Line}
		zone := bind.Lookup(bind.Lookup(item, "schedule"), "zone")
		options := bind.Options{Scalar: scalarDecoder(zone), Filter: filter}
		if job.lines, err = options.Decode(file, item, &job.NamedSpec); err != nil {
			return nil, err
		}
		if job.Schedule != nil {
			job.Schedule.Cron = schedule.WithoutDays(job.Schedule.Cron)
		}
		if job.Name == "" {
			return nil, bind.ErrorAt(file, item.Line, "name", "missing; every job needs a name")
		}
		if err := api.CheckName("name", job.Name); err != nil {
			return nil, errs.New(errs.InvalidArgument, "%s: line %d: %s", file, job.lines.Of("name"), errs.From(err).Message)
		}
		job.Area = cmp.Or(job.Area, area)
		jobs = append(jobs, job)
	}
	return jobs, nil
}

// Specs returns the definitions of the jobs without their positions, for use in a request.
func Specs(jobs []Job) []api.NamedSpec {
	specs := make([]api.NamedSpec, len(jobs))
	for i := range jobs {
		specs[i] = jobs[i].NamedSpec
	}
	return specs
}

// Locate adds the file and line to err if it refers to one of the jobs. err must come from a request with
// Specs(jobs).
func Locate(err error, jobs []Job) error {
	e := *errs.From(err)
	for _, d := range e.Details {
		var index int
		if _, scanErr := fmt.Sscanf(d.Field, "jobs[%d]", &index); scanErr != nil || index < 0 || index >= len(jobs) {
			continue
		}
		_, field, _ := strings.Cut(d.Field, "].")
		job := &jobs[index]
		e.Message = fmt.Sprintf("%s: line %d: %s", job.File, job.lines.Of(cmp.Or(field, e.Details[0].Field)), e.Message)
		return &e
	}
	return err
}
