package server_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	mqapi "nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func everySecret(t *testing.T) string {
	text, err := os.ReadFile("testdata/secrets.yaml")
	require.NoError(t, err)
	return string(text)
}

// secretMark is a part of each value of secretVariable.
const secretMark = "k3ptOutOfTheFile"

func secretVariable(name string) string {
	switch name {
	case "HTTP_URL":
		return "http://127.0.0.1:1/hook?token=" + secretMark
	case "DATABASE_URL":
		return "postgres://ann:" + secretMark + "@127.0.0.1:1/shop"
	}
	return name + "-{{" + secretMark // a job must not take it for a template
}

func readWithSecrets(t *testing.T, text string) *manifestfile.Files {
	files, err := manifestfile.Read([]string{"-"}, strings.NewReader(text), secretVariable)
	require.NoError(t, err)
	return files
}

func TestManifestTakesAReferenceForEverythingThatItHides(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		node := startInProcess(t, server.Deps{Log: testLog{t}}, func(c *configs.Config) { c.Scheduling.Commands = []string{"/bin/true"} })
		m := manifests{t, connectInProcess(t, node, client.Config{Timeout: wait.Timeout})}

		files := readWithSecrets(t, everySecret(t))
		assert.Empty(t, files.Warnings())
		assert.Equal(t, strings.Count(everySecret(t), "{env:"), strings.Count(fielddiff.Text(files.Manifest), secretMark))
		_, err := files.Apply(t.Context(), m.Client, applyOptions{})
		require.NoError(t, err)

		again, err := readWithSecrets(t, everySecret(t)).Apply(t.Context(), m.Client, applyOptions{})
		require.NoError(t, err)
		assert.Empty(t, again.Changes)

		exported := fielddiff.Text(call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Manifest)
		assert.NotContains(t, exported, secretMark, "a field that takes a reference without a warning is hidden")

		hidden := regexp.MustCompile(`"[^"]*\(hidden\)[^"]*"`)
		count := len(hidden.FindAllString(exported, -1))
		require.Greater(t, count, 15)
		referring := readWithSecrets(t, hidden.ReplaceAllString(exported, `{"env": "HTTP_URL"}`))
		assert.Equal(t, count, strings.Count(fielddiff.Text(referring.Manifest), secretMark))
	})
}

// The test above knows only the fields of its file. This one finds a new secret by its name or its description.
func TestManifestFieldsThatLookSecretHaveTheTag(t *testing.T) {
	notSecret := []string{
		"bindings headers", "config secret", "services check.secret_headers", "instances checks[].secret_headers",
		"jobs target.http.secret_headers", "jobs target.message.secret_headers", "jobs target.command.secret_env",
	}
	looksSecret := regexp.MustCompile(`\(hidden\)|never returned|stored encrypted`)

	schema := newManifestSchema(t)
	for list := range new(api.Manifest).Lists() {
		for _, field := range schema.fieldsOf(list) {
			name := jsonNameOf(field.StructField)
			hasSecretName := outgoing.IsSecretName(name) || slices.Contains([]string{"url", "headers", "env"}, name)
			isCredential := strings.Contains(field.Type.String()+field.parent.String(), "Credential") && name != "value"
			if isCredential || slices.Contains(notSecret, list+" "+field.path) {
				continue
			}

			if hasSecretName || looksSecret.MatchString(field.Tag.Get("doc")) {
				assert.NotEmpty(t, field.Tag.Get("secret"), "%s %s: add the tag secret; see package filevalue", list, field.path)
			}
		}
	}
}

func TestManifestShowsNoValueOfAReference(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const job = "jobs: [{name: j, target: {http: {url: 'http://127.0.0.1:1/', headers: {X-Shop: %s}}}}]"
		m := newManifests(t)
		m.apply(fmt.Sprintf(job, "earlier"), applyOptions{})

		files := readWithSecrets(t, fmt.Sprintf(job, "{env: HEADER}"))
		assert.Empty(t, files.Warnings())
		planned, err := files.Apply(t.Context(), m.Client, applyOptions{DryRun: true})
		require.NoError(t, err)
		assert.Contains(t, planned.Changes[0].Fields, fielddiff.FieldChange{Path: "target.http.headers.X-Shop", Before: `"(hidden)"`, After: `"(hidden)"`})

		_, err = readWithSecrets(t, "queues: [{name: q}]\nwebhooks: [{queue: q, url: {env: NO_URL}}]").Apply(t.Context(), m.Client, applyOptions{})
		require.ErrorContains(t, err, `line 2: webhooks "q": url:`)
		assert.NotContains(t, fmt.Sprint(err, errs.From(err).Details), "NO_URL")
	})
}

