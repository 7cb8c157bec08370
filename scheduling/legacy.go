package scheduling

import (
	"bytes"
	"encoding/json"

	"nekoq/internal/sealed"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

// Earlier releases did not escape template values, so their jobs may hold a path, a base URL or a JSON
// fragment in a parameter. Such a definition is called legacy. These values keep working until the job's
// URL or body is changed.

// storedSpec is a definition as it is stored. Earlier releases ignore Escaped.
type storedSpec struct {
	*api.JobSpec
	Escaped bool `json:"escaped,omitempty"` // it has templates, and is not legacy
}

func hasTemplates(definition []byte) bool { return bytes.Contains(definition, []byte("{{")) }

// isLegacy reports whether a stored definition has templates but lacks the Escaped mark.
func isLegacy(definition []byte) bool {
	var stored struct {
		Escaped bool `json:"escaped"`
	}
	return hasTemplates(definition) && json.Unmarshal(definition, &stored) == nil && !stored.Escaped
}

// marshalSpec encodes a definition that replaces before, which is nil for a new job.
func marshalSpec(spec *api.JobSpec, before []byte) ([]byte, error) {
	encoded, err := json.Marshal(spec)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "job: %s", err)
	}
	if !hasTemplates(encoded) {
		return encoded, nil
	}

	if isLegacy(before) {
		// Declaring the URL secret is no change of it, and must not change how the body is rendered.
		if old, err := decodeSpec(concealLike(spec, before)); err != nil || urlAndBody(old) == urlAndBody(spec) {
			return encoded, err
		}
	}
	return json.Marshal(storedSpec{spec, true})
}

func urlAndBody(spec *api.JobSpec) [2]string {
	switch t := &spec.Target; {
	case t.HTTP != nil:
		return [2]string{sealed.RedactURL(t.HTTP.URL), t.HTTP.Body}
	case t.Message != nil:
		return [2]string{"", t.Message.Content}
	case t.Worker != nil:
		return [2]string{"", t.Worker.Input}
	case t.Command != nil:
		return [2]string{"", t.Command.Stdin}
	}
	return [2]string{}
}

// isStored reports whether a value comes from the definition, not from the parameters of this run.
func (a *assignment) isStored(value string) bool {
	if !a.overridden {
		return true
	}
	for _, all := range []map[string]string{a.spec.Params, a.spec.Labels} {
		for _, stored := range all {
			if stored == value {
				return true
			}
		}
	}
	return false
}
