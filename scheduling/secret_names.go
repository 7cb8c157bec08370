package scheduling

import (
	"encoding/json"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// A header or variable is secret if its name says so, or if its target lists it in secret_headers or secret_env.
// The commands that apply files list each one that comes from a reference.

// namedValues are the headers or the variables of a target.
type namedValues struct {
	field  string // such as target.http.headers
	values map[string]string

	listField string    // such as target.http.secret_headers
	list      *[]string // its value
}

func (n namedValues) secrets() outgoing.SecretNames { return outgoing.NamesIn(n.list) }

// namedValuesOf returns the zero value for a target that has neither headers nor variables.
func namedValuesOf(spec *api.JobSpec) namedValues {
	switch t := &spec.Target; {
	case t.HTTP != nil:
		return namedValues{"target.http.headers", t.HTTP.Headers, "target.http.secret_headers", t.HTTP.SecretHeaders}
	case t.Message != nil:
		return namedValues{"target.message.headers", t.Message.Headers, "target.message.secret_headers", t.Message.SecretHeaders}
	case t.Command != nil:
		return namedValues{"target.command.env", t.Command.Env, "target.command.secret_env", t.Command.SecretEnv}
	}
	return namedValues{}
}

// withSecretNames returns a copy of a definition whose target lists these names.
func withSecretNames(spec *api.JobSpec, names outgoing.SecretNames) *api.JobSpec {
	changed := *spec
	switch t := &changed.Target; {
	case t.HTTP != nil:
		t.HTTP = new(*t.HTTP)
		t.HTTP.SecretHeaders = names.Field()
	case t.Message != nil:
		t.Message = new(*t.Message)
		t.Message.SecretHeaders = names.Field()
	case t.Command != nil:
		t.Command = new(*t.Command)
		t.Command.SecretEnv = names.Field()
	}
	return &changed
}

// resolveSecretNames returns a copy of a definition with the secret names that must be stored.
func resolveSecretNames(r state.Reader, area, job string, spec *api.JobSpec) (*api.JobSpec, error) {
	sent := namedValuesOf(spec)
	if len(sent.values) == 0 && sent.list == nil {
		return spec, nil
	}
	_, storedSpec, err := newestSpec(r, area, job)
	if err != nil {
		return nil, err
	}
	stored := namedValuesOf(storedSpec)

	isHidden := func(value string) bool { return value == hidden }
	names, err := outgoing.UpdateSecretNames(sent.listField, sent.list, stored.secrets(), sent.values, isHidden)
	if err != nil {
		return nil, err
	}
	if err := outgoing.CheckHidden(sent.field, names, sent.values, stored.values, isHidden); err != nil {
		return nil, err
	}
	if r.ClusterVersion() >= clusterversion.DeclaredSecrets {
		return withSecretNames(spec, names), nil
	}

	// An older node would show the value, and send its ciphertext. A file that has stored it before must still apply.
	for _, name := range names {
		if sent.values[name] != stored.values[name] {
			return nil, state.ErrVersionTooOld("keeping "+sent.field+"."+name+" secret", clusterversion.DeclaredSecrets, r.ClusterVersion())
		}
	}
	return withSecretNames(spec, nil), nil
}

// concealLike returns an earlier definition with the names and the URL that a later one declares secret.
// Otherwise the history and the diff of a job would show a secret from before it was declared one.
func concealLike(later *api.JobSpec, definition []byte) []byte {
	declared := namedValuesOf(later).secrets()
	if len(declared) == 0 && !hasSecretURL(later) {
		return definition
	}
	spec, err := decodeSpec(definition)
	if err != nil {
		return definition // the caller reports this when it decodes it
	}

	concealURLLike(later, spec)

	earlier := namedValuesOf(spec)
	names := slices.DeleteFunc(slices.Concat(earlier.secrets(), declared), func(name string) bool { return earlier.values[name] == "" })
	concealed, _ := json.Marshal(withSecretNames(spec, sortedUnique(names))) // it was JSON before
	return concealed
}

// concealURLLike declares the URL of an earlier definition secret, in place, if that of a later one is.
func concealURLLike(later, earlier *api.JobSpec) {
	if t := earlier.Target.HTTP; t != nil && hasSecretURL(later) {
		t.URL = outgoing.DeclareSecret(t.URL)
	}
}

// hasSecretURL works for an encrypted URL too, which is stored with its redacted form at the end.
func hasSecretURL(spec *api.JobSpec) bool {
	return spec.Target.HTTP != nil && outgoing.IsDeclaredSecret(spec.Target.HTTP.URL)
}

// becomesSecretURL reports whether a later definition declares its URL secret, and an earlier one has a URL that is not.
func becomesSecretURL(definition []byte, later *api.JobSpec) bool {
	earlier, err := decodeSpec(definition)
	return err == nil && earlier.Target.HTTP != nil && !hasSecretURL(earlier) && hasSecretURL(later)
}
