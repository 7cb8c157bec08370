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

	"nekoq/manifest/api"
	"nekoq/warehouse/config/format"
)

// manifestSchema derives the JSON Schema of a manifest file from the OpenAPI document.
func manifestSchema(t *testing.T) []byte {
	type object = map[string]any
	var doc struct {
		Components struct{ Schemas map[string]object }
	}
	require.NoError(t, json.NewDecoder(serveRequest(t, inProcess(t, nil), "GET", "/openapi.json", "").Body).Decode(&doc))

	defs := map[string]object{}
	var collect func(any)
	collect = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, item := range v {
				collect(item)
			}
		case object:
			if ref, ok := v["$ref"].(string); ok {
				name := path.Base(ref)
				v["$ref"] = "#/$defs/" + name
				if defs[name] == nil {
					defs[name] = doc.Components.Schemas[name]
					collect(defs[name])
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
				collect(field)
			}
		}
	}
	root := doc.Components.Schemas["ManifestManifest"]
	collect(root)

	// at returns the name of the schema that a path of fields leads to, through lists.
	fields := func(schema object) object { return schema["properties"].(object) }
	at := func(steps ...string) (name string) {
		schema := root
		for _, step := range steps {
			if schema = fields(schema)[step].(object); schema["items"] != nil {
				schema = schema["items"].(object)
			}
			name = path.Base(schema["$ref"].(string))
			schema = defs[name]
		}
		return name
	}
	for list, items := range new(api.Manifest).Lists() {
		for name := range api.StatusFields(list, reflect.New(items.Type().Elem()).Interface()) {
			delete(fields(defs[at(list)]), name)
		}
	}

	// These are the short forms of job, pipeline and app files.
	or := func(schema any, short object) object { return object{"anyOf": []any{schema, short}} }
	job, app := fields(defs[at("jobs")]), fields(defs[at("apps")])
	step, credential := at("pipelines", "steps"), at("pipelines", "sink", "http", "url")
	job["timeout"], app["package"] = or(job["timeout"], object{"const": "none"}), or(app["package"], object{"type": "string"})
	defs[step], defs[credential] = or(defs[step], object{"const": "original"}), or(defs[credential], object{"type": "string"})
	webhook := defs[at("webhooks")]
	webhook["required"] = slices.DeleteFunc(webhook["required"].([]any), func(name any) bool { return name == "queue" })

	root["$schema"], root["title"], root["$defs"] = "https://json-schema.org/draft/2020-12/schema", "NekoQ manifest", defs
	root["patternProperties"] = object{`^(x-|\$schema$)`: true}
	text, err := json.MarshalIndent(root, "", "  ")
	require.NoError(t, err)
	return append(text, '\n')
}

func TestManifestSchema(t *testing.T) {
	const file = "../docs/manifest.schema.json"
	want := manifestSchema(t)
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
	for _, text := range []string{everything(t), string(demo), m.export()} {
		assert.NoError(t, validate(text))
	}
	for _, text := range []string{"queus: []", "queues: [{name: q, tll: 1s}]", "queues: [{name: q, when_full: never}]", "topics: [{}]"} {
		assert.Error(t, validate(text), text)
	}
}

// A new field of a request cannot be left out of manifests unnoticed.
func TestManifestItemsHaveTheFieldsOfTheirRequests(t *testing.T) {
	requests := map[string]string{ // the list, and the fields that its items lack
		"areas.create": "areas", "auth.role_set": "roles role if_rules", "auth.user_set": "users user if_roles",
		"auth.account_set": "service_accounts service if_roles", "numgen.create": "generators", "mq.vhost_set": "virtual_hosts vhost",
		"mq.topic_set": "topics topic", "mq.queue_set": "queues queue", "mq.bind": "bindings", "mq.webhook_set": "webhooks",
		"mq.policy_set": "policies", "config.group_put": "config_groups changed", "config.publish": "config at force", "config.settings": "config",
		"naming.service_set": "services service", "scheduling.calendar_set": "calendars calendar revision updated actor",
		"scheduling.limit_set": "limits limit running revision updated actor", "scheduling.job_set": "jobs job",
		"pipelines.apply": "pipelines dry_run reset", "apps.apply": "apps", "alerts.rule_set": "alerts",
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
