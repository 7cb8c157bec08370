package server_test

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/filevalue"
	"nekoq/manifest/api"
	"nekoq/warehouse/config/format"
)

type schemaObject = map[string]any

// manifestSchema is the JSON Schema of a manifest file.
type manifestSchema struct {
	root schemaObject
	defs map[string]schemaObject
}

// newManifestSchema derives the schema from the OpenAPI document.
func newManifestSchema(t *testing.T) *manifestSchema {
	var doc struct {
		Components struct{ Schemas map[string]schemaObject }
	}
	require.NoError(t, json.NewDecoder(serveRequest(t, inProcess(t, nil), "GET", "/openapi.json", "").Body).Decode(&doc))

	s := &manifestSchema{root: doc.Components.Schemas["ManifestManifest"], defs: map[string]schemaObject{}}
	s.collect(s.root, doc.Components.Schemas)
	for list, items := range new(api.Manifest).Lists() {
		for name := range api.StatusFields(list, reflect.New(items.Type().Elem()).Interface()) {
			delete(propertiesOf(s.defs[s.nameAt(list)]), name)
		}
	}

	s.allowReferences()
	s.allowShortForms()
	return s
}

// collect adapts a part of the OpenAPI document to files, and adds the schemas that it refers to.
func (s *manifestSchema) collect(part any, components map[string]schemaObject) {
	switch v := part.(type) {
	case []any:
		for _, item := range v {
			s.collect(item, components)
		}
	case schemaObject:
		if ref, ok := v["$ref"].(string); ok {
			name := path.Base(ref)
			v["$ref"] = "#/$defs/" + name
			if s.defs[name] == nil {
				s.defs[name] = components[name]
				s.collect(s.defs[name], components)
			}
		}
		if v["type"] == "object" && v["properties"] != nil {
			v["additionalProperties"] = false
		}
		// A file may leave a text unquoted, and has more forms of times.
		if v["type"] == "string" && v["enum"] == nil {
			v["type"] = []string{"string", "number", "boolean"}
			delete(v, "format")
		}
		for _, field := range v {
			s.collect(field, components)
		}
	}
}

func propertiesOf(schema schemaObject) schemaObject { return schema["properties"].(schemaObject) }

func anyOf(schemas ...any) schemaObject { return schemaObject{"anyOf": schemas} }

// elementOf returns the schema of the elements of a list or a map, and its key in schema. Otherwise it returns nil.
func elementOf(schema schemaObject) (element schemaObject, key string) {
	for _, key := range []string{"items", "additionalProperties"} {
		if element, ok := schema[key].(schemaObject); ok {
			return element, key
		}
	}
	return nil, ""
}

// nameAt returns the name of the schema that a path of fields leads to, through lists.
func (s *manifestSchema) nameAt(steps ...string) (name string) {
	schema := s.root
	for _, step := range steps {
		schema = propertiesOf(schema)[step].(schemaObject)
		if element, _ := elementOf(schema); element != nil {
			schema = element
		}
		name = path.Base(schema["$ref"].(string))
		schema = s.defs[name]
	}
	return name
}

var secretReference = schemaObject{"$ref": "#/$defs/SecretReference"}

// allowReferences lets each secret be {env: NAME} or {file: PATH}.
func (s *manifestSchema) allowReferences() {
	s.defs["SecretReference"] = schemaObject{
		"type":                 "object",
		"description":          "A secret that the apply command reads from its environment or from a file.",
		"minProperties":        1,
		"maxProperties":        1,
		"additionalProperties": false,
		"properties": schemaObject{
			"env":  schemaObject{"type": "string", "minLength": 1, "description": "Name of an environment variable."},
			"file": schemaObject{"type": "string", "minLength": 1, "description": "Path of a file, relative to this one."},
		},
	}

	for list := range new(api.Manifest).Lists() {
		for _, field := range s.fieldsOf(list) {
			if field.takesReference() {
				allowReference(field.siblings, jsonNameOf(field.StructField))
			}
		}
	}
}

// allowReference changes the schema holder[key], or that of its elements. Several fields may share one.
func allowReference(holder schemaObject, key string) {
	schema := holder[key].(schemaObject)
	if element, elementKey := elementOf(schema); element != nil {
		allowReference(schema, elementKey)
	} else if schema["anyOf"] == nil {
		holder[key] = anyOf(schema, secretReference)
	}
}

// allowShortForms adds what files may write although requests may not.
func (s *manifestSchema) allowShortForms() {
	text := schemaObject{"type": "string"}

	job := propertiesOf(s.defs[s.nameAt("jobs")])
	job["timeout"] = anyOf(job["timeout"], schemaObject{"const": "none"})
	app := propertiesOf(s.defs[s.nameAt("apps")])
	app["package"] = anyOf(app["package"], text)
	alert := propertiesOf(s.defs[s.nameAt("alerts")])
	alert["above"] = anyOf(alert["above"], schemaObject{"type": "string", "pattern": alert["window"].(schemaObject)["pattern"]})

	step := s.nameAt("pipelines", "steps")
	credential := s.nameAt("pipelines", "sink", "http", "url")
	s.defs[step] = anyOf(s.defs[step], schemaObject{"const": "original"})
	s.defs[credential] = anyOf(s.defs[credential], text, secretReference)

	webhook := s.defs[s.nameAt("webhooks")]
	webhook["required"] = slices.DeleteFunc(webhook["required"].([]any), func(name any) bool { return name == "queue" })
}

