package server_test

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/filevalue"
	"nekoq/internal/rabbitpolicy"
	"nekoq/manifest/api"
	pipelinesapi "nekoq/pipelines/api"
	"nekoq/services/operation"
)

const referenceIntroduction = `# Manifest reference

<!-- Generated from manifest/api by "make fix-golden". Do not edit. -->

This page lists the fields of each list of a [manifest](../build/manifests.md). The [JSON Schema](../manifest.schema.json) has the same fields, with their limits.
A dot leads into a nested block, and ~[]~ into each entry of a list. A nested field is required only if its block is there.
Unless its description gives another default, a field that you leave out is empty or false.

| Type | Written as |
|---|---|
| duration | ~500ms~, ~30s~, ~1h30m~ or ~7d~. A [bare number](../build/manifest-files.md#durations) counts seconds. |
| time | RFC 3339, such as ~2027-12-01T18:00:00+01:00~. Without an offset, it is in the job's time zone. |
| secret | Text, ~{env: NAME}~ or ~{file: PATH}~; see [secrets](../build/manifest-files.md#secrets). |
| credential | A secret, or ~{secret: AREA/GROUP/KEY}~ for the content of a configuration item. |
| JSON | Any value. It is data, so nothing in it is replaced. |
| policy keys | A map with the [keys below](#policy-keys). |
`

// policyKeys describes the keys of a policy, which no struct declares.
var policyKeys = map[string]struct{ typ, doc string }{
	"message-ttl":             {"duration", "Time after which a message expires. By default messages do not expire."},
	"expires":                 {"duration", "Time without use after which the queue is deleted. By default it stays."},
	"consumer-timeout":        {"duration", "Time within which a consumer must acknowledge a message. By default there is no timeout."},
	"max-length":              {"integer", "Maximum number of ready messages. By default the policy sets no limit."},
	"max-length-bytes":        {"integer", "Maximum size of the ready messages, in bytes. By default the policy sets no limit."},
	"delivery-limit":          {"integer", "Number of redeliveries after which a message is dead-lettered, or -1 for no limit. Default: 20 on a quorum queue, and otherwise no limit."},
	"overflow":                {"`drop-head`, `reject-publish` or `reject-publish-dlx`", "What happens at a limit of the length. Default: drop-head."},
	"dead-letter-exchange":    {"text", "Exchange that receives the messages that are rejected, expire or overflow."},
	"dead-letter-routing-key": {"text", "Routing key of these messages. Defaults to their own."},
	"dead-letter-strategy":    {"`at-most-once` or `at-least-once`", "Delivery guarantee of dead-lettering on a quorum queue. Default: at-most-once."},
	"alternate-exchange":      {"text", "Exchange that receives the messages that match no binding. Only a policy for exchanges takes it."},
}

// manifestReference returns the text of docs/reference/manifest-reference.md.
func manifestReference(t *testing.T) string {
	schema := newManifestSchema(t)
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(referenceIntroduction, "~", "`"))

	const tableHead = "| Field | Type | Description |\n|---|---|---|\n"
	writeRow := func(name, typ, doc string) {
		fmt.Fprintf(&page, "| `%s` | %s | %s |\n", name, typ, doc)
	}

	for list := range reflect.TypeFor[api.Manifest]().Fields() {
		if list.Type.Kind() != reflect.Slice {
			continue
		}
		fmt.Fprintf(&page, "\n## %s\n\n%s\n\n%s", jsonNameOf(list), list.Tag.Get("doc"), tableHead)

		for _, field := range schema.fieldsOf(jsonNameOf(list)) {
			if field.parent == reflect.TypeFor[pipelinesapi.Credential]() {
				continue
			}
			typ := typeInReference(field, field.Type)
			if field.required {
				typ += ", required"
			}
			writeRow(field.path, typ, markdownEscaper.Replace(field.Tag.Get("doc")))
		}
	}

	page.WriteString("\n## Policy keys\n\nThese are the keys of a [policy](../migrate/policies.md) and of a queue's `settings`. " +
		"As in RabbitMQ, a duration that is a bare number counts **milliseconds** here.\n\n" + tableHead)
	for _, key := range append(slices.Clone(rabbitpolicy.QueueKeys), rabbitpolicy.AlternateKey) {
		described, ok := policyKeys[key]
		require.True(t, ok, "describe %s in policyKeys", key)
		require.Equal(t, slices.Contains(rabbitpolicy.DurationKeys, key), described.typ == "duration", key)
		writeRow(key, described.typ, described.doc)
	}
	return page.String()
}

var markdownEscaper = strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`, "$", `\$`, "~", `\~`)

// typeInReference describes t, which is the type of a field or of its elements.
func typeInReference(field itemField, t reflect.Type) string {
	switch t {
	case reflect.TypeFor[operation.Duration]():
		return "duration"
	case reflect.TypeFor[time.Time]():
		return "time"
	case reflect.TypeFor[pipelinesapi.Credential]():
		return "credential"
	case reflect.TypeFor[json.RawMessage]():
		if field.path == "definition" || field.path == "settings" {
			return "policy keys"
		}
		return "JSON"
	}

	switch t.Kind() {
	case reflect.Pointer:
		return typeInReference(field, t.Elem())
	case reflect.Slice:
		return "list of " + typeInReference(field, t.Elem())
	case reflect.Map:
		return "map of " + typeInReference(field, t.Elem())
	case reflect.Struct:
		return "block"
	case reflect.Bool:
		return "boolean"
	case reflect.Float64:
		return "number"
	case reflect.String:
		return textTypeInReference(field)
	default:
		return "integer"
	}
}

func textTypeInReference(field itemField) string {
	values := strings.Split(field.Tag.Get("enum"), ",")
	last := len(values) - 1
	switch {
	case last > 0:
		return "`" + strings.Join(values[:last], "`, `") + "` or `" + values[last] + "`"
	case field.Tag.Get("secret") == filevalue.ByFlag:
		return "text or secret"
	case field.takesReference():
		return "secret"
	default:
		return "text"
	}
}

func TestManifestReference(t *testing.T) {
	const file = "../docs/reference/manifest-reference.md"
	want := manifestReference(t)
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(want), 0o644))
	}
	have, err := os.ReadFile(file)
	require.NoError(t, err)
	require.True(t, string(have) == want, "%s is outdated; run make fix-golden", file)
}

// An absent text is empty, but nobody can guess what an absent number or choice means.
func TestManifestFieldsStateTheirDefaultsAndUnits(t *testing.T) {
	// A schedule has exactly one of its ways to say when.
	alternatives := []string{"jobs schedule.every", "jobs schedule.after_end"}
	needsDefault := regexp.MustCompile("^(duration|integer|number|`)")

	schema := newManifestSchema(t)
	for list := range new(api.Manifest).Lists() {
		for _, field := range schema.fieldsOf(list) {
			name := list + " " + field.path
			doc := strings.ToLower(field.Tag.Get("doc"))
			assert.NotEmpty(t, doc, name)

			isOptional := !field.required && !slices.Contains(alternatives, name)
			if isOptional && needsDefault.MatchString(typeInReference(field, field.Type)) {
				assert.Contains(t, doc, "default", "%s: state the default in its doc tag", name)
			}
			if strings.HasSuffix(field.path, "bytes") {
				assert.Contains(t, doc, "bytes", "%s: state the unit in its doc tag", name)
			}
		}
	}
}
