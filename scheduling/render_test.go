package scheduling

import (
	"context"
	"encoding/json"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/memory"
	"nekoq/services/notify"
)

// renderHTTP renders a target for a run whose parameter v has a value.
func renderHTTP(target api.HTTPTarget, value string) (*rendered, error) {
	spec := &api.JobSpec{Target: api.Target{HTTP: &target}}
	texts, err := compileTexts(memory.NewScratch(context.Background()), spec)
	if err != nil {
		return nil, err
	}
	due := time.Date(2027, 11, 22, 7, 0, 0, 0, time.FixedZone("CST", 8*3600))
	run := assignment{definition: &definition{spec: spec, texts: texts}, vars: templateVars{Job: "j", Due: due, Params: map[string]string{"v": value}}}
	return run.renderAll(runBudget())
}

func TestValuesInURLs(t *testing.T) {
	for _, c := range []struct{ template, value, want string }{
		{`h/c/{{.Params.v}}/x`, "a/b?c#d e%", `h/c/a%2Fb%3Fc%23d%20e%25/x`},
		{`h/?a={{.Params.v}}&{{.Params.v}}=1#{{.Params.v}}`, "R&D=+", `h/?a=R%26D%3D%2B&R%26D%3D%2B=1#R%26D%3D%2B`},
		{`h?a={{.Params.v}}`, "a/b", `h?a=a%2Fb`},
		{`{{.Params.v}}/x`, "[::1]:80", `[::1]:80/x`},
		{`me:{{.Params.v}}@h/`, "p@/w", `me:p%40%2Fw@h/`},
		{`h/{{.Params.v}}.txt`, "..", `h/...txt`},
		{`h/{{.Due.Format "2006/01/02"}}?at={{.Due.Format "15Z07:00"}}`, "", `h/2027/11/22?at=07%2B08%3A00`},
		{`h/{{if .Params.v}}x?a={{end}}{{.Params.v}}`, "a&b", `h/x?a=a%26b`},
		{`h/{{"a/b"}}/{{raw .Params.v}}&b={{.Params.v}}`, "c?a=1", `h/a/b/c?a=1&b=c%3Fa%3D1`},
		{`h/?f={{json .Params}}`, "&", `h/?f=%7B%22v%22%3A%22%5Cu0026%22%7D`},
		{`h/{{urlquery .Params.v}}?a={{.Params.v | urlquery}}`, "a b+", `h/a%20b%2B?a=a+b%2B`},
		{`h/?{{$e := urlquery .Params.v}}a={{$e}}{{with $e}}&b={{.}}{{end}}&c={{or $e "x"}}`, "&", `h/?a=%26&b=%26&c=%26`},
		{`h/?{{range $k, $v := .Params}}{{$k}}={{urlquery $v}}&raw={{$v}}{{end}}`, "&", `h/?v=%26&raw=%26`},
		{`h/?{{printf "a=%s&b=1" (urlquery .Params.v)}}{{print "&c=" (urlquery .Params.v)}}`, "&", `h/?a=%26&b=1&c=%26`},
		{`h/?a={{printf "%s!" .Params.v}}`, "&", `h/?a=%26%21`},
	} {
		texts, err := renderHTTP(api.HTTPTarget{URL: "http://" + c.template}, c.value)
		require.NoError(t, err, c.template)
		assert.Equal(t, "http://"+c.want, texts.url, c.template)
	}

	for template, values := range map[string][]string{
		"http://{{.Params.v}}.shop.test/": {"other.test/", "other.test#", "other.test?", "a@b", "a b"},
		"http://h/c/{{.Params.v}}":        {".", ".."},
		"http://h/c/.{{.Params.v}}/x?y":   {"", "."},
	} {
		for _, value := range values {
			_, err := renderHTTP(api.HTTPTarget{URL: template}, value)
			assert.ErrorContains(t, err, "with raw", "%s with %q", template, value)
		}
	}
}

func TestValuesInBodies(t *testing.T) {
	const form = "application/x-www-form-urlencoded; charset=utf-8"
	for _, c := range []struct{ contentType, template, value, want string }{
		{"", `{"a\"": "<{{.Params.v}}>"}`, "\"\\\n&", `{"a\"": "<\"\\\n&>"}`},
		{"", `[{{.Params.v}}]`, `{"n": [1]}`, `[{"n": [1]}]`},
		{"", `{"a": {{.Params.v}}}`, `1, "admin": true`, `{"a": "1, \"admin\": true"}`},
		{"", `{"a": {{json .Params.v}}, "b": {{printf "%q" .Params.v}}, "c": "{{js .Params.v}}"}`, `"`, `{"a": "\"", "b": "\"", "c": "\""}`},
		{"", `{"a": {{json .Params.v}}, "b": {{.Params.v}}}`, `7`, `{"a": "7", "b": 7}`},
		{"", `{"inner": "{{json .Params}}"}`, `x`, `{"inner": "{\"v\":\"x\"}"}`},
		{"", `{ {{range $k, $v := .Params}}{{json $k}}: {{$j := json $v}}{{$j}}, "b": "{{$v}}"{{end}} }`, `"`, `{ "v": "\"", "b": "\"" }`},
		{"", `{"a": [{{raw .Params.v}}]}`, `1,2`, `{"a": [1,2]}`},
		{"", "{\"a\": \"{{.Params.v}}\"}\n{}\n", `"`, "{\"a\": \"\\\"\"}\n{}\n"},
		{"", `{{.Params.v}}`, `say "hi"`, `say "hi"`},
		{"", `[{{.Job}}] says "{{.Params.v}}"`, `"`, `[j] says """`},
		{"application/vnd.api+json", `{{.Params.v}}`, `hi`, `"hi"`},
		{"text/plain", `{"a": "{{.Params.v}}"}`, `"`, `{"a": """}`},
		{form, `a={{.Params.v}}&b={{urlquery .Params.v}}`, "R&D +", `a=R%26D%20%2B&b=R%26D+%2B`},
	} {
		target := api.HTTPTarget{URL: "http://h/", Body: c.template}
		if c.contentType != "" {
			target.Headers = map[string]string{"content-type": c.contentType}
		}
		texts, err := renderHTTP(target, c.value)
		require.NoError(t, err, c.template)
		assert.Equal(t, c.want, texts.body, c.template)
	}
}

