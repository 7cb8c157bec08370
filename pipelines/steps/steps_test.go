package steps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

func parseSteps(t testing.TB, text string) (steps []api.Step) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(text), &steps))
	return steps
}

func openChain(t testing.TB, steps string) *Chain {
	t.Helper()
	c, err := Open(t.Context(), parseSteps(t, steps), func(context.Context, *api.Plugin) (Processor, error) { return doubler{}, nil })
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// doubler stands in for a plug-in. It drops 0, rejects 13, and yields any other record twice.
type doubler struct{}

func (doubler) Close() error { return nil }

func (doubler) Process(_ context.Context, records []connector.Record) ([]Result, error) {
	results := make([]Result, len(records))
	for i, r := range records {
		if string(r.Data) == "13" {
			results[i].Err = errors.New("unlucky")
		} else if string(r.Data) != "0" {
			results[i].Records = []connector.Record{r, r}
		}
	}
	return results, nil
}

func samples(t testing.TB, texts ...string) (records []connector.Record) {
	t.Helper()
	for i, text := range texts {
		r, err := Sample(i, []byte(text))
		require.NoError(t, err)
		records = append(records, r)
	}
	return records
}

// run describes each result as its ID, data, topic and error.
func run(t *testing.T, steps string, in []connector.Record) (results []string, filtered int) {
	t.Helper()
	out, consumed, filtered, err := openChain(t, steps).Run(t.Context(), in)
	require.NoError(t, err)
	require.Equal(t, len(in), consumed)
	for _, r := range out {
		result := strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Attribute("id"), r.Data, r.Topic))
		if r.Err != nil {
			result += " ! " + r.Err.Error()
		}
		results = append(results, result)
	}
	return results, filtered
}

func TestFilterOverAttributesAndData(t *testing.T) {
	const filter = `[{"filter": {
		"source": ["/shop", "/web"], "type": [{"prefix": "order."}], "subject": [{"suffix": " b"}], "retry": [{"exists": false}],
		"rank": [{"numeric": ["<", 3]}], "data": {"user": {"tier": [{"anything-but": "free"}]}, "amount": [{"numeric": [">=", 100]}]}}}]`
	const event = `{"specversion": "1.0", "id": "1", "source": "/shop", "type": "order.made", "subject": "ä b", "rank": 2,
		"data": {"user": {"tier": "gold"}, "amount": 100}}`

	for _, c := range []struct {
		from, to string
		filtered int
	}{
		{"", "", 0},
		{"/shop", "/web", 0},
		{"/shop", "/shops", 1},
		{"order.", "user.", 1},
		{"ä b", "ä c", 1},
		{`"rank"`, `"retry": "", "rank"`, 1},
		{": 2", `: "2"`, 1},
		{"gold", "free", 1},
		{"100", "99.9", 1},
	} {
		results, filtered := run(t, filter, samples(t, strings.Replace(event, c.from, c.to, 1)))
		assert.Equal(t, c.filtered, filtered, c.to)
		assert.Len(t, results, 1-c.filtered, c.to)
	}
}

func TestTransformsChainInOrder(t *testing.T) {
	for steps, want := range map[string]string{
		`[{"original": true}]`: `1 {"a": 1}`,
		`[{"constant": {"a": "$.id"}}, {"template": {"b": "$.data.a"}}]`:                `1 {"b":"$.id"}`,
		`[{"template": {"b": "$.data.a"}}, {"constant": null}]`:                         `1 null`,
		`[{"constant": 5}, {"original": true}, {"template": ["$.data.a"]}]`:             `1 [1]`,
		`[{"filter": {"data.a": [1]}}, {"constant": 5}, {"filter": {"data": [5]}}]`:     `1 5`,
		`[{"jq": "1, 2"}, {"filter": {"data": [2]}}, {"template": ["$.data", "$.id"]}]`: `1#2 [2,"1#2"]`,
	} {
		results, _ := run(t, steps, samples(t, `{"a": 1}`))
		assert.Equal(t, []string{want}, results, steps)
	}
}

func TestInvalidStepsAreRejected(t *testing.T) {
	for step, field := range map[string]string{
		`{}`:                                "steps[1]",
		`{"original": true, "constant": 1}`: "steps[1]",
		`{"filter": {"type": "a"}}`:         "steps[1].filter",
		`{"template": "$.a b"}`:             "steps[1].template",
		`{"jq": ".a |"}`:                    "steps[1].jq",
		`{"jq": "input"}`:                   "steps[1].jq",
		`{"jq": "import \"a\" as a; ."}`:    "steps[1].jq",
		`{"route": [{"when": {"id": ["1"]}, "topic": "a"}, {"when": {}, "topic": "b"}]}`: "steps[1].route[1].when",
		`{"route": [{"when": {"id": ["1"]}}]}`:                                           "steps[1].route[0].topic",
	} {
		err := Validate(parseSteps(t, `[{"jq": "repeat(1)"}, `+step+`]`))
		require.True(t, errs.Has(err, errs.InvalidArgument), "%s: %v", step, err)
		assert.Equal(t, field, errs.From(err).Details[0].Field)
	}
}

