package pattern

import (
	"math/big"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
)

// cases has patterns for data, and data that does and does not match, separated by |.
var cases = []struct{ pattern, matches, misses string }{
	{`["a", 5, true, null]`, `"a" | "\u0061" | 5 | 5.0 | 0.5e1 | true | null | [1, ["a"]]`, `"A" | "5" | "true" | false | [] | {"a": 5}`},
	{`[9007199254740993]`, `9007199254740993`, `9007199254740992 | 9007199254740994`},
	{`[{"prefix": "ab"}]`, `"ab" | "abc"`, `"a" | "Abc" | "cab" | null`},
	{`[{"suffix": "5"}]`, `"15"`, `15 | "51"`},
	{`[{"equals-ignore-case": "Größe"}]`, `"gRÖßE"`, `"größen"`},
	{`[{"prefix": {"equals-ignore-case": "ök"}}]`, `"ÖKO" | "Ö\u212a"`, `"ö" | "oko"`},
	{`[{"suffix": {"equals-ignore-case": ".PNG"}}]`, `"ä.png"`, `"png" | "a.png "`},
	{`[{"wildcard": "a*b*ba"}]`, `"abba" | "a-b-b-ba"`, `"aba" | "abbac"`},
	{`[{"wildcard": "\\*\\\\"}]`, `"*\\"`, `"x\\" | "*\\x"`},
	{`[{"wildcard": "*:*:*:*:*:*"}]`, `":::::"`, `"::::" | 1`},
	{`{"a": [{"anything-but": "x"}]}`, `{"a": "y"} | {"a": null} | {"a": 1} | {"a": ["x", "y"]}`, `{"a": "x"} | {} | {"a": []} | {"a": {}}`},
	{`[{"anything-but": [1, 2]}]`, `3 | "1"`, `1 | 2.0`},
	{`[{"anything-but": {"prefix": ["a", "b"]}}]`, `"c" | 1`, `"ax" | "b"`},
	{`[{"anything-but": {"suffix": "a"}}]`, `"ab"`, `"ba"`},
	{`[{"anything-but": {"wildcard": "*/lib/*"}}]`, `"/bin/x"`, `"/usr/lib/x"`},
	{`[{"anything-but": {"equals-ignore-case": ["a"]}}]`, `"b"`, `"A"`},
	{`[{"numeric": [">", -1, "<=", 0.1]}]`, `-0.99 | -0 | 1e-1 | 1e-999`, `-1 | 0.10000000000000000001 | "0" | 1e99999999999999999999`},
	{`[{"numeric": [">", 9007199254740992]}]`, `9007199254740993`, `9007199254740992`},
	{`[{"numeric": ["=", 100]}, {"numeric": ["<", 0]}]`, `1e2 | 100.00 | -5`, `10 | 0`},
	{`[{"cidr": "10.0.0.0/24"}, {"cidr": "2001:db8::/32"}]`, `"10.0.0.255" | "2001:DB8::1"`, `"10.0.1.0" | "::1" | "x" | 10`},
	{`{"a": [{"exists": true}]}`, `{"a": null} | {"a": [1]}`, `{} | {"a": {"b": 1}} | {"a": []} | 1`},
	{`{"a": {"b": [{"exists": false}, 1]}}`, `{} | {"a": null} | {"a": []} | {"a": {"b": 1}}`, `{"a": {"b": 2}} | {"a": {"b": null}}`},
	{`{"a": [1], "b": [2]}`, `{"b": 2, "a": 1} | [{}, {"a": 1, "b": 2}] | {"a": 0, "\u0061": 1, "b": 2}`, `{"a": 1} | [{"a": 1}, {"b": 2}]`},
	{`{"a.b": [1], "a": {"c": [2]}}`, `{"a": {"b": 1, "c": 2}} | {"a.b": 1, "a.c": 2}`, `{"b": 1, "c": 2} | {"a": [{"b": 1}, {"c": 2}]}`},
	{`{"a": [1], "$or": [{"b": [1]}, {"c": {"$or": [{"d": [1]}, {"e": [1]}]}}]}`, `{"a": 1, "b": 1} | {"a": 1, "c": {"e": 1}}`, `{"b": 1} | {"a": 1, "e": 1}`},
}

func load(data string) *event.Event {
	r := connector.NewKind("/s", "t", connector.JSONType).Record("1", "", []byte(data))
	e := &event.Event{}
	e.Load(&r)
	return e
}

