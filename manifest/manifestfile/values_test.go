package manifestfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var variables = map[string]string{"PASSWORD": "correct horse", "LINE": "a\n", "LINES": "a\nb\n", "LATIN1": "caf\xe9", "BRACES": "a{{b"}

// readIn reads a manifest from a new directory that also has the given files.
func readIn(t *testing.T, name, text string, others map[string]string) (*Files, error) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	for name, content := range others {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return Read([]string{filepath.Join(dir, name)}, nil, func(name string) string { return variables[name] })
}

func TestReferencesInEveryFormat(t *testing.T) {
	for name, text := range map[string]string{
		"a.yaml": "users:\n- {name: a, password: {env: PASSWORD}}\n- name: b\n  password:\n    file: pw",
		"a.json": `{"users": [{"name": "a", "password": {"env": "PASSWORD"}}, {"name": "b", "password": {"file": "pw"}}]}`,
		"a.toml": "[[users]]\nname = 'a'\npassword = {env = 'PASSWORD'}\n[[users]]\nname = 'b'\npassword.file = 'pw'",
	} {
		f, err := readIn(t, name, text, map[string]string{"pw": "${battery}\n"})
		require.NoError(t, err, name)
		assert.Equal(t, "correct horse", *f.Users[0].Password)
		assert.Equal(t, "${battery}", *f.Users[1].Password)
		assert.Empty(t, f.Warnings())
	}
}

func TestAFileLosesOneLineEnd(t *testing.T) {
	for content, want := range map[string]string{"a": "a", "a\n": "a", "a\r\n": "a", " a \n\n": " a \n", "\ufeffa\r\n": "a", "a\r\nb\n": "a\r\nb"} {
		f, err := readIn(t, "a.yaml", "users: [{name: a, password: {file: pw}}]", map[string]string{"pw": content})
		require.NoError(t, err)
		assert.Equal(t, want, *f.Users[0].Password, "%q", content)
	}
}

func TestSpaceAroundASecretStaysWithAWarning(t *testing.T) {
	f, err := readIn(t, "a.yaml", "users:\n- {name: a, password: {env: LINE}}\n- {name: b, password: {env: LINES}}", nil)
	require.NoError(t, err)
	assert.Equal(t, "a\n", *f.Users[0].Password)
	require.Len(t, f.Warnings(), 1)
	assert.Contains(t, f.Warnings()[0], "line 2: password: the value begins or ends with a space or a line end")
}

func TestBadReferencesNameTheLine(t *testing.T) {
	files := map[string]string{"empty": "\n", "latin1": "caf\xe9", "utf16": "a\x00b\x00", "large": strings.Repeat("x", 10<<20+1)}
	for reference, problem := range map[string]string{
		"{env: UNSET}":              "the environment variable UNSET is unset or empty",
		"{env: LATIN1}":             "the environment variable LATIN1 is not UTF-8",
		"{env: $PASSWORD}":          "env: want only the name of a variable",
		"{env: }":                   "want either {env: NAME} or {file: PATH}",
		"{env: [PASSWORD]}":         "want either {env: NAME} or {file: PATH}",
		"{env: PASSWORD, file: pw}": "want either {env: NAME} or {file: PATH}",
		"{evn: PASSWORD}":           "want a single value, {env: NAME} or {file: PATH}",
		"{file: absent}":            "absent: no such file",
		"{file: .}":                 "is a directory",
		"{file: empty}":             "empty is empty",
		"{file: latin1}":            "latin1 is not UTF-8",
		"{file: utf16}":             "utf16 is not UTF-8",
		"{file: large}":             "larger than the limit of 10485760 bytes",
	} {
		needed := map[string]string{}
		for name, content := range files {
			if strings.Contains(reference, name) {
				needed[name] = content
			}
		}

		_, err := readIn(t, "a.yaml", "users:\n- name: a\n  password: "+reference, needed)
		assert.ErrorContains(t, err, "a.yaml: line 3: password: ", reference)
		assert.ErrorContains(t, err, problem, reference)
	}
}

func TestReferencesHaveATotalLimit(t *testing.T) {
	const text = "webhooks: [{name: q, url: &big {file: big}, secret: *big}]"
	_, err := readIn(t, "a.yaml", text, map[string]string{"big": strings.Repeat("x", 9<<20)})
	assert.ErrorContains(t, err, "secret: the secrets exceed the limit")
}

func TestReferencesAreRejectedWhereTheValueWouldBeExposed(t *testing.T) {
	for text, problem := range map[string]string{
		"config: [{name: default/g/k, content: {env: PASSWORD}}]":               "a reference needs secret: true",
		"apps: [{name: a, command: [/a], env: {DB_PASSWORD: {env: PASSWORD}}}]": "write ${GROUP/KEY}",
		"users: [{name: a, description: {env: PASSWORD}}]":                      "want a single value, not a map",
	} {
		_, err := readIn(t, "a.yaml", text, nil)
		assert.ErrorContains(t, err, problem, text)
	}
}

func TestParseResolvesNoReference(t *testing.T) {
	t.Setenv("PASSWORD", "correct horse")
	for _, text := range []string{
		"users: [{name: a, password: {env: PASSWORD}}]",
		"users: [{name: a, password: {file: values_test.go}}]",
		"pipelines: [{name: p, source: {queue: q}, sink: {http: {url: {env: PASSWORD}}}}]",
	} {
		assert.ErrorContains(t, new(Files).Parse("a.yaml", []byte(text)), "work only in a file that an apply command reads", text)
	}
}