func TestTransformsDescribeTheirData(t *testing.T) {
	const event = `{"data_base64":"aGk=","datacontenttype":"text/plain","dataschema":"urn:a","id":"1","rank":2,"source":"/s","specversion":"1.0","type":"t"}`
	const want = `{"data":"aGk=","datacontenttype":"application/json","id":"1","rank":2,"source":"/s","specversion":"1.0","type":"t"}`
	in := samples(t, event)

	for steps, want := range map[string]string{
		`[{"constant": "aGk="}]`:                want,
		`[{"template": "$.data_base64"}]`:       want,
		`[{"jq": ".data_base64"}]`:              want,
		`[{"constant": 1}, {"original": true}]`: event,
	} {
		out, _, _, err := openChain(t, steps).Run(t.Context(), in)
		require.NoError(t, err)
		assert.Equal(t, want, string(out[0].JSON()), steps)
		assert.Equal(t, event, string(in[0].JSON()), "the input is unchanged")
	}
}

func TestNumbersKeepTheirDigitsThroughEachStep(t *testing.T) {
	const data = `{"id":9007199254740993,"price":0.10000000000000000010}`
	results, _ := run(t, `[
		{"filter": {"data": {"id": [9007199254740993]}}},
		{"constant": `+data+`},
		{"template": {"id": "$.data.id", "prices": "$..price", "text": "${$.data.id}"}},
		{"route": [{"when": {"data.id": [{"numeric": ["<", 9007199254740993]}]}, "topic": "rounded"}]},
		{"jq": ".data | .next = .id + 2"}]`, samples(t, data, `{"id":9007199254740992}`))
	require.Equal(t, []string{`1 {"id":9007199254740993,"next":9007199254740995,"prices":[0.10000000000000000010],"text":"9007199254740993"}`}, results)

	results, _ = run(t, `[{"jq": "1"}, {"original": true}]`, samples(t, data))
	require.Equal(t, []string{"1 " + data}, results)
}

func TestFirstMatchingRouteNamesTheTopic(t *testing.T) {
	results, _ := run(t, `[{"route": [{"when": {"data": [1]}, "topic": "one"}, {"when": {"data": [1, 2]}, "topic": "few"}]}, {"jq": "0"}]`,
		samples(t, "1", "2", "3"))
	require.Equal(t, []string{"1 0 one", "2 0 few", "3 0"}, results)
}

func TestJQ(t *testing.T) {
	t.Setenv("NEKOQ_TOKEN", "confidential")
	results, filtered := run(t, `[{"jq": ".data[]"}]`, samples(t, `[]`, `["a"]`, `[1, {"b": null}]`))
	require.Equal(t, []string{`2 "a"`, `3#1 1`, `3#2 {"b":null}`}, results)
	require.Equal(t, 1, filtered)

	for program, want := range map[string]string{
		`[env, $ENV]`:     `1 [{},{}]`,
		`1, halt, 2`:      `1 1`,
		`1, error("no")`:  `! steps[0].jq: error: no`,
		`last(repeat(1))`: `ran for more than 1s`,
		`range(1001)`:     `more than 1000 records`,
		`nan`:             `not a JSON number`,
		`.data`:           `not valid UTF-8`,
	} {
		steps, _ := json.Marshal([]api.Step{{JQ: program}})
		results, _ := run(t, string(steps), samples(t, `"\ud800"`))
		require.Len(t, results, 1)
		assert.Contains(t, results[0], want)
	}
}

func TestBadRecordComesOutOnceAsItWasRead(t *testing.T) {
	in := samples(t, `[1, "a"]`, `1`, `2`, `[3]`)
	in[1].Data, in[2].Err = []byte(`{"a":`), errors.New("from the source")

	results, filtered := run(t, `[{"jq": ".data[]"}, {"jq": ".data + 1"}]`, in)
	require.Equal(t, []string{
		`1 [1, "a"] ! steps[1].jq: cannot add: string ("a") and number (1)`,
		`2 {"a": ! steps[0].jq: the data is not valid JSON: it ends unexpectedly after 5 bytes`,
		`3 2 ! from the source`,
		`4 4`,
	}, results)
	require.Zero(t, filtered)

	results, _ = run(t, `[{"filter": {"data": {"b": [1]}}}]`, in[1:2])
	require.Contains(t, results[0], "! steps[0].filter: the data is not valid JSON")
	results, _ = run(t, `[{"filter": {"id": ["2"]}}]`, in[1:2])
	require.Equal(t, []string{`2 {"a":`}, results, "the filter does not need the data")
}

