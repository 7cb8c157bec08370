package steps

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/itchyny/gojq"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
)

// exceedsALimit accepts both limits, because the machine decides which one a program reaches first.
const exceedsALimit = `(needed more than \d+ MiB of memory|ran for more than 1s)`

func TestEveryKindOfStepLeavesLargeRecordsToAWorker(t *testing.T) {
	examples := map[string]string{
		"filter":   `{"data": {"n": [1]}}`,
		"route":    `[{"when": {"data.n": [3]}, "topic": "a"}, {"when": {"data.n": [2]}, "topic": "b"}]`,
		"constant": `5`,
		"template": `["$.data.n", "$.id"]`,
		"jq":       `".data.n, .id"`,
		"original": `true`,
		"plugin":   `{"name": "p"}`,
	}
	padding := strings.Repeat(" ", maxLocalRecordBytes)
	describe := func(c *Chain, padding string) (results []string) {
		out, _, _, err := c.Run(t.Context(), samples(t, `{"n":1`+padding+`}`, `{"n":2`+padding+`}`))
		require.NoError(t, err)
		for _, r := range out {
			results = append(results, fmt.Sprint(r.Headers, r.Topic, r.Err, strings.ReplaceAll(string(r.Data), " ", "")))
		}
		return results
	}

	for field := range reflect.TypeFor[api.Step]().Fields() {
		kind, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		require.Contains(t, examples, kind, "add an example of the new kind of step")
		c := openChain(t, fmt.Sprintf(`[{%q: %s}]`, kind, examples[kind]))
		want := describe(c, "")

		clear(localPrograms.programs)
		localPrograms.bytes = 0
		require.Equal(t, want, describe(c, padding), kind)
		require.Empty(t, localPrograms.programs, "%s has run in this process", kind)
	}
}

func TestWhichStepsAreIsolated(t *testing.T) {
	large := `{"constant": "` + strings.Repeat("a", 60<<10) + `"}`
	for steps, want := range map[string]bool{
		`{"jq": "."}`:                         true,
		`{"template": {"a": ["${$[?@.a]}"]}}`: true,
		`{"template": "$['\\'',\u003f@.a]"}`:  true,
		`{"template": ["why?", "$['why?']"]}`: false,
		large + "," + large:                   false,
		large + "," + large + "," + large:     true,
	} {
		prepared, err := prepare(t.Context(), parseSteps(t, "["+steps+"]"))
		require.NoError(t, err)
		require.Equal(t, want, prepared[len(prepared)-1].isolated, "%.60s", steps)
	}
}

func TestCostlyStepsAreRejected(t *testing.T) {
	var variables, fields []string
	for i := range 4000 {
		variables, fields = append(variables, fmt.Sprintf("$v%x", i)), append(fields, fmt.Sprintf(`"%x":[1]`, i))
	}

	for want, step := range map[string]api.Step{
		`steps\[0\].jq: compiling it ` + exceedsALimit: {JQ: ". as [" + strings.Join(variables, ",") + "]" + strings.Repeat("?//$a", 7000) + " | $a"},
		`steps\[0\].filter: the full paths`:            {Filter: json.RawMessage(`{"` + strings.Repeat("a", 20000) + `":{` + strings.Join(fields, ",") + `}}`)},
	} {
		err := Validate([]api.Step{step})
		require.True(t, errs.Has(err, errs.InvalidArgument), err)
		require.Regexp(t, want, err.Error())
	}
}

func TestOnlyTheRecordThatExceedsALimitIsBad(t *testing.T) {
	wide := "[" + strings.Repeat("0,", 999) + "0]"
	for _, step := range []string{
		`{"jq": ".data | if length > 1 then \"x\" * 1e9 end"}`,
		`{"template": "$.data[?count($.data[?count($.data[?count($.data[*]) > 0]) > 0]) > 0]"}`,
	} {
		c, in := openChain(t, "["+step+"]"), samples(t, "[1]", wide, "[3]")
		out, consumed, _, err := c.Run(t.Context(), in)
		require.NoError(t, err)
		require.Equal(t, 2, consumed, "the failure is reported without waiting for the rest of the batch")
		require.NoError(t, out[0].Err)
		require.Regexp(t, `steps\[0\].\w+: the program `+exceedsALimit, out[1].Err)

		out, _, _, err = c.Run(t.Context(), in[2:])
		require.NoError(t, err)
		require.NoError(t, out[0].Err)
	}
}

func TestOutcomesStayWithTheirRecordsAcrossCalls(t *testing.T) {
	in := slices.Repeat(samples(t, `[1, "a", 2]`, `[3]`), 500)
	results, _ := run(t, `[{"jq": ".data[]"}, {"jq": ".data + 1"}]`, in)
	require.Equal(t, slices.Repeat([]string{`1 [1, "a", 2] ! steps[1].jq: cannot add: string ("a") and number (1)`, "2 4"}, 500), results)
}

func TestProgramCacheIsBounded(t *testing.T) {
	const size = 60 << 10
	for i := range 20 {
		require.NoError(t, Validate([]api.Step{{Constant: fmt.Appendf(nil, "%*d", size, i)}}))
	}
	total := 0
	for source := range localPrograms.programs {
		total += len(source)
	}
	require.LessOrEqual(t, total, maxCachedBytes)
}

// The programs run without workerTime, which a slow machine could reach before the size limit.
func TestHugeValuesAreNotEncoded(t *testing.T) {
	for program, want := range map[string]string{
		`"a" * 1e6 | [., ., .] | [., ., .]`:                  "larger than the limit",
		`reduce range(60) as $i ("a" * 1e5; [., .]) | error`: "cannot be shown: the data is larger than the limit",
	} {
		query, err := gojq.Parse(program)
		require.NoError(t, err)
		code, err := gojq.Compile(query)
		require.NoError(t, err)

		_, err = runJQ(code, nil)
		require.ErrorContains(t, err, want)
	}
}
