// Package pipelinefile reads and writes the file of "nekoq pipeline apply". A file gives exactly the pipelines
// that it describes, or an error with file, line and field.
//
// The package holds no state. The command line and the service import it.
package pipelinefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/steps"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	confapi "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Limits of a pipeline file.
const (
	MaxBytes = 1 << 20

	// maxExpandedBytes limits the keys and values of a file with its aliases expanded.
	maxExpandedBytes = 4 * MaxBytes
)

// Pipeline is one document of a file.
type Pipeline struct {
	Name string `json:"name"`
	api.Spec
}

// Definition is a pipeline with its place in a file.
type Definition struct {
	Pipeline

	file  string
	lines bind.Lines
}

// Parse reads and validates the pipelines of a YAML or JSON file. file is its name in errors. filter may be nil.
func Parse(file string, b []byte, filter bind.Filter) ([]Definition, error) {
	defs, err := ParseSteps(file, b, filter)
	if err != nil {
		return nil, err
	}

	for i := range defs {
		d := &defs[i]
		if d.Name == "" {
			return nil, bind.ErrorAt(file, d.lines.Within("name"), "name", "missing; every pipeline needs a name")
		}
		if err := api.CheckName(d.Name); err != nil {
			return nil, d.Locate(err)
		}
		if err := d.Validate(); err != nil {
			return nil, d.Locate(err)
		}
	}
	return defs, CheckUnique(defs)
}

// ParseSteps is Parse for a trial of the steps: it does not require a name, a source or a sink.
func ParseSteps(file string, b []byte, filter bind.Filter) ([]Definition, error) {
	typ := confapi.YAML
	if format.TypeOf(file) == confapi.JSON {
		typ = confapi.JSON
	}
	docs, _, err := documents(file, b, func(text []byte) ([]*format.Node, error) { return format.Documents(typ, text) })
	if err != nil {
		return nil, err
	}

	defs := make([]Definition, len(docs))
	for i, doc := range docs {
		d := &defs[i]
		if err := d.decode(file, doc, filter); err != nil {
			return nil, err
		}
		if err := steps.Validate(d.Steps); err != nil {
			return nil, d.Locate(err)
		}
	}
	return defs, nil
}

// Decode reads the file of one named pipeline for a request, and reserves its memory in scratch. It leaves the
// validation to the server, which has the credentials that the file hides.
func Decode(scratch *memory.Scratch, name string, b []byte) (*Definition, error) {
	file := name + ".yaml"
	docs, expandedBytes, err := documents(file, b, func(text []byte) ([]*format.Node, error) { return format.DocumentsWithin(scratch, text) })
	if err != nil {
		return nil, err
	}
	if len(docs) > 1 {
		return nil, errs.New(errs.InvalidArgument, "%s: line %d: want one pipeline, not %d; save them one by one", file, docs[1].Line, len(docs))
	}
	if err := scratch.Grow(memory.Copies * expandedBytes); err != nil {
		return nil, err
	}

	d := new(Definition)
	if err := d.decode(file, docs[0], nil); err != nil {
		return nil, err
	}
	if err := api.CheckName(d.Name); err != nil {
		return nil, d.Locate(err)
	}
	if err := checkLimits(&d.Spec); err != nil {
		return nil, d.Locate(err)
	}
	if d.Name != name {
		return nil, bind.ErrorAt(file, d.lines.Within("name"), "name", fmt.Sprintf("want %q; a pipeline cannot be renamed", name))
	}
	return d, nil
}