func TestPluginBetweenSteps(t *testing.T) {
	results, filtered := run(t, `[{"jq": ".data[]"}, {"plugin": {"name": "p"}}, {"template": ["$.data"]}]`,
		samples(t, `[]`, `[0]`, `[0, 5]`, `[1, 13]`, `[6]`))
	require.Equal(t, []string{"3#2#1 [5]", "3#2#2 [5]", "4 [1, 13] ! steps[1].plugin: unlucky", "5#1 [6]", "5#2 [6]"}, results)
	require.Equal(t, 2, filtered)
}

func TestRunStopsAtAFullBatch(t *testing.T) {
	large := `"` + strings.Repeat("a", 1<<20) + `"`
	for _, c := range []struct {
		steps, data   string
		consumed, out int
	}{
		{`[{"jq": "range(500)"}]`, "1", 20, 10000},
		{`[{"original": true}]`, large, 4, 4},
		{`[{"plugin": {"name": "p"}}]`, large, 2, 4},
	} {
		out, consumed, _, err := openChain(t, c.steps).Run(t.Context(), slices.Repeat(samples(t, c.data), 30))
		require.NoError(t, err)
		assert.Equal(t, []int{c.consumed, c.out}, []int{consumed, len(out)}, c.steps)
	}

	results, _ := run(t, `[{"jq": "range(40)"}, {"jq": "range(40)"}]`, samples(t, "1"))
	require.Len(t, results, 1)
	require.Contains(t, results[0], "steps[1].jq: the record yields more than 1000 records")
}

func TestCancellationIsNoBadRecord(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, _, err := openChain(t, `[{"jq": "last(repeat(1))"}]`).Run(ctx, samples(t, "1"))
	require.ErrorIs(t, err, context.Canceled)
}

func TestTry(t *testing.T) {
	request := &api.TryRequest{
		Steps:  parseSteps(t, `[{"filter": {"data": [2]}}, {"route": [{"when": {"type": ["sample"]}, "topic": "a"}]}]`),
		Events: []json.RawMessage{[]byte("1"), []byte("\uFEFF2\r\n"), []byte(`{"specversion": "1.0"}`), []byte("{")},
	}
	tried, err := Try(t.Context(), request)
	require.NoError(t, err)
	require.Len(t, tried.Results, 3)
	assert.Equal(t, api.TryResult{Sample: 1, Topic: "a", Event: []byte(
		`{"data":2,"datacontenttype":"application/json","id":"2","source":"/pipelines/try","specversion":"1.0","type":"sample"}`,
	)}, tried.Results[0])
	assert.Contains(t, tried.Results[1].Error, "id: ")
	assert.Contains(t, tried.Results[2].Error, "not valid JSON")

	for steps, want := range map[string]string{`[{"jq": "range(600)"}]`: "try fewer samples", `[{"plugin": {"name": "p"}}]`: "only in a runtime"} {
		request.Steps = parseSteps(t, steps)
		_, err = Try(t.Context(), request)
		assert.ErrorContains(t, err, want)
	}
}

func TestNeedsRuntime(t *testing.T) {
	for step, want := range map[string]bool{
		`{"filter": {"id": ["1"]}}`: false, `{"template": "$..a"}`: false,
		`{"template": "$[?@.a]"}`: true, `{"jq": "."}`: true, `{"plugin": {"name": "p"}}`: true,
	} {
		assert.Equal(t, want, NeedsRuntime(parseSteps(t, `[{"original": true}, `+step+`]`)), step)
	}
}

// BenchmarkRun measures one record of about 300 bytes. The filter keeps a tenth.
func BenchmarkRun(b *testing.B) {
	texts := make([]string, api.MaxBatchRecords)
	for i := range texts {
		texts[i] = fmt.Sprintf(`{"id":%d,"customer":{"name":"Customer %[1]d","country":"DE","tier":"gold"},"status":"paid","amount":%d.50,`+
			`"items":[{"sku":"A-100","count":2},{"sku":"B-200","count":1}],"created":"2026-01-02T03:04:05Z",`+
			`"note":"Please leave the parcel with the neighbours if nobody is at home."}`, i, i%100)
	}
	in := samples(b, texts...)

	const filter = `{"filter": {"type": ["sample"], "data": {"status": ["paid"], "amount": [{"numeric": [">=", 90]}]}}}`
	const template = `{"template": {"order": "$.data.id", "text": "Order of ${$.data.customer.name}"}}`
	for _, c := range [][2]string{
		{"filter", filter},
		{"template", template},
		{"filter and template", filter + "," + template},
		{"jq", `{"jq": ".data | {order: .id}"}`},
	} {
		b.Run(c[0], func(b *testing.B) {
			chain := openChain(b, "["+c[1]+"]")
			b.ReportAllocs()
			for n := 0; n < b.N; n += len(in) {
				_, _, _, err := chain.Run(b.Context(), in)
				require.NoError(b, err)
			}
		})
	}
}
