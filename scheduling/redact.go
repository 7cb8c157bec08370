package scheduling

import (
	"nekoq/scheduling/api"
	"nekoq/services/outgoing"
)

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
	return r
}
