package scheduling

import (
	"cmp"
	"context"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

var jobName = lazyregexp.New(`[\w.-]+/[\w.-]+`)

// hideJobs removes the names of jobs that the caller may not read from the rejection of a command. An
// applier knows no permissions, and names the jobs that block a deletion or form a cycle.
func (s *Service) hideJobs(ctx context.Context, err error) error {
	if !errs.Has(err, errs.Conflict) && !errs.Has(err, errs.InvalidArgument) {
		return err
	}
	e := *errs.From(err)
	e.Message = jobName().ReplaceAllStringFunc(e.Message, func(job string) string {
		if area, name, _ := strings.Cut(job, "/"); !s.mayReadJob(ctx, area, name) {
			return hidden
		}
		return job
	})
	return &e
}

// redactorOf returns a redactor that removes a run's secrets from its log, output and reason.
func redactorOf(spec *api.JobSpec, texts *rendered) *outgoing.Redactor {
	r := new(outgoing.Redactor)
	if target := spec.Target.HTTP; target != nil {
		r.AddURL(target.URL) // the unrendered URL, because parameters are not secret
		if target.Secret != "" {
			r.Add(target.Secret)
		}
	}

	for _, named := range []map[string]string{texts.headers, texts.env} {
		for name, value := range named {
			r.AddNamed(name, value)
		}
	}
	for _, name := range namedValuesOf(spec).secrets() {
		r.Add(cmp.Or(texts.headers[name], texts.env[name]))
	}
	return r
}
