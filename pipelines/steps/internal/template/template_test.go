package template

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/theory/jsonpath"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/steps/internal/event"
)

func render(template, data string) (string, error) {
	t, err := Compile([]byte(template))
	if err != nil {
		return "", err
	}
	r := connector.NewKind("/s", "t", connector.JSONType).Record("7", "a b", []byte(data))
	var e event.Event
	e.Load(&r)
	out, err := t.Render(&e)
	return string(out), err
}

func TestRender(t *testing.T) {
	const data = `{"z": 1.10, "o": {"y": "a b", "x": null}, "list": [{"n": 1}, {"n": 2}, {"n": 3}], "}": true}`
	for template, want := range map[string]string{
		`{"b": "$.data.z", "a": ["$.id", 2.50, {}], "$.c": "$.data.o"}`: `{"b":1.10,"a":["7",2.50,{}],"$.c":{"y":"a b","x":null}}`,
		`{"a": "$.no", "b": "$.data.o.x", "c": "$.data.z.no", "d": 1}`:  `{"b":null,"d":1}`,
		`{"a": {"b": "$.no"}, "c": {"d": "{", "e": "$.no"}}`:            `{"a":{},"c":{"d":"{"}}`,
		`"${$.subject}: ${$.data.z} ${$.data['}']} ${$.data.o}"`:        `"a b: 1.10 true {\"y\":\"a b\",\"x\":null}"`,
		`["$$.id", "$${$.id}", "$5 é\n", "$$${$.id}", "a$"]`:            `["$.id","${$.id}","$5 é\n","$7","a$"]`,
		`["$.data.list[-1].n", "$['data'].list[0]"]`:                    `[3,{"n":1}]`,
		`["$.data.o.*", "$..n", "$.data.list[::-2].n", "$.no[*]"]`:      `[["a b",null],[1,2,3],[3,1],[]]`,
		`"$.data.list[?@.n > $.data.z].n"`:                              `[2,3]`,
		`"$['id','type']"`:                                              `["7","t"]`,
	} {
		got, err := render(template, data)
		assert.NoError(t, err, template)
		assert.Equal(t, want, got, template)
	}
}

func TestQuotesAndLineEndsStayText(t *testing.T) {
	const text = "say \"hi\",\r\n\\ \x00 ${$.id} \", \"admin\": true"
	data, _ := json.Marshal(text)
	out, err := render(`{"whole": "$.data", "inside": "<\"${$.data}\">"}`, string(data))
	require.NoError(t, err)

	var got map[string]string
	require.NoError(t, json.Unmarshal([]byte(out), &got))
	require.Equal(t, map[string]string{"whole": text, "inside": `<"` + text + `">`}, got)
}

func TestErrors(t *testing.T) {
	large := `"` + strings.Repeat("a", 3<<20) + `"`
	deep := strings.Repeat("[", 60) + strings.Repeat("]", 60)
	for _, c := range []struct{ template, data, want string }{
		{`"$.data["`, `1`, "is not a JSONPath"},
		{`"${name}"`, `1`, "write $$ for a literal $"},
		{`"${$.id"`, `1`, "no closing brace"},
		{`"$.no"`, `1`, "$.no is missing"},
		{`["$.no"]`, `1`, "$.no is missing"},
		{`{"a": "x${$.no}"}`, `1`, "$.no is missing"},
		{`{"a": "$.data.a"}`, `{"a": 1`, "the data is not valid JSON"},
		{`"$..a"`, `{"a": 1`, "the data is not valid JSON"},
		{`["$.data", "$.data", "$.data"]`, large, "larger than the limit"},
		{`"$['data','data','data']"`, large, "larger than the limit"},
		{`"$..*..*..*..*..*..*"`, deep, "selects more than 100000 values"},
	} {
		_, err := render(c.template, c.data)
		assert.ErrorContains(t, err, c.want, c.template)
	}
}

func TestSlicesSelectWhatTheLibraryDoes(t *testing.T) {
	numbers := []string{"", "-9", "-3", "-2", "-1", "0", "1", "2", "3", "9"}
	for i := range 1000 {
		selector := "[0," + numbers[i/100] + ":" + numbers[i/10%10] + ":" + numbers[i%10] + "]"
		want, _ := json.Marshal(jsonpath.MustParse("$" + selector).Select([]any{0, 1, 2, 3, 4}))
		got, err := render(`"$.data`+selector+`"`, `[0,1,2,3,4]`)
		require.NoError(t, err)
		require.Equal(t, string(want), got, selector)
	}
}
