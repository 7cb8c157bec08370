package server_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/unexpanded"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestNoFieldTakesAVariableAsItsSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		node := startInProcess(t, server.Deps{Log: testLog{t}}, func(c *configs.Config) { c.Scheduling.Commands = []string{"/bin/true"} })
		c := connectInProcess(t, node, client.Config{Timeout: wait.Timeout})

		text := everySecret(t)
		for _, at := range regexp.MustCompile(`\{env: (\w+)\}`).FindAllStringSubmatchIndex(text, -1) {
			variable := "${SECRET}"
			if name := text[at[2]:at[3]]; strings.HasSuffix(name, "_URL") {
				variable = strings.Replace(secretVariable(name), secretMark, variable, 1)
			}

			// Unlike a literal, a reference declares any header secret. A CI system that lacks a variable passes such a text.
			files, err := manifestfile.Read([]string{"-"}, strings.NewReader(text[:at[2]]+"UNSET"+text[at[3]:]), func(name string) string {
				if name == "UNSET" {
					return variable
				}
				return secretVariable(name)
			})
			require.NoError(t, err)

			_, err = files.Apply(t.Context(), c, applyOptions{DryRun: true})
			assert.ErrorContains(t, err, unexpanded.Problem, "the field after %q", text[at[0]-30:at[0]])
		}
	})
}

func TestWhatNekoQExpandsIsNoVariable(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		applied := newManifests(t).apply(`
config:
  - {name: default/shop/password, secret: true, content: "pa${ss}word"}
  - {name: default/shop/alias, secret: true, content: "${shop/password}"}
  - {name: default/shop/home, secret: false, content: "${HOME}"}
jobs:
  - {name: j, params: {t: x}, target: {http: {url: "http://127.0.0.1:1/", headers: {Token: "{{.Params.t}}", X-Shop: "${SHOP}"}}}}`, applyOptions{})
		assert.Len(t, applied, 4)
	})
}

func TestHeaderOfAJobStaysSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = "jobs: [{name: j, target: {http: {url: 'http://127.0.0.1:1/', headers: {X-Shop: %s, Accept: text/plain}}}}]"
		m := newManifests(t)
		target := func() *jobs.HTTPTarget {
			return call(t, m.Client, &jobs.GetJob, &jobs.JobRequest{Job: "j"}).Target.HTTP
		}
		put := func(target *jobs.HTTPTarget) error {
			spec := jobs.JobSpec{Description: "edited", Target: jobs.Target{HTTP: target}}
			_, err := client.Call(t.Context(), m.Client, &jobs.SetJob, &jobs.SetJobRequest{Job: "j", JobSpec: spec})
			return err
		}

		// An earlier release has stored the value in plain text.
		m.apply(fmt.Sprintf(text, secretMark), applyOptions{})
		_, err := readWithSecrets(t, fmt.Sprintf(text, "{env: HEADER}")).Apply(t.Context(), m.Client, applyOptions{})
		require.NoError(t, err)
		assert.Equal(t, map[string]string{"X-Shop": outgoing.Hidden, "Accept": "text/plain"}, target().Headers)

		// Neither a client that lacks the list, nor one that empties it, nor a rollback reveals the value.
		for _, list := range []*[]string{nil, {}} {
			edited := target()
			edited.SecretHeaders = list
			require.NoError(t, put(edited))
		}
		call(t, m.Client, &jobs.Rollback, &jobs.RollbackRequest{Job: "j", Version: 1})
		assert.NotContains(t, fielddiff.Text(call(t, m.Client, &jobs.ListVersions, &jobs.VersionsRequest{Job: "j"})), secretMark)

		moved := target()
		moved.URL = "http://127.0.0.1:2/"
		assert.ErrorContains(t, put(moved), "send the secret again")

		misspelt := target()
		misspelt.SecretHeaders = &[]string{"X-Shpo"}
		assert.ErrorContains(t, put(misspelt), "target.http.secret_headers")

		public := target()
		public.Headers["X-Shop"] = "berlin"
		public.SecretHeaders = &[]string{}
		require.NoError(t, put(public))
		assert.Equal(t, "berlin", target().Headers["X-Shop"])
	})
}

func TestHeaderOfACheckStaysSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = "services: [{name: s, check: {type: http, target: /health, headers: {X-Shop: [%s], Host: [%s]}}}]"
		m := newManifests(t)
		_, err := readWithSecrets(t, fmt.Sprintf(text, "{env: HEADER}", "{env: HOST}")).Apply(t.Context(), m.Client, applyOptions{})
		require.NoError(t, err)

		assert.Empty(t, m.apply(fmt.Sprintf(text, outgoing.Hidden, outgoing.Hidden), applyOptions{}))
		_, err = m.try(fmt.Sprintf(text, outgoing.Hidden, "other.example"), applyOptions{})
		assert.ErrorContains(t, err, "send the secret again")

		m.apply(fmt.Sprintf(text, secretMark, "other.example"), applyOptions{})
		assert.NotContains(t, fielddiff.Text(call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Manifest), secretMark)
	})
}

func TestHiddenUnderANewNameIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		node := startInProcess(t, server.Deps{Log: testLog{t}}, func(c *configs.Config) { c.Scheduling.Commands = []string{"/bin/true"} })
		c := connectInProcess(t, node, client.Config{Timeout: wait.Timeout})

		for _, text := range []string{
			"jobs: [{name: http, target: {http: {url: 'http://127.0.0.1:1/', headers: {%s: %s}}}}]",
			"{topics: [{name: t}], jobs: [{name: message, target: {message: {topic: t, headers: {%s: %s}}}}]}",
			"jobs: [{name: command, target: {command: {program: /bin/true, env: {%s: %s}}}}]",
			"services: [{name: s, check: {type: http, target: /health, headers: {%s: [%s]}}}]",
			"instances: [{service: i, id: i, addresses: [127.0.0.1], port: 1, checks: [{type: http, target: /health, headers: {%s: [%s]}}]}]",
		} {
			apply := func(name, value string) error {
				_, err := readWithSecrets(t, fmt.Sprintf(text, name, value)).Apply(t.Context(), c, applyOptions{})
				return err
			}
			const problem = "Other: (hidden) keeps a stored secret, and there is none under this name"

			assert.ErrorContains(t, apply("Other", outgoing.Hidden), problem, "new: %s", text)
			require.NoError(t, apply("Shop", "{env: HEADER}"))
			assert.ErrorContains(t, apply("Other", outgoing.Hidden), problem, "renamed: %s", text)
			assert.NoError(t, apply("Shop", outgoing.Hidden))
		}
	})
}

func TestURLFromAReferenceShowsOnlyItsHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = `
queues: [{name: work}]
webhooks: [{queue: work, url: URL, disabled: true}]
alerts: [{name: backlog, on: backlog, target: work, url: URL}]
services: [{name: shop, check: {type: http, target: URL}}]
instances: [{service: shop, addresses: [127.0.0.1], port: 1, checks: [{type: http, target: URL}]}]
jobs: [{name: j, target: {http: {url: URL}}}]
pipelines: [{name: p, labels: {runtime: none}, source: {queue: work}, sink: {http: {url: URL}}}]`

		// The word does not look secret. The second URL was encrypted before, but only its token was hidden.
		const word, shown = "xyzzy", "http://127.0.0.1:1/(hidden)#secret"
		for _, url := range []string{"http://127.0.0.1:1/ping/xyzzy", "http://127.0.0.1:1/ping?k=xyzzy&token=1"} {
			m := newManifests(t)
			applyReferences := func() *api.AppliedManifest {
				referring := strings.NewReader(strings.ReplaceAll(text, "URL", "{env: HOOK}"))
				files, err := manifestfile.Read([]string{"-"}, referring, func(string) string { return url })
				require.NoError(t, err)
				applied, err := files.Apply(t.Context(), m.Client, applyOptions{})
				require.NoError(t, err)
				return applied
			}

			m.apply(strings.ReplaceAll(text, "URL", strconv.Quote(url)), applyOptions{})
			require.Contains(t, m.export(), word)

			assert.NotContains(t, fielddiff.Text(applyReferences()), word)
			assert.Equal(t, strings.Count(text, "URL"), strings.Count(m.export(), shown))
			assert.Empty(t, m.apply(m.export(), applyOptions{}))
			assert.Empty(t, applyReferences().Changes)

			call(t, m.Client, &jobs.Rollback, &jobs.RollbackRequest{Job: "j", Version: 1})
			assert.NotContains(t, fielddiff.Text(call(t, m.Client, &jobs.ListVersions, &jobs.VersionsRequest{Job: "j"})), word)
		}
	})
}