const durationsManifest = `
queues:
  - {name: q, ttl: 90, settings: {message-ttl: 1500ms, consumer-timeout: 60000}}
policies:
  - {name: p, pattern: ^p, definition: {message-ttl: 1h, expires: 7d, max-length: 5}}
alerts:
  - {name: slow, on: p99, above: 250ms, topic: alerts}
topics: [{name: alerts}]
jobs:
  - {name: weekly, schedule: {cron: "@every 7d"}, target: {worker: {queue: q}}}
`

func TestManifestWritesEveryDurationAlike(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply(durationsManifest, applyOptions{})
		assert.Empty(t, m.apply(durationsManifest, applyOptions{}))

		stored := call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Manifest
		assert.JSONEq(t, `{"message-ttl": 3600000, "expires": 604800000, "max-length": 5}`, string(stored.Policies[0].Definition))
		assert.JSONEq(t, `{"message-ttl": 1500, "consumer-timeout": 60000}`, string(stored.Queues[0].Settings))
		assert.Equal(t, "@every 168h0m0s", stored.Jobs[0].Schedule.Cron)
		assert.Contains(t, fielddiff.Text(stored.Alerts[0]), `"above":0.25`)

		exported := m.export()
		for _, line := range []string{"message-ttl: 1h0m0s", "message-ttl: 1.5s", "consumer-timeout: 1m0s", "max-length: 5", "above: 250ms"} {
			assert.Contains(t, exported, line+"\n")
		}
		assert.Empty(t, m.apply(exported, applyOptions{}))

		planned, err := m.try(strings.Replace(durationsManifest, "1h,", "2h,", 1), applyOptions{DryRun: true})
		require.NoError(t, err)
		assert.Equal(t, []fielddiff.FieldChange{{Path: "definition.message-ttl", Before: `"1h0m0s"`, After: `"2h0m0s"`}},
			manifestfile.FieldsWithUnits(planned.Changes[0]))

		m.rejects("policies:\n- name: p\n  pattern: p\n  definition:\n    expires: 1.5", applyOptions{},
			`line 5: definition.expires: "1.5" is not valid: want whole milliseconds`)
	})
}

func TestPolicyRequestsTakeDurations(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply("queues: [{name: q}]", applyOptions{})
		setPolicy := func(definition string) (*mqapi.Policy, error) {
			return client.Call(t.Context(), m.Client, &mqapi.SetPolicy, &mqapi.SetPolicyRequest{
				PolicyID:   mqapi.PolicyID{Name: "p"},
				PolicySpec: mqapi.PolicySpec{Pattern: "^p", Definition: json.RawMessage(definition)},
			})
		}

		policy, err := setPolicy(`{"message-ttl": "1h", "expires": "7d", "max-length": 9007199254740993}`)
		require.NoError(t, err)
		assert.Equal(t, `{"expires":604800000,"max-length":9007199254740993,"message-ttl":3600000}`, string(policy.Definition))

		queue := call(t, m.Client, &mqapi.ConfigureQueue, &mqapi.ConfigureQueueRequest{Queue: "q", Settings: []byte(`{"consumer-timeout": "30m"}`)})
		assert.JSONEq(t, `{"consumer-timeout": 1800000}`, string(queue.AMQP.Settings))

		for _, definition := range []string{`{"expires": "soon"}`, `{"expires": 1.5}`, `{"expires": true}`} {
			_, err := setPolicy(definition)
			assert.ErrorContains(t, err, "milliseconds", definition)
		}
	})
}

func TestManifestWarnsOnlyOfAreasThatItLacks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = `{areas: [{name: prod}], roles: [{name: shop, rules: ["allow read config/%s/shop/*"]}]}`
		m := newManifests(t)

		mistyped, err := m.try(fmt.Sprintf(text, "prd"), applyOptions{DryRun: true})
		require.NoError(t, err)
		assert.Contains(t, strings.Join(mistyped.Notes, "\n"), "matches nothing")

		correct, err := m.try(fmt.Sprintf(text, "prod"), applyOptions{})
		require.NoError(t, err)
		assert.Empty(t, correct.Notes)
	})
}
