package pipelinefile_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinefile"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

const orders = `name: orders
source:
  postgres: {url: {secret: default/shop/db.url}, tables: [public.orders]}
mode: copy_and_follow    # or copy, follow
steps:
  - filter: {data: {after: {amount: [{numeric: [">=", 100]}]}}}
  - template: {order: $.data.after.id, text: "Order of ${$.data.after.customer}"}
  - route: [{when: {type: [{suffix: .update}]}, topic: changed}]
  - original
  - original: true
sink: {topic: orders}
on_error: {topic: orders-bad}
`

const ordersJSON = `{"name":"orders","source":{"postgres":{"url":{"secret":"default/shop/db.url"},"tables":["public.orders"]}},"mode":"copy_and_follow",
"steps":[{"filter":{"data":{"after":{"amount":[{"numeric":[">=",100]}]}}}},{"template":{"order":"$.data.after.id","text":"Order of ${$.data.after.customer}"}},
{"route":[{"when":{"type":[{"suffix":".update"}]},"topic":"changed"}]},{"original":true},{"original":true}],"sink":{"topic":"orders"},"on_error":{"topic":"orders-bad"}}`

// minimal has three lines.
const minimal = "name: a\nsource: {queue: in}\nsink: {topic: out}\n"

func parseOne(t *testing.T, file, text string) *pipelinefile.Definition {
	t.Helper()
	defs, err := pipelinefile.Parse(file, []byte(text), nil)
	require.NoError(t, err)
	require.Len(t, defs, 1)
	return &defs[0]
}

func TestFormsOfOneFileAgree(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(orders)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}

	for file, text := range map[string]string{
		"orders.yaml":    orders,
		"orders.json":    ordersJSON,
		"standard input": ordersJSON,
		"windows.yml":    "\ufeff" + strings.ReplaceAll(orders, "\n", "\r\n"),
		"utf16.yaml":     string(wide),
		"editor.yaml":    "---\n$schema: x\nx-note: {a: 1}\n" + orders + "---\n",
	} {
		got, err := json.Marshal(parseOne(t, file, text).Pipeline)
		require.NoError(t, err)
		assert.JSONEq(t, ordersJSON, string(got), file)
	}
}

func TestJSONValuesKeepDigitsTypesAndOrder(t *testing.T) {
	for yaml, want := range map[string]string{
		`null`: `null`,
		`{z: 9007199254740993, a: 0.10, m: -1e400}`:   `{"z":9007199254740993,"a":0.10,"m":-1e400}`,
		`["100", '1.5', !!str 7, "true", "null", ""]`: `["100","1.5","7","true","null",""]`,
		`[True, false, ~, no, 2026-01-02, 1.2.3]`:     `[true,false,null,"no","2026-01-02","1.2.3"]`,
		`{1: {}, "a\"<b": [], é: "x\ny"}`:             `{"1":{},"a\"<b":[],"é":"x\ny"}`,
		"|-\n      12":                                `"12"`,
	} {
		d := parseOne(t, "a.yaml", minimal+"steps:\n  - constant: "+yaml)
		assert.Equal(t, want, string(d.Steps[0].Constant), yaml)
	}
}

func TestCredentials(t *testing.T) {
	defs, err := pipelinefile.Parse("a.yaml", []byte(`
name: a
source: {queue: in}
sink:
  http: {url: "https://example.com/x", secret: 0123, timeout: 2s, headers: {A: plain, B: {secret: default/g/k}}}
---
name: b
source: {plugin: {name: p, config: {url: 1}, secrets: {password: pw}}}
sink: {topic: out}`), nil)
	require.NoError(t, err)
	require.Len(t, defs, 2)

	sink, err := json.Marshal(defs[0].Sink.HTTP)
	require.NoError(t, err)
	assert.JSONEq(t, `{"url":{"value":"https://example.com/x"},"secret":{"value":"0123"},"timeout":"2s","headers":{"A":{"value":"plain"},"B":{"secret":"default/g/k"}}}`, string(sink))
	assert.Equal(t, "pw", defs[1].Source.Plugin.Secrets["password"].Value)
	assert.Equal(t, `{"url":1}`, string(defs[1].Source.Plugin.Config))
}