func TestDataThatLooksLikeAReferenceStays(t *testing.T) {
	f, err := readIn(t, "a.yaml", `
pipelines: [{name: p, source: {queue: q}, steps: [{constant: {env: PASSWORD}}], sink: {topic: t}}]
jobs: [{name: j, labels: {env: PASSWORD}, target: {http: {url: "http://a/", headers: {env: PASSWORD, Token: {env: BRACES}}}}}]`, nil)
	require.NoError(t, err)
	assert.JSONEq(t, `{"env": "PASSWORD"}`, string(f.Pipelines[0].Steps[0].Constant))
	assert.Equal(t, map[string]string{"env": "PASSWORD"}, f.Jobs[0].Labels)
	assert.Equal(t, map[string]string{"env": "PASSWORD", "Token": `a{{raw "{{"}}b`}, f.Jobs[0].Target.HTTP.Headers)
}

func warningsOf(t *testing.T, item, literal string) []string {
	var f Files
	require.NoError(t, f.Parse("a.yaml", fmt.Appendf(nil, "\n"+item, literal)))
	return f.Warnings()
}

func TestLiteralsThatLookLikeVariables(t *testing.T) {
	const user = "users: [{name: a, password: %q}]"
	for _, literal := range []string{
		"${SESAME}", "$SESAME", "$sesame", "$(SESAME)", "$(cat sesame)", "${SESAME:-x}", "${{ secrets.SESAME }}", "{{ sesame }}", "{{.Values.sesame}}",
		"%SESAME%", "$env:SESAME", "{env: SESAME}", "Bearer {env: SESAME}", "Bearer $SESAME", "whsec_${SESAME}", "postgres://u:$SESAME@db/shop",
		"https://a/?token=$SESAME&b=1",
	} {
		warnings := warningsOf(t, user, literal)
		require.Len(t, warnings, 1, literal)
		assert.Equal(t, "a.yaml: line 2: password: looks like a variable, which NekoQ does not expand; "+
			"write {env: NAME} or {file: PATH} in place of the whole value", warnings[0])
	}

	for _, literal := range []string{"", "(hidden)", "pa$word", "x$Tq9!z", "5$", "$2a$10$abc", "$argon2id$v=19$m=1", "https://a/%C3%A9%20", `{"a":{"b":1}}`} {
		assert.Empty(t, warningsOf(t, user, literal), literal)
	}
}

func TestOwnSyntaxIsNoVariable(t *testing.T) {
	const (
		job          = "jobs: [{name: j, target: {http: {url: %q}}}]"
		app          = "apps: [{name: a, command: [/a], env: {DB_PASSWORD: %q}}]"
		secret       = "config: [{name: default/g/k, secret: true, content: %q}]"
		mayBeSecret  = "config: [{name: default/g/k, content: %q}]"
		plainContent = "config: [{name: default/g/k, secret: false, content: %q}]"
	)
	for _, c := range []struct {
		item, literal string
		warnings      int
	}{
		{job, "http://a/{{.Params.id}}", 0},
		{job, "http://a/{{.Params.id}}?key=${KEY}", 1},
		{app, "${shop/password}", 0},
		{app, "$$PASSWORD", 0},
		{app, "$PASSWORD", 1},
		{secret, "mysql://${mysql/user}:${mysql/password|json}@db", 0},
		{secret, "password: ${PASSWORD}\n", 1},
		{mayBeSecret, "${PASSWORD}", 1},
		{mayBeSecret, "$PASSWORD\n", 1},
		{mayBeSecret, "${shop/password}", 0},
		{mayBeSecret, "proxy_set_header Host $host;", 0},
		{plainContent, "${HOME}", 0},
		{"pipelines: [{name: p, source: {queue: q}, sink: {postgres: {url: %q}}}]", "postgres://u:${PASSWORD}@db/a", 1},
		{"services: [{name: s, check: {type: http, headers: {Authorization: [%q]}}}]", "Bearer ${TOKEN}", 1},
	} {
		assert.Len(t, warningsOf(t, c.item, c.literal), c.warnings, c.item, c.literal)
	}
}

func TestBareNumbersAreExplained(t *testing.T) {
	var f Files
	require.NoError(t, f.Parse("a.yaml", []byte(`
queues:
  - {name: q, ttl: 90, ack_wait: 5s, dead_retention: 0, back_off: [1s, 0.5], max_messages: 7}
  - {name: r, settings: {message-ttl: "1500", max-length: 7}}
policies: [{name: p, pattern: p, definition: {expires: 60000, message-ttl: 1h}}]
alerts: [{name: a, on: p99, above: 500}, {name: b, on: backlog, above: 500}]
jobs: [{name: j, timeout: 60, target: {worker: {queue: q}}}]
apps: [{name: a, command: [/a], stop: {grace: 30}}]
pipelines: [{name: p, source: {queue: q}, sink: {http: {url: "http://a/", timeout: 10}}}]`)))

	assert.Equal(t, []string{
		"a.yaml: line 3: ttl: 90 is read as seconds (1m30s)",
		"a.yaml: line 3: back_off[1]: 0.5 is read as seconds (500ms)",
		"a.yaml: line 4: settings.message-ttl: 1500 is read as milliseconds (1.5s)",
		"a.yaml: line 5: definition.expires: 60000 is read as milliseconds (1m0s)",
		"a.yaml: line 6: above: 500 is read as seconds (8m20s)",
		"a.yaml: line 7: timeout: 60 is read as seconds (1m0s)",
		"a.yaml: line 8: stop.grace: 30 is read as seconds (30s)",
		"a.yaml: line 9: sink.http.timeout: 10 is read as seconds (10s)",
	}, f.BareNumbers())
}
