package release_test

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOpenAPIDocumentIsGolden of package server proves that this file is what the server serves.
const openAPIFile = "docs/openapi.json"

func TestRoutesOfTheReleaseRemain(t *testing.T) {
	old, now := readBoth(t, openAPIFile)
	require.Greater(t, len(parseOpenAPI(t, old).Paths), 100)
	requireNone(t, brokenRoutes(t, old, now))
}

func TestRouteCheckFails(t *testing.T) {
	const old = `{"paths":{"/a":{"put":{
		"parameters":[{"in":"query","name":"limit","schema":{"type":"integer"}}],
		"requestBody":{"content":{"application/json":{"schema":{"$ref":"#/components/schemas/In"}}}},
		"responses":{"200":{"headers":{"ETag":{}},"content":{"text/plain":{"schema":{"$ref":"#/components/schemas/Out"}}}}}}}},
		"components":{"schemas":{
		"In":{"required":[],"properties":{"kind":{"enum":["x","y"]},"next":{"$ref":"#/components/schemas/In"}}},
		"Out":{"required":["ids"],"properties":{"ids":{"items":{"type":"string"}}}}}}}`

	checkEdits(t, old, brokenRoutes, []edit{
		{`"put"`, `"post"`, "PUT /a: removed"},
		{`"limit"`, `"max"`, "query limit: removed"},
		{`"integer"`, `"boolean"`, "query limit: no longer integer"},
		{`"in":"query"`, `"required":true,"in":"query"`, "query limit: now required"},
		{`"application/json"`, `"application/xml"`, "request application/json: removed"},
		{`"kind"`, `"sort"`, ".kind: removed"},
		{`"x","y"`, `"x"`, ".kind: value y removed"},
		{`"required":[]`, `"required":["kind"]`, ".kind: now required"},
		{`"200"`, `"201"`, "response 200: removed"},
		{`"ETag"`, `"Tag"`, "header ETag: removed"},
		{`"required":["ids"]`, `"required":[]`, ".ids: no longer always present"},
		{`"string"`, `"integer"`, ".ids[]: no longer string"},
		{`"x","y"`, `"x","y","z"`, ""},
		{`"kind":`, `"added":{},"kind":`, ""},
	})
}

// The SDKs name their types after the schemas, and the first operation that uses a type name gets it.
func TestSchemasKeepTheirNames(t *testing.T) {
	var old, now struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	oldText, nowText := readBoth(t, openAPIFile)
	require.NoError(t, json.Unmarshal([]byte(oldText), &old))
	require.NoError(t, json.Unmarshal([]byte(nowText), &now))
	require.NotEmpty(t, old.Components.Schemas)

	for name, schema := range old.Components.Schemas {
		if !strings.Contains(oldText, `"#/components/schemas/`+name+`"`) {
			continue // no request or response has this type
		}
		for field := range schema.Properties {
			if now.Components.Schemas[name].Properties[field] == nil {
				t.Errorf("the schema %s has lost %s; if a new type has taken its name, rename that", name, field)
			}
		}
	}
}

type openAPI struct {
	Paths      map[string]map[string]route
	Components struct{ Schemas map[string]*schema }
}

type route struct {
	Parameters  []parameter
	RequestBody body
	Responses   map[string]body
}

type parameter struct {
	In, Name string
	Required bool
	Schema   *schema
}

type body struct {
	Required bool
	Headers  map[string]any
	Content  map[string]struct{ Schema *schema }
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any    // a name or a list of names
	Enum                 []any
	Required             []string
	Properties           map[string]*schema
	Items                *schema
	AdditionalProperties json.RawMessage // a schema or a boolean
}

func (s *schema) types() []any {
	if list, ok := s.Type.([]any); ok || s.Type == nil {
		return list
	}
	return []any{s.Type}
}

// values returns the schema of a map's values, or nil.
func (s *schema) values() (values *schema) {
	if json.Unmarshal(s.AdditionalProperties, &values) != nil {
		return nil
	}
	return values
}