func TestEveryValueArrivesUnchanged(t *testing.T) {
	target := api.HTTPTarget{URL: "http://h/café/x{{.Params.v}}?a={{.Params.v}}&b=1 2", Body: `{"a": "{{.Params.v}}", "b": {{json .Params.v}}}`}
	for c := range rune(0x100) {
		value := string(c) + "%41中" + string(c)
		texts, err := renderHTTP(target, value)
		require.NoError(t, err)
		r, err := notify.NewRequest(t.Context(), "POST", texts.url, texts.body)
		require.NoError(t, err)

		require.Equal(t, "/caf%C3%A9/x"+url.PathEscape(value), r.URL.EscapedPath())
		require.NotContains(t, r.URL.RawQuery, " ")
		require.Equal(t, url.Values{"a": {value}, "b": {"1 2"}}, r.URL.Query())
		var body map[string]string
		require.NoError(t, json.Unmarshal([]byte(texts.body), &body))
		require.Equal(t, map[string]string{"a": value, "b": value}, body)
	}
}

func TestMissingParameters(t *testing.T) {
	for _, template := range []string{
		`{{.Params.typo}}`, `{{$.Params.typo}}`, `{{index .Params "typo"}}`, `{{"typo" | index .Params}}`, `{{urlquery .Params.typo}}`, `{{or "" .Params.typo}}`,
		`{{with .Params}}{{.typo}}{{end}}`, `{{$p := .Params}}{{$p.typo}}`, `{{$x := .Params.typo}}{{$x}}`, `{{if .Params.v}}{{.Params.typo}}{{end}}`, `{{.Labels.typo}}`,
	} {
		_, err := renderHTTP(api.HTTPTarget{URL: "http://h/", Body: template}, "1")
		assert.Regexp(t, `(parameter|label) "typo" is not defined`, err, template)
	}

	for _, template := range []string{
		`{{or .Params.x "none"}}`, `{{or (index .Params "x") .Labels.x "none"}}`, `{{if .Params.x}}{{.Params.x}}{{else}}none{{end}}`, `{{with $.Params.x}}{{.}}{{else}}none{{end}}`,
		`{{if eq .Params.x ""}}none{{end}}`, `{{$x := .Params.x}}{{if not $x}}{{$x = "none"}}{{end}}{{$x}}`, `{{with .Params}}{{or .x "none"}}{{end}}`,
	} {
		texts, err := renderHTTP(api.HTTPTarget{URL: "http://h/", Body: template}, "1")
		require.NoError(t, err, template)
		assert.Equal(t, "none", texts.body, template)
	}
}

func TestLegacyTemplatesKeepWorking(t *testing.T) {
	b := newBench(t, t.TempDir()+"/state", time.Unix(1_800_000_000, 0))
	defer func() { require.NoError(t, b.m.Close()) }()
	spec := &api.JobSpec{
		Params: map[string]string{"base": "h:80/api", "path": "a/b%20c", "query": "x=1&y=2", "team": "R&D", "ids": "1,2", "text": `a\nb`},
		Target: api.Target{HTTP: &api.HTTPTarget{
			URL:  "http://{{.Params.base}}/{{.Params.path}}?{{.Params.query}}&team={{.Params.team}}",
			Body: `{"ids": [{{.Params.ids}}], "text": "{{.Params.text}}"}`,
		}},
	}
	stored, err := json.Marshal(spec)
	require.NoError(t, err)
	b.apply(t, table.KindSet, &table.Set{Jobs: []table.Definition{{Area: "default", Name: "old", Definition: stored, Rules: table.Rules{Lane: laneNode}}}})

	view := b.m.View()
	defer view.Release()
	render := func(params map[string]string) [2]string {
		a, err := b.s.renderer.loadAssignment(view, table.RunKey{Job: 1, Run: 1}, &table.Run{Version: 1, Params: encodeParams(params)})
		require.NoError(t, err)
		texts, err := a.renderAll(runBudget())
		require.NoError(t, err)
		return [2]string{texts.url, texts.body}
	}
	assert.Equal(t, [2]string{"http://h:80/api/a/b%20c?x=1&y=2&team=R%26D", `{"ids": [1,2], "text": "a\nb"}`}, render(nil))
	assert.Equal(t, [2]string{"http://g/v2/a/b%20c?x=1&y=2&team=a%26b%3Dc", `{"ids": [3,4], "text": "a\\tb"}`},
		render(map[string]string{"base": "g/v2", "team": "a&b=c", "ids": "3,4", "text": `a\tb`}))

	// Applying it again changes nothing; a new URL ends the exception.
	again, err := marshalSpec(spec, stored)
	require.NoError(t, err)
	assert.Equal(t, stored, again)

	url := spec.Target.HTTP.URL
	spec.Target.HTTP.URL = url + "#secret"
	declared, err := marshalSpec(spec, stored)
	require.NoError(t, err)
	assert.True(t, isLegacy(declared), "a URL that has only been declared secret is not new")

	spec.Target.HTTP.URL = url + "&z=1"
	changed, err := marshalSpec(spec, stored)
	require.NoError(t, err)
	assert.False(t, isLegacy(changed))
}
