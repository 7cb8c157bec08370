package change

import (
	"encoding/json"
	"slices"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/connector"
)

func rowOf(values ...string) *Row {
	var r Row
	for _, v := range values {
		r.JSON = append(r.JSON, v...)
		r.End()
	}
	return &r
}

func TestChangeSurvivesBuildingAndParsing(t *testing.T) {
	table := NewTable("p", "a.b", "c%2E.d", []Column{{"id", Literal}, {`re"gion`, Literal}, {"body", Literal}, {"n", Literal}}, []int{0, 1})
	commit := time.Date(2026, 1, 2, 3, 4, 5, 0, time.FixedZone("", 3600))
	r := table.Record(Update, "7", rowOf("9007199254740993", `"x/y"`), rowOf("9007199254740993", "", "", "1.50"), Time(commit))
	table.Record(Insert, "8", nil, rowOf("1", `""`, "null", "2")) // must not overwrite r

	require.Equal(t, `{"key":{"id":9007199254740993,"re\"gion":"x/y"},"before":{"id":9007199254740993,"re\"gion":"x/y"},`+
		`"after":{"id":9007199254740993,"n":1.50},"unchanged":["re\"gion","body"]}`, string(r.Data))
	require.Equal(t, "9007199254740993/x%2Fy", r.Attribute("subject"))
	require.Equal(t, "/pipelines/p", r.Attribute("source"))
	require.Equal(t, "2026-01-02T02:04:05Z", r.Attribute("time"))

	c, err := new(Parser).Parse(&r)
	require.NoError(t, err)
	id := Field{[]byte("id"), []byte("9007199254740993"), Literal}
	require.Equal(t, Change{
		Op: Update, Schema: "a.b", Table: "c%2E.d", Key: []Field{id, {[]byte(`re"gion`), []byte(`"x/y"`), Literal}},
		Row: []Field{id, {[]byte("n"), []byte("1.50"), Literal}}, Unchanged: []string{`re"gion`, "body"},
	}, c)
}

func TestTypesTravelInAttributes(t *testing.T) {
	columns := []Column{{"id", Literal}, {"a&b, é%", Document}, {"none", Document}, {"spaced", Document}, {"flags", BitNumber(8)}}
	row := rowOf("1")
	for i, value := range []string{"null", "null", " [1]\n", "10"} {
		row.JSON = append(row.JSON, value...)
		if i%2 == 0 {
			row.EndDocument()
		} else {
			row.End()
		}
	}
	r := NewTable("p", "s", "t", columns, []int{0}).Record(Insert, "1", nil, row)
	require.Equal(t, "nekoq:row?a%26b%2C+%C3%A9%25=json&flags=bit8&none=json&spaced=json", r.Attribute("dataschema"))
	require.JSONEq(t, `{"key":{"id":1},"before":null,"after":{"id":1,"a&b, é%":null,"none":null,"spaced":[1],"flags":10}}`, string(r.Data))

	var p Parser
	c, err := p.Parse(&r)
	require.NoError(t, err)
	require.False(t, c.Row[1].Null())
	require.True(t, c.Row[2].Null())
	require.Equal(t, " [1]\n", string(c.Row[3].Value))
	require.Equal(t, 8, c.Row[4].Type.Width())

	RemoveTypes(&r)
	c, err = p.Parse(&r)
	require.NoError(t, err)
	require.False(t, c.Row[1].Null(), "JSON null outlasts a step")
	require.Equal(t, Untyped, c.Row[4].Type)
}

func TestParseTellsChangesFromPlainRows(t *testing.T) {
	var p Parser
	for _, test := range []struct {
		eventType, data string
		op              Op
		plain           bool
	}{
		{"s.t.truncate", `{"key":null,"before":null,"after":null}`, Truncate, false},
		{"s.t.delete", ` { "after": null, "key": {"id": 1} } `, Delete, false},
		{"s.t.delete", `{"id":1}`, Delete, true},
		{"s.t.truncate", `{}`, Insert, true},
		{"s.t.update", `{"key":"a","after":"b"}`, Insert, true},
		{"s.t.insert", `{"key":{"id":1},"after":{"id":1},"more":1}`, Insert, true},
		{"order", `{"key":{"id":1},"after":{"id":1}}`, Insert, true},
	} {
		r := connector.NewKind("/", test.eventType, connector.JSONType).Record("1", "", []byte(test.data))
		c, err := p.Parse(&r)
		require.NoError(t, err, test)
		require.Equal(t, test.op, c.Op, test)
		require.Equal(t, test.plain, c.Plain, test)
	}
}

func FuzzParseAgreesWithEncodingJSON(f *testing.F) {
	for _, seed := range []string{
		``, `{}`, `[]`, `null`, `{"a":1}x`, `{"a":1,}`, `{,}`, `{"a"}`, `{"a":}`, `{"a":01}`, `{"a":-}`, `{"a":1.}`, `{"a":1e}`, `{"a":-0.1E+5}`,
		`{"a":tru}`, `{"a":"\x"}`, `{"a":"\u12"}`, "{\"a\":\"\n\"}", "{\"a\":\"\xff\"}", `{"a":[1,{"b":"]"}],"c":"\ud83d\ude00\/"}`, `{"a":[}]}`, `{"a":"`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var want map[string]json.RawMessage
		valid := json.Unmarshal(data, &want) == nil && want != nil && utf8.Valid(data)
		c, err := new(Parser).Parse(&connector.Record{Data: data})
		for name := range want {
			if slices.Contains([]rune(name), utf8.RuneError) {
				return // encoding/json replaces half a surrogate pair
			}
		}
		require.Equal(t, valid, err == nil)
		if valid {
			got := map[string]json.RawMessage{}
			for _, field := range c.Row {
				got[string(field.Name)] = field.Value
			}
			require.Equal(t, want, got)
		}
	})
}

func TestStringsKeepTheirText(t *testing.T) {
	const text = "\x00\x1f\"\\\n\r\t/é😀"
	quoted, ok := AppendString(nil, []byte(text))
	require.True(t, ok)
	var decoded string
	require.NoError(t, json.Unmarshal(quoted, &decoded))
	require.Equal(t, text, decoded)
	back, err := Text(quoted)
	require.NoError(t, err)
	require.Equal(t, text, string(back))

	_, ok = AppendString(nil, []byte("\xff"))
	require.False(t, ok)
	back, err = Text([]byte(`"\ud83d\ude00"`))
	require.NoError(t, err)
	require.Equal(t, "😀", string(back))
	_, err = Text([]byte(`"\ud83d!"`))
	require.Error(t, err)
}
