// Package appfile reads the file of "nekoq app apply", and packs directories into packages. A file
// gives exactly the app that it describes, or an error with file, line and field.
//
// The package holds no state. The command line imports it.
package appfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// MaxBytes limits the size of an app file.
const MaxBytes = 1 << 20

// File is a parsed app file.
type File struct {
	App api.AppRef
	// Spec has paths in place of package hashes. Upload replaces them.
	Spec api.AppSpec
	// Match, if it is set, lets Upload keep the deployed package of a directory that has not changed.
	Match MatchFunc

	name  string
	lines bind.Lines
}

// Parse reads one app from YAML, JSON or TOML. name is the name of the file in errors. filter may be nil.
func Parse(name string, b []byte, filter bind.Filter) (*File, error) {
	doc, err := document(name, b)
	if err != nil {
		return nil, err
	}
	return ParseDocument(name, doc, filter)
}

// Lines returns the lines of the app's fields.
func (f *File) Lines() bind.Lines { return f.lines }

// ParseDocument is Parse for the map with an app's fields.
func ParseDocument(name string, doc *format.Node, filter bind.Filter) (*File, error) {
	if bind.Lookup(doc, "apiVersion") != nil {
		return nil, bind.ErrorAt(name, doc.Line, "apiVersion", "this is a Kubernetes manifest; see docs/build/apps.md for the fields of an app")
	}

	var r struct {
		api.AppRef
		api.AppSpec
	}
	doc = normalize(doc)
	lines, err := bind.Options{Scalar: bind.PositiveDuration, Filter: filter}.Decode(name, doc, &r)
	if err != nil {
		return nil, err
	}
	if err := rejectEmpty(name, doc, ""); err != nil {
		return nil, err
	}

	f := &File{App: r.AppRef, Spec: r.AppSpec, name: name, lines: lines}
	if r.Name == "" {
		return nil, f.errorAt("name", "missing; every app needs a name")
	}
	if err := api.CheckName("name", r.Name); err != nil {
		return nil, f.Locate(err)
	}
	if err := validate(f.Spec); err != nil {
		return nil, f.Locate(err)
	}
	return f, nil
}

// optionalBlocks mean the same when they are empty as when they are absent.
var optionalBlocks = []string{"env", "files", "uses", "handles", "restart", "restart.on_change", "stop", "update", "service.check"}

// rejectEmpty rejects a field without a value. That is usually an unset template variable or a wrong
// indentation, and must not select all hosts or turn a check off.
func rejectEmpty(name string, block *format.Node, prefix string) error {
	for _, f := range block.Fields {
		field := prefix + strings.ToLower(f.Name)
		empty := f.Value.Kind == format.Null || (f.Value.Kind == format.Scalar && f.Value.Text == "")
		switch {
		case empty && field == "service":
			return bind.ErrorAt(name, f.Line, field, "empty; give it a port, write service: {} for a free port, or remove it")
		case empty && !slices.Contains(optionalBlocks, field):
			return bind.ErrorAt(name, f.Line, field, "empty; give it a value, or remove it")
		case slices.Contains([]string{"hosts", "package", "env", "files"}, field): // their entries are data, not options
			continue
		}

		if err := rejectEmpty(name, f.Value, field+"."); err != nil {
			return err
		}
	}
	return nil
}

// validate checks a definition as the server will, so that a mistake shows before a long upload.
func validate(spec api.AppSpec) error {
	spec.Package = maps.Clone(spec.Package)
	for platform := range spec.Package {
		spec.Package[platform] = strings.Repeat("0", 64)
	}
	return spec.Validate()
}

// document returns the only document of a file.
func document(name string, b []byte) (doc *format.Node, err error) {
	if len(b) > MaxBytes {
		return nil, errs.New(errs.InvalidArgument, "%s has %d bytes; the maximum of an app file is %d", name, len(b), MaxBytes)
	}

	var docs []*format.Node
	if b, err = format.FileText(b); err == nil {
		docs, err = format.Documents(format.TypeOf(name), b)
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "%s: %v", name, err).Wrap(err)
	}

	docs = slices.DeleteFunc(docs, func(n *format.Node) bool { return n.Kind == format.Null })
	switch {
	case len(docs) == 0:
		return nil, errs.New(errs.InvalidArgument, "%s contains no app: want fields such as name, package and command", name)
	case len(docs) > 1:
		return nil, errs.New(errs.InvalidArgument, "%s: line %d: a second document begins; put each app into its own file", name, docs[1].Line)
	case docs[0].Kind != format.Map:
		return nil, errs.New(errs.InvalidArgument, "%s: line %d: want the fields of an app, not %s", name, docs[0].Line, bind.Describe(docs[0]))
	}
	return docs[0], nil
}

// normalize drops the fields for editors and anchors, and expands a single package path to a map.
func normalize(doc *format.Node) *format.Node {
	out := &format.Node{Kind: format.Map, Line: doc.Line}
	for _, f := range doc.Fields {
		if f.Name == "$schema" || strings.HasPrefix(f.Name, "x-") {
			continue
		}
		if strings.EqualFold(f.Name, "package") && f.Value.Kind == format.Scalar {
			f.Value = &format.Node{Kind: format.Map, Line: f.Line, Fields: []format.Field{{Name: api.AnyPlatform, Line: f.Line, Value: f.Value}}}
		}
		out.Fields = append(out.Fields, f)
	}
	return out
}

func (f *File) errorAt(field, problem string, args ...any) error {
	return bind.ErrorAt(f.name, f.lines.Of(field), field, fmt.Sprintf(problem, args...))
}

// Locate adds the file and line to the error of a request with this app, if it is about a field.
func (f *File) Locate(err error) error {
	e := *errs.From(err)
	if (e.Code != errs.InvalidArgument && e.Code != errs.TooLarge) || len(e.Details) == 0 || e.Details[0].Field == "" {
		return err
	}
	e.Message = fmt.Sprintf("%s: line %d: %s", f.name, f.lines.Of(e.Details[0].Field), e.Message)
	return &e
}
