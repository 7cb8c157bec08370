// Package filevalue handles the values of manifests and of job, pipeline and app files that need more than
// their text: it resolves references to secrets, and reports literals that may not mean what their author thinks.
//
// A field takes a reference if its declaration has the tag "secret". The tag's value says when the cluster
// hides the field, and the tag `template:"true"` marks a field that a job renders.
//
// A Reader is not safe for concurrent use. Only clients import the package, because it reads local files.
package filevalue

import (
	"fmt"
	"reflect"
	"slices"

	"nekoq/services/operation"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// The values of the tag "secret".
const (
	// Always marks a field whose value, or whose confidential part, is hidden.
	Always = "true"
	// HTTPURL marks a URL of which the cluster hides only what looks secret, unless it is declared secret.
	// One that comes from a reference is; see outgoing.SecretFragment.
	HTTPURL = "http_url"
	// ByName marks a map whose values are hidden if their names say that they are secret, or if they come from
	// references. Package bind lists the latter in the field that the tag "secretNames" names.
	ByName = "by_name"
	// ByFlag marks a field that is hidden if the field "secret" beside it is true.
	ByFlag = "by_flag"
	// InConfig marks a map that is never hidden, and so takes no reference. Its secrets are configuration items.
	InConfig = "in_config"
)

// Reader reads the values of one command's files. The zero value resolves no reference.
type Reader struct {
	// Getenv returns an environment variable, or "". Without it, neither variables nor files are read.
	Getenv func(name string) string

	files    map[string]string // the secrets that were read from files, by path; a pipe can be read only once
	bytes    int               // of all resolved references
	resolved secrets

	warnings    remarks
	bareNumbers remarks
}

// Filter is a bind.Filter.
func (r *Reader) Filter(v bind.Value) (*format.Node, error) {
	isSecret := v.Tag.Get("secret") != ""
	switch {
	case isSecret && bind.IsReference(v.Node):
		return r.resolve(v)
	case isSecret:
		r.warnOfVariable(v)
	case v.Type == reflect.TypeFor[operation.Duration]():
		r.NoteBareSeconds(v)
	}
	return v.Node, nil
}

// Warnings returns the warnings about the secrets that were read, each with its file and line.
func (r *Reader) Warnings() []string { return r.warnings.list() }

// maxRemarks limits the warnings, and also the notes on bare numbers.
const maxRemarks = 100

// remarks collects messages about values.
type remarks struct {
	texts   []string
	omitted int
}

// add adds a message, unless it is there already, as for a value that several YAML aliases refer to.
func (r *remarks) add(v bind.Value, message string) {
	text := fmt.Sprintf("%s: line %d: %s: %s", v.File, v.Line, v.Path, message)
	switch {
	case slices.Contains(r.texts, text):
	case len(r.texts) == maxRemarks:
		r.omitted++
	default:
		r.texts = append(r.texts, text)
	}
}

func (r *remarks) list() []string {
	if r.omitted == 0 {
		return r.texts
	}
	return append(slices.Clip(r.texts), fmt.Sprintf("%d more of this kind are left out", r.omitted))
}