func TestErrorsNameFileLineAndField(t *testing.T) {
	aliases := "x-0: &a0 [aaaaaaaa, aaaaaaaa, aaaaaaaa, aaaaaaaa]\n"
	for i := 1; i <= 9; i++ {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d, *a%[2]d, *a%[2]d]\n", i, i-1)
	}
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	step := minimal + "steps:\n  - original\n  - "

	for _, c := range []struct{ text, want string }{
		{"", "a.yaml contains 0 pipelines"},
		{"- name: a", "a.yaml: line 1: want the fields of a pipeline, not a list"},
		{"source: {queue: in}", "a.yaml: line 1: name: missing"},
		{"\nname: try", `a.yaml: line 2: name: "try" is not valid`},
		{minimal + "---\n" + minimal, "a.yaml: line 5: name: duplicate pipeline a, first defined in a.yaml, line 1"},
		{minimal + "on-error: {topic: x}", `on_error, labels, parallel, accept, keep_amqp; did you mean "on_error"?`},
		{minimal + "dry_run: true", `a.yaml: line 4: dry_run: unknown field`},
		{minimal + "mode: all", `a.yaml: line 4: mode: "all" is not valid`},
		{minimal + "parallel: 65", `a.yaml: line 4: parallel: "65" is not valid`},
		{"name: a\nsink: {topic: t}\nsource:\n  postgres:\n    tables: [a]", "a.yaml: line 4: source.postgres.url: set one of value, secret"},
		{"name: a\nsink: {topic: t}\nsource:\n  mysql:\n    tables:\n    - a\n    - a", "a.yaml: line 7: source.mysql.tables[1]: "},
		{"name: a\nsource: {queue: in}\nsink:\n  http: {url: 'http://a', timeout: 0s}", "a.yaml: line 4: sink.http.timeout: "},
		{step + "filtr: {}", `a.yaml: line 6: steps[1].filtr: unknown field "filtr"`},
		{step + "filter: {type: [{suffx: a}]}", "a.yaml: line 6: steps[1].filter"},
		{step + "jq: '.a |'", "a.yaml: line 6: steps[1].jq"},
		{step + "original: false", "a.yaml: line 6: steps[1]"},
		{step + "constant:", "a.yaml: line 6: steps[1].constant: empty"},
		{step + "constant:\n      zip: [01234]", "a.yaml: line 7: steps[1].constant.zip[0]: 01234 is ambiguous"},
		{`{"steps": [{"constant": NaN}]}`, "line 1: steps[0].constant: NaN is ambiguous"},
		{step + "constant: .inf", ".inf is ambiguous"},
		{step + "constant: {a: 1, a: 2}", `a.yaml: line 6: duplicate key "a"`},
		{step + "constant: " + strings.Repeat("x", 65535), "line 6: steps[1].constant: 65537 bytes of JSON are over the limit of 65536"},
		{step + "constant: " + nested(100), "the value in line 6 is nested more than 64 levels deep"},
		{aliases + minimal, "with its aliases expanded the file is larger than the limit of 4194304 bytes"},
		{minimal + strings.Repeat("#", pipelinefile.MaxBytes), "the maximum of a pipeline file is 1048576"},
	} {
		_, err := pipelinefile.Parse("a.yaml", []byte(c.text), nil)
		assert.ErrorContains(t, err, c.want, "%.200s", c.text)
		assert.Equal(t, errs.InvalidArgument, errs.CodeOf(err), c.want)
	}
}

func TestParseStepsNeedsOnlySteps(t *testing.T) {
	defs, err := pipelinefile.ParseSteps("a.yaml", []byte("steps: [{jq: .data}]"), nil)
	require.NoError(t, err)
	assert.Equal(t, ".data", defs[0].Steps[0].JQ)
}

func TestLocateErrorsOfTheServer(t *testing.T) {
	d := parseOne(t, "orders.yaml", orders)
	about := func(field string) error {
		return errs.New(errs.NotFound, "no such topic").With(errs.Detail{Field: field})
	}

	assert.EqualError(t, d.Locate(about("on_error.topic")), "not_found: orders.yaml: line 12: on_error.topic: no such topic")
	assert.ErrorContains(t, d.Locate(about("steps[2].route[0].topic")), "line 8: ")
	assert.EqualError(t, d.Locate(about(errs.RetryAfterField)), "not_found: no such topic")
}

func TestExamplesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../examples/pipelines/*.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, files)

	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		parseOne(t, file, string(text))
	}
}

func TestDecodeAppliesTheLimitsOfRequests(t *testing.T) {
	decode := func(fields string) error {
		_, err := pipelinefile.Decode(memory.NewScratch(t.Context()), "p", []byte("name: p\n"+fields))
		return err
	}

	require.NoError(t, decode("steps: ["+strings.Repeat("original, ", 32)+"]"))
	require.ErrorContains(t, decode("steps: ["+strings.Repeat("original, ", 33)+"]"), "line 2: steps: 33 items are over the limit of 32")
	require.ErrorContains(t, decode("steps:\n- jq: "+strings.Repeat("a", 100_000)), "line 3: steps[0].jq: 100000 bytes are over the limit")
}