func TestPatternsMatchEvents(t *testing.T) {
	for _, c := range cases {
		p, err := Compile([]byte(`{"data": ` + c.pattern + `}`))
		require.NoError(t, err, c.pattern)

		for want, list := range map[bool]string{true: c.matches, false: c.misses} {
			for data := range strings.SplitSeq(list, "|") {
				e := load(data)
				assert.Equal(t, want, p.Match(e), "%s on %s", c.pattern, data)
				assert.NoError(t, e.Err())
			}
		}
	}
}

func TestInvalidPatterns(t *testing.T) {
	for _, pattern := range []string{
		`"a"`, `[]`, `{}`, `[[1]]`, `[{}]`, `[{"regex": "a"}]`, `[{"prefix": "a", "suffix": "b"}]`, `[{"prefix-ignore-case": "a"}]`,
		`[{"prefix": 1}]`, `[{"suffix": ["a"]}]`, `[{"equals-ignore-case": ["a"]}]`, `[{"exists": "yes"}]`,
		`[{"wildcard": "a**"}]`, `[{"wildcard": "a\\b"}]`, `[{"cidr": "10.0.0.1"}]`, `[{"cidr": "10.0.0.0/33"}]`,
		`[{"anything-but": []}]`, `[{"anything-but": null}]`, `[{"anything-but": {"prefix": ""}}]`, `[{"anything-but": {"cidr": "::/0"}}]`,
		`[{"numeric": []}]`, `[{"numeric": [">"]}]`, `[{"numeric": [">", "1"]}]`, `[{"numeric": ["!=", 1]}]`,
		`[{"numeric": [">", 1, ">", 2]}]`, `[{"numeric": [">", 2, "<", 1]}]`, `{"$or": [{"a": [1]}]}`, `{"$or": [1, 2]}`,
	} {
		_, err := Compile([]byte(`{"data": {"x": ` + pattern + `}}`))
		assert.Regexp(t, `^data\.x.* is not valid: want `, err, pattern)
	}

	_, err := Compile([]byte(`{"` + strings.Repeat("a.", 100) + `": [1]}`))
	require.ErrorContains(t, err, "nested more than 64 levels")
}

func TestWorkIsLimited(t *testing.T) {
	p, err := Compile([]byte(`{"data": [` + strings.Repeat(`{"wildcard": "*b*"},`, 1000) + `1]}`))
	require.NoError(t, err)

	e := load(`"` + strings.Repeat("a", 1<<20) + `"`)
	p.Match(e)
	require.ErrorContains(t, e.Err(), "too much work")
}

// FuzzMatch checks that no pattern panics, and that neither white space nor $or changes a result.
func FuzzMatch(f *testing.F) {
	for _, c := range cases {
		data, _, _ := strings.Cut(c.matches, "|")
		f.Add(`{"data": `+c.pattern+`}`, data)
	}
	f.Fuzz(func(t *testing.T, pattern, data string) {
		p, err := Compile([]byte(pattern))
		if err != nil {
			return
		}
		matched := p.Match(load(data))

		v, err := rawjson.Parse([]byte(data))
		if err != nil {
			return
		}
		either, err := Compile([]byte(`{"$or": [{"id": ["other"]}, ` + pattern + `]}`))
		require.NoError(t, err)
		require.Equal(t, matched, either.Match(load(string(v.AppendCompact(nil)))))
	})
}

// FuzzDecimal compares with package big.
func FuzzDecimal(f *testing.F) {
	numbers := strings.Fields("0 -0.0 1 1.0 10 1e1 0.01 0.0100 1E-2 -1 -1.5 -15e-1 100.001 10.5 105 0.105e+2")
	for i, a := range numbers {
		for _, b := range numbers[i:] {
			f.Add(a, b)
		}
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		exact := func(text string) *big.Rat {
			v, _ := rawjson.Parse([]byte(text))
			_, exponent, _ := strings.Cut(strings.ToLower(text), "e")
			if v.Kind() != rawjson.Number || len(v.Raw()) != len(text) || len(exponent) > 4 {
				t.Skip()
			}
			r, _ := new(big.Rat).SetString(text)
			return r
		}
		require.Equal(t, exact(a).Cmp(exact(b)), parseDecimal([]byte(a)).compare(parseDecimal([]byte(b))))
	})
}