func parseOpenAPI(t *testing.T, text string) (doc openAPI) {
	require.NoError(t, json.Unmarshal([]byte(text), &doc))
	return doc
}

// brokenRoutes lists what a client of the old OpenAPI document would miss in the new one.
func brokenRoutes(t *testing.T, old, now string) []string {
	d := routeDiff{old: parseOpenAPI(t, old), now: parseOpenAPI(t, now)}
	for url, methods := range d.old.Paths {
		for method, was := range methods {
			at := strings.ToUpper(method) + " " + url
			if is, ok := d.now.Paths[url][method]; ok {
				d.route(at, was, is)
			} else {
				d.report(at, "removed")
			}
		}
	}
	return d.broken
}

type routeDiff struct {
	old, now openAPI
	broken   []string

	inRequest bool
	open      []string // the references being compared, since schemas can be recursive
}

func (d *routeDiff) report(at, what string) { d.broken = append(d.broken, at+": "+what) }

func (d *routeDiff) route(at string, was, is route) {
	d.inRequest = true
	d.parameters(at, was.Parameters, is.Parameters)
	d.body(at+" request", was.RequestBody, is.RequestBody)

	d.inRequest = false
	for status, response := range was.Responses {
		if now, ok := is.Responses[status]; ok {
			d.body(at+" response "+status, response, now)
		} else {
			d.report(at+" response "+status, "removed")
		}
	}
}

func (d *routeDiff) parameters(at string, was, is []parameter) {
	old := map[string]parameter{}
	for _, p := range was {
		old[at+" "+p.In+" "+p.Name] = p
	}

	for _, p := range is {
		name := at + " " + p.In + " " + p.Name
		if p.Required && !old[name].Required {
			d.report(name, "now required")
		}
		d.schema(name, old[name].Schema, p.Schema)
		delete(old, name)
	}
	for name := range old {
		d.report(name, "removed")
	}
}

func (d *routeDiff) body(at string, was, is body) {
	if is.Required && !was.Required {
		d.report(at, "now required")
	}
	for name := range was.Headers {
		if _, ok := is.Headers[name]; !ok {
			d.report(at+" header "+name, "removed")
		}
	}
	for mediaType, content := range was.Content {
		d.schema(at+" "+mediaType, content.Schema, is.Content[mediaType].Schema)
	}
}

func (d *routeDiff) schema(at string, was, is *schema) {
	if was == nil || slices.Contains(d.open, was.Ref) {
		return
	}
	if is == nil {
		d.report(at, "removed")
		return
	}

	if was.Ref != "" {
		d.open = append(d.open, was.Ref)
		defer func() { d.open = d.open[:len(d.open)-1] }()
		was = d.old.Components.Schemas[path.Base(was.Ref)]
	}
	if is.Ref != "" {
		is = d.now.Components.Schemas[path.Base(is.Ref)]
	}

	for _, name := range was.types() {
		if !slices.Contains(is.types(), name) && (d.inRequest || name != "null") {
			d.report(at, fmt.Sprint("no longer ", name))
		}
	}
	for _, value := range was.Enum {
		if is.Enum != nil && !slices.Contains(is.Enum, value) {
			d.report(at, fmt.Sprintf("value %v removed", value))
		}
	}

	d.fields(at, was, is)
	d.schema(at+"[]", was.Items, is.Items)
	d.schema(at+"{}", was.values(), is.values())
}

func (d *routeDiff) fields(at string, was, is *schema) {
	for name, field := range was.Properties {
		d.schema(at+"."+name, field, is.Properties[name])
	}

	for _, name := range is.Required {
		if d.inRequest && !slices.Contains(was.Required, name) {
			d.report(at+"."+name, "now required")
		}
	}
	for _, name := range was.Required {
		if !d.inRequest && !slices.Contains(is.Required, name) {
			d.report(at+"."+name, "no longer always present")
		}
	}
}
