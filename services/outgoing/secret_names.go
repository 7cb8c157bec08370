package outgoing

import (
	"maps"
	"slices"

	"nekoq/services/errs"
)

// SecretNames are the headers or variables of a definition that its author has declared secret.
// Those that IsSecretName recognises need not be among them.
type SecretNames []string

// NamesIn returns the names in an optional field of a definition.
func NamesIn(field *[]string) SecretNames {
	if field == nil {
		return nil
	}
	return *field
}

// Covers reports whether the value of a header or variable is secret.
func (s SecretNames) Covers(name string) bool { return slices.Contains(s, name) || IsSecretName(name) }

// Field is the inverse of NamesIn. It is nil without names, because older nodes reject the field.
func (s SecretNames) Field() *[]string {
	if len(s) == 0 {
		return nil
	}
	return new([]string(s))
}

// UpdateSecretNames returns the sorted secret names of a definition after an update. sent is the list in the named
// field of the request, and values are the request's headers or variables.
//
// A request without the list keeps the stored names, so that no client reveals a secret by not knowing the field.
// A value that is sent back as Hidden stays secret in any case, because its sender need not know it.
func UpdateSecretNames[V any](field string, sent *[]string, stored SecretNames, values map[string]V, isHidden func(V) bool) (SecretNames, error) {
	for _, name := range NamesIn(sent) {
		if _, exists := values[name]; !exists && !slices.Contains(stored, name) {
			return nil, errs.Invalid(field, name, "the name of a header or variable of this definition, spelt as it is there")
		}
	}

	var names SecretNames
	for _, name := range slices.Sorted(maps.Keys(values)) {
		staysSecret := slices.Contains(stored, name) && (sent == nil || isHidden(values[name]))
		isDeclared := staysSecret || slices.Contains(NamesIn(sent), name)
		if isDeclared && !IsSecretName(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// CheckHidden rejects Hidden under a name that is not secret, as after the renaming of an exported header. It would be
// stored and sent as it is written. values are the headers or variables in the named field of the request, and stored
// are those that they replace.
func CheckHidden[V any](field string, secrets SecretNames, values, stored map[string]V, isHidden func(V) bool) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !isHidden(values[name]) || secrets.Covers(name) || isHidden(stored[name]) {
			continue
		}
		field += "." + name
		return errs.New(errs.InvalidArgument, "%s: %s keeps a stored secret, and there is none under this name; send the value", field, Hidden).
			With(errs.Detail{Field: field, Help: "send the value instead of " + Hidden})
	}
	return nil
}
