package scheduling

import (
	"nekoq/scheduling/api"
	"nekoq/services/outgoing"
)

// redactorOf returns what hides the secrets of a run in its log, its output and its reason.
func redactorOf(spec *api.JobSpec, texts *rendered) *outgoing.Redactor {
	r := new(outgoing.Redactor)
	if target := spec.Target.HTTP; target != nil {
		r.AddURL(target.URL) // the template, because parameters are no secrets
		if target.Secret != "" {
			r.Add(target.Secret)
		}
	}

	for _, named := range []map[string]string{texts.headers, texts.env} {
		for name, value := range named {
			r.AddNamed(name, value)
		}
	}
	return r
}
