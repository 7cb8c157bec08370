// Package typegen writes the types and the operation tables of the Python and TypeScript SDKs from
// the OpenAPI document. Its test compares them with the committed files, and rewrites those with -update.
package typegen

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// API is the part of an OpenAPI document that the SDKs need, in the order of the output.
type API struct {
	objects    []object
	operations []operation
	errorCodes []string
}

type object struct {
	name, doc string
	fields    []field
}

type field struct {
	name, doc string
	required  bool
	schema    *schema
}

type operation struct {
	id, method, path        string
	pathParams, queryParams []string
	bodyFields              []string
	body                    string // "json", "raw", or "" for none
	idempotencyKey, streams bool
	numbered                bool
	request                 object  // parameters and body fields together
	response                *schema // nil for none
}

const jsonType = "application/json"

// Parse reads an OpenAPI document.
func Parse(openAPI []byte) (*API, error) {
	var doc document
	if err := json.Unmarshal(openAPI, &doc); err != nil {
		return nil, err
	}

	api := &API{}
	for _, e := range doc.ErrorCodes {
		api.errorCodes = append(api.errorCodes, e.Code)
	}
	for _, name := range slices.Sorted(maps.Keys(doc.Components.Schemas)) {
		s := doc.Components.Schemas[name]
		api.objects = append(api.objects, object{name: typeName(name), doc: s.Description, fields: s.fields()})
	}
	for route, methods := range doc.Paths {
		for method, e := range methods {
			api.operations = append(api.operations, doc.operation(strings.ToUpper(method), route, e))
		}
	}
	slices.SortFunc(api.operations, func(a, b operation) int { return cmp.Compare(a.id, b.id) })
	return api, api.checkNames()
}

func (d *document) operation(method, route string, e endpoint) operation {
	o := operation{id: e.OperationID, method: method, path: route}
	o.request = object{name: pascalCase(o.id) + "Input", doc: e.Summary + "."}
	for _, p := range e.Parameters {
		switch {
		case p.Name == "request_number": // the SDKs set it themselves
			o.numbered = true
			continue
		case p.In == "path":
			o.pathParams = append(o.pathParams, p.Name)
		case p.In == "query":
			o.queryParams = append(o.queryParams, p.Name)
		default:
			o.idempotencyKey = o.idempotencyKey || p.Name == "Idempotency-Key"
			continue
		}
		o.request.add(field{name: p.Name, doc: p.Description, required: p.Required, schema: p.Schema})
	}

	if body := e.RequestBody.Content[jsonType].Schema; body != nil {
		o.body = "json"
		if body.Ref != "" {
			body = d.Components.Schemas[path.Base(body.Ref)]
		}
		for _, f := range body.fields() {
			o.request.add(f)
			o.bodyFields = append(o.bodyFields, f.name)
		}
	} else if len(e.RequestBody.Content) > 0 {
		o.body = "raw"
		o.request.add(field{name: "body", doc: "The request body.", required: e.RequestBody.Required, schema: binary})
	}

	// The lowest status is the usual one: 202 is for callers that ask for a task.
	for _, status := range slices.Sorted(maps.Keys(e.Responses)) {
		if status[0] == '2' {
			content := e.Responses[status].Content
			_, o.streams = content["text/event-stream"]
			o.response = responseSchema(content)
			break
		}
	}
	return o
}

func responseSchema(content map[string]media) *schema {
	if m, ok := content[jsonType]; ok {
		return cmp.Or(m.Schema, &schema{})
	}
	for mediaType := range content {
		if !strings.HasPrefix(mediaType, "text/") {
			return binary
		}
	}
	if len(content) > 0 {
		return &schema{Type: types{"string"}}
	}
	return nil
}

// add appends a field unless its name is taken, as when a body field is also a parameter.
func (o *object) add(f field) {
	if !slices.ContainsFunc(o.fields, func(have field) bool { return have.name == f.name }) {
		o.fields = append(o.fields, f)
	}
}

func (o *operation) responseName() string { return pascalCase(o.id) + "Output" }

// responseTypes returns the names of the types that can occur in a response.
func (a *API) responseTypes() map[string]bool {
	fields := map[string][]field{}
	for _, o := range a.objects {
		fields[o.name] = o.fields
	}

	found := map[string]bool{}
	var visit func(*schema)
	visit = func(s *schema) {
		if s == nil {
			return
		}
		for _, part := range slices.Concat(s.OneOf, s.AnyOf, []*schema{s.Items, s.AdditionalProperties}) {
			visit(part)
		}
		if name := typeName(s.Ref); s.Ref != "" && !found[name] {
			found[name] = true
			for _, f := range fields[name] {
				visit(f.schema)
			}
		}
	}
	for _, o := range a.operations {
		visit(o.response)
	}
	return found
}

func (a *API) checkNames() error {
	var names []string
	for _, o := range a.objects {
		names = append(names, o.name)
	}
	for _, o := range a.operations {
		names = append(names, o.request.name, o.responseName())
	}

	slices.Sort(names)
	for i := 1; i < len(names); i++ {
		if names[i] == names[i-1] {
			return fmt.Errorf("two types are named %s: rename the schema or the operation", names[i])
		}
	}
	return nil
}

// reserved lists the type names that the generated files already use.
var reserved = []string{
	"Any", "Duration", "ErrorCode", "Literal", "NamedTuple", "NotRequired", "OperationInfo",
	"OperationName", "Operations", "Record", "Sequence", "TypeAlias", "TypedDict",
}

// typeName returns the name of the type for a schema's name or reference.
func typeName(ref string) string {
	name := path.Base(ref)
	if slices.Contains(reserved, name) {
		return name + "Schema"
	}
	return name
}

func pascalCase(id string) string {
	var b strings.Builder
	for word := range strings.SplitSeq(id, "-") {
		b.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return b.String()
}