func (s *manifestSchema) text(t *testing.T) []byte {
	root := maps.Clone(s.root)
	root["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	root["title"] = "NekoQ manifest"
	root["$defs"] = s.defs
	root["patternProperties"] = schemaObject{`^(x-|\$schema$)`: true}

	text, err := json.MarshalIndent(root, "", "  ")
	require.NoError(t, err)
	return append(text, '\n')
}

// itemField is a field of an item, at any depth.
type itemField struct {
	reflect.StructField
	path     string // such as steps[].plugin.name
	required bool
	parent   reflect.Type // the struct that has it
	siblings schemaObject // the schemas of that struct's fields
}

func (f itemField) takesReference() bool {
	return f.Tag.Get("secret") != "" && f.Tag.Get("secret") != filevalue.InConfig
}

func jsonNameOf(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

// fieldsOf returns the fields of a list's items in the order of their declaration, each before those inside it.
func (s *manifestSchema) fieldsOf(list string) []itemField {
	item := maps.Collect(new(api.Manifest).Lists())[list].Type().Elem()
	return s.fieldsIn(item, s.defs[s.nameAt(list)], "")
}

// fieldsIn returns the fields inside the value of type t at a path.
func (s *manifestSchema) fieldsIn(t reflect.Type, schema schemaObject, at string) (fields []itemField) {
	element, _ := elementOf(schema)
	switch {
	case t.Kind() == reflect.Pointer:
		return s.fieldsIn(t.Elem(), schema, at)
	case schema["anyOf"] != nil:
		return s.fieldsIn(t, schema["anyOf"].([]any)[0].(schemaObject), at)
	case schema["$ref"] != nil:
		return s.fieldsIn(t, s.defs[path.Base(schema["$ref"].(string))], at)
	case element != nil:
		return s.fieldsIn(t.Elem(), element, at+"[]")
	case schema["properties"] == nil:
		return nil
	}

	required, _ := schema["required"].([]any)
	for _, declared := range reflect.VisibleFields(t) {
		name := jsonNameOf(declared)
		property, inSchema := propertiesOf(schema)[name].(schemaObject)
		if !inSchema {
			continue
		}

		field := itemField{
			StructField: declared,
			path:        strings.TrimPrefix(at+"."+name, "."),
			required:    slices.Contains(required, any(name)),
			parent:      t,
			siblings:    propertiesOf(schema),
		}
		fields = append(fields, field)
		fields = append(fields, s.fieldsIn(declared.Type, property, field.path)...)
	}
	return fields
}

func TestManifestSchema(t *testing.T) {
	const file = "../docs/manifest.schema.json"
	want := newManifestSchema(t).text(t)
	if *update {
		require.NoError(t, os.WriteFile(file, want, 0o644))
	}
	have, err := os.ReadFile(file)
	require.NoError(t, err)
	require.True(t, bytes.Equal(have, want), "%s is outdated; run make fix-golden", file)

	schema, err := jsonschema.NewCompiler().Compile(file)
	require.NoError(t, err)
	validate := func(text string) error {
		value, err := format.Parse("yaml", []byte(text))
		require.NoError(t, err)
		return schema.Validate(value)
	}

	demo, err := os.ReadFile("../cmd/nekoq/internal/demo/shop.yaml")
	require.NoError(t, err)
	m := newManifests(t)
	m.apply(everything(t), applyOptions{})
	for _, text := range []string{everything(t), string(demo), m.export(), everySecret(t), durationsManifest} {
		assert.NoError(t, validate(text))
	}
	for _, text := range []string{
		"queus: []", "queues: [{name: q, tll: 1s}]", "queues: [{name: q, when_full: never}]", "topics: [{}]",
		"users: [{name: u, password: {env: A, file: b}}]", "users: [{name: u, description: {env: A}}]",
	} {
		assert.Error(t, validate(text), text)
	}
}

// A new field of a request cannot be left out of manifests unnoticed.
func TestManifestItemsHaveTheFieldsOfTheirRequests(t *testing.T) {
	requests := map[string]string{ // the list, and the fields that its items lack
		"areas.create": "areas", "auth.role_set": "roles role if_rules", "auth.user_set": "users user if_roles",
		"auth.account_set": "service_accounts service if_roles", "numgen.create": "generators", "mq.vhost_set": "virtual_hosts vhost",
		"mq.topic_set": "topics topic", "mq.queue_set": "queues queue", "mq.bind": "bindings", "mq.webhook_set": "webhooks",
		"mq.policy_set": "policies", "config.group_put": "config_groups changed warnings", "config.publish": "config at force", "config.settings": "config",
		"naming.service_set": "services service", "scheduling.calendar_set": "calendars calendar revision updated actor",
		"scheduling.limit_set": "limits limit running revision updated actor", "scheduling.job_set": "jobs job",
		"pipelines.apply": "pipelines dry_run reset", "apps.apply": "apps if_changed", "alerts.rule_set": "alerts",
		"auth.group_set": "user_groups group add remove if_roles", "warehouse.quota_set": "quotas if_limits",
		"config.scope_put": "scopes changed", "traces.sampling_set": "sampling",
	}
	fieldsOf := func(t reflect.Type) (names []string) {
		for _, f := range reflect.VisibleFields(t) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); !slices.Contains([]string{"", "new", "if_revision"}, name) {
				names = append(names, name)
			}
		}
		return names
	}

	lists := maps.Collect(new(api.Manifest).Lists())
	for _, o := range inProcess(t, nil).Operations() {
		if words := strings.Fields(requests[o.Name]); len(words) > 0 {
			assert.Subset(t, append(fieldsOf(lists[words[0]].Type().Elem()), words[1:]...), fieldsOf(o.Request), o.Name)
			delete(requests, o.Name)
		}
	}
	assert.Empty(t, requests)
}