// checkLimits applies the limits of a request to a definition that has passed the gate as text.
func checkLimits(spec *api.Spec) error {
	for field, value := range reflect.ValueOf(spec).Elem().Fields() {
		var text bytes.Buffer
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false) // escapes would count against the limits of filters and templates
		if err := encoder.Encode(value.Interface()); err != nil {
			return err
		}
		if err := operation.JSONLimit[api.Spec](field.Name)(text.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

func (d *Definition) decode(file string, doc *format.Node, filter bind.Filter) (err error) {
	d.file = file
	d.lines, err = bind.Options{Scalar: bind.PositiveDuration, Expand: expand, Filter: filter}.Decode(file, doc, &d.Pipeline)
	return err
}

// ParseDocument reads the map with a pipeline's fields. Like Decode, it leaves the validation to the server.
func ParseDocument(file string, doc *format.Node, filter bind.Filter) (Pipeline, bind.Lines, error) {
	var d Definition
	doc, err := prepare(file, doc, new(maxExpandedBytes))
	if err == nil {
		err = d.decode(file, doc, filter)
	}
	return d.Pipeline, d.lines, err
}

// CheckUnique rejects two definitions of one name.
func CheckUnique(defs []Definition) error {
	seen := map[string]*Definition{}
	for i := range defs {
		d := &defs[i]
		if first := seen[d.Name]; first != nil {
			problem := fmt.Sprintf("duplicate pipeline %s, first defined in %s, line %d", d.Name, first.file, first.lines.Within("name"))
			return bind.ErrorAt(d.file, d.lines.Within("name"), "name", problem)
		}
		seen[d.Name] = d
	}
	return nil
}

// Locate adds the file and line to the error of a request with this pipeline, if it is about a field.
func (d *Definition) Locate(err error) error {
	e := *errs.From(err)
	if len(e.Details) == 0 {
		return err
	}
	field := e.Details[0].Field
	if top, _, _ := strings.Cut(strings.ReplaceAll(field, "[", "."), "."); !bind.HasField[Pipeline](top) {
		return err
	}

	if !strings.HasPrefix(e.Message, field) {
		e.Message = field + ": " + e.Message
	}
	e.Message = fmt.Sprintf("%s: line %d: %s", d.file, d.lines.Within(field), e.Message)
	return &e
}

// documents returns the documents that are not empty, without the fields for editors and anchors.
func documents(file string, b []byte, parse func([]byte) ([]*format.Node, error)) (docs []*format.Node, expandedBytes int, err error) {
	if len(b) > MaxBytes {
		return nil, 0, errs.New(errs.InvalidArgument, "%s has %d bytes; the maximum of a pipeline file is %d", file, len(b), MaxBytes)
	}

	if b, err = format.FileText(b); err == nil {
		docs, err = parse(b)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Retryable() {
		return nil, 0, err
	}
	if err != nil {
		return nil, 0, errs.New(errs.InvalidArgument, "%s: %v", file, err).Wrap(err)
	}

	docs = slices.DeleteFunc(docs, func(n *format.Node) bool { return n.Kind == format.Null })
	if len(docs) == 0 || len(docs) > api.MaxPipelines {
		return nil, 0, errs.New(errs.InvalidArgument,
			"%s contains %d pipelines: want 1 to %d, each with a name, a source and a sink", file, len(docs), api.MaxPipelines)
	}

	budget := maxExpandedBytes
	for i, doc := range docs {
		if doc.Kind != format.Map {
			return nil, 0, errs.New(errs.InvalidArgument, "%s: line %d: want the fields of a pipeline, not %s; separate several pipelines with ---",
				file, doc.Line, bind.Describe(doc))
		}
		if docs[i], err = prepare(file, doc, &budget); err != nil {
			return nil, 0, err
		}
	}
	return docs, maxExpandedBytes - budget, nil
}

// prepare takes the size of a pipeline from the budget, and returns it without its extensions.
func prepare(file string, doc *format.Node, budget *int) (*format.Node, error) {
	if problem := measure(doc, 0, budget); problem != "" {
		return nil, errs.New(errs.InvalidArgument, "%s: line %d: %s", file, doc.Line, problem)
	}
	return &format.Node{Kind: format.Map, Line: doc.Line, Fields: slices.DeleteFunc(slices.Clone(doc.Fields), isExtension)}, nil
}

func isExtension(f format.Field) bool { return f.Name == "$schema" || strings.HasPrefix(f.Name, "x-") }

// measure takes the size of n from the budget, and describes the first limit that is exceeded.
func measure(n *format.Node, depth int, budget *int) (problem string) {
	const nodeBytes = 4
	if *budget -= nodeBytes + len(n.Text); *budget < 0 {
		return fmt.Sprintf("with its aliases expanded the file is larger than the limit of %d bytes; split it", maxExpandedBytes)
	}
	if depth > api.MaxDepth {
		return fmt.Sprintf("the value in line %d is nested more than %d levels deep; flatten it", n.Line, api.MaxDepth)
	}

	for _, item := range n.Items {
		if problem := measure(item, depth+1, budget); problem != "" {
			return problem
		}
	}
	for _, f := range n.Fields {
		*budget -= len(f.Name)
		if problem := measure(f.Value, depth+1, budget); problem != "" {
			return problem
		}
	}
	return ""
}

// expand turns a plain credential or a reference into {value: ...}, and the step "original" into {original: true}.
func expand(t reflect.Type, n *format.Node) *format.Node {
	only := func(name string, value *format.Node) *format.Node {
		return &format.Node{Kind: format.Map, Line: n.Line, Fields: []format.Field{{Name: name, Line: n.Line, Value: value}}}
	}

	isScalar := n.Kind == format.Scalar
	switch {
	case t == reflect.TypeFor[api.Credential]() && (isScalar || bind.IsReference(n)):
		return only("value", n)
	case t == reflect.TypeFor[api.Step]() && isScalar && strings.EqualFold(n.Text, "original"):
		return only("original", &format.Node{Kind: format.Scalar, Line: n.Line, Text: "true"})
	}
	return n
}
