package shape_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/internal/shape"
)

type header struct {
	Name  string `maxBytes:"4"`
	Value string `maxBytes:"4"`
}

type headers []header

func (headers) ValuesByName() {}

type order struct {
	Name    string              `json:"name" maxBytes:"8"`
	Data    []byte              `json:"data" maxBytes:"4" setting:"shop.max_bytes"`
	Tags    *[]string           `json:"tags" maxCount:"2" maxBytes:"3"`
	Labels  map[string]string   `json:"labels" maxCount:"3" maxKeyBytes:"2" maxBytes:"4" maxTotalBytes:"10"`
	Groups  map[string][]string `json:"groups" maxCount:"1000" maxKeyBytes:"4" maxBytes:"1"`
	Headers headers             `json:"headers" maxCount:"3"`
	With    json.RawMessage     `json:"with" maxBytes:"16"`
	At      time.Time           `json:"at"`
	Count   int                 `json:"count"`
	Next    *order              `json:"next" maxDepth:"2"`
}

var orders = shape.Of(reflect.TypeFor[order]())

const fullOrder = `{"name":"\u00e4\"\ud83d\ude00x", "data":"MTIzNA==", "tags":["abc",null], "labels":{"ab":"1234","c":"123"},
	"with":{"a":[1,"]"]}, "at":"2026-01-01T00:00:00Z", "count":-1, "next":{"next":{"next":null}}}`

func TestScanAndCheckAgree(t *testing.T) {
	var manyGroups []string
	for i := range 401 {
		manyGroups = append(manyGroups, `"`+string(rune('Ā'+i))+`":[`+strings.Repeat(`"",`, 999)+`""]`)
	}

	for _, c := range []struct{ text, want string }{
		{fullOrder, ""},
		{`{"name":"123456789"}`, "name: 9 bytes are over the limit of 8"},
		{`{"name":"\ud83d\ude00\ud83d\ude00\n"}`, "name: 9 bytes"},
		{`{"NAME":"123456789"}`, "name: 9 bytes"},
		{`{"tag\u017f":["a","b","c","d"]}`, "tags: 4 items are over the limit of 2"},
		{`{"tags":["a","bcde"]}`, "tags[1]: 4 bytes"},
		{`{"data":"MTIzNDU="}`, "data: 5 bytes are over the limit of 4; shorten it (shop.max_bytes may set a lower limit)"},
		{`{"labels":{"abc":""}}`, "labels: 3 bytes in a key"},
		{`{"labels":{"a":"12345"}}`, "labels.a: 5 bytes"},
		{`{"labels":{"a":"","b":"","c":"","d":"","e":""}}`, "labels: 5 items"},
		{`{"labels":{"ab":"1234","cd":"123"}}`, "labels: 11 bytes in total"},
		{`{"with":[1,2,3,4,5,6,7,8]}`, "with: 17 bytes"},
		{`{"next":{"next":{"next":{}}}}`, "next.next.next: it is nested deeper than the limit of 2"},
		{`{"groups":{` + strings.Join(manyGroups, ",") + `}}`, "items in all lists and maps of the request are over the limit of 400000"},
	} {
		var decoded order
		require.NoError(t, json.Unmarshal([]byte(c.text), &decoded))
		for _, err := range []error{orders.Scan([]byte(c.text)), orders.Check(&decoded)} {
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		}
	}
}

func TestPairsCountEachValue(t *testing.T) {
	require.NoError(t, orders.Scan([]byte(`{"headers":{"a":["1","2"],"b":"3"}}`)))
	require.ErrorContains(t, orders.Scan([]byte(`{"headers":{"a":["1","2","3"],"b":"4"}}`)), "headers: 4 items")
	require.ErrorContains(t, orders.Check(&order{Headers: headers{{"a", "12345"}}}), "headers.a: 5 bytes")
}

// A little mismatched input is left for the decoder to report. A large amount must not reach the decoder.
func TestScanLimitsMismatchedInput(t *testing.T) {
	require.NoError(t, orders.Scan([]byte(`{"nmae":[{}],"count":"1","name":"a","name":"b"}`)))

	many := "[" + strings.Repeat("{},", 2000) + "{}]"
	for want, text := range map[string]string{
		"unknown_field: nmae: unknown field; did you mean name?": `{"nmae":` + many + `}`,
		"unknown_field: x: unknown field":                        `{` + strings.Repeat(`"x":0,`, 2000) + `"x":0}`,
		"invalid_argument: name: want a string":                  `{"name":` + many + `}`,
		"invalid_argument: count: want a number":                 `{"count":` + strings.Repeat("1", 5000) + `}`,
		"invalid_argument: request: want an object":              strings.Repeat("[", 1<<20),
		"invalid_argument: tags: it is given more than once":     `{` + strings.Repeat(`"Tags":["a"],`, 2000) + `"tags":[]}`,
	} {
		require.ErrorContains(t, orders.Scan([]byte(text)), want)
	}
}

func TestWithinLimitsNothingIsAllocated(t *testing.T) {
	text, value := []byte(fullOrder), &order{Name: "a", Headers: headers{{"a", "b"}}, Next: &order{}}
	require.Zero(t, testing.AllocsPerRun(10, func() { _ = orders.Scan(text) }))
	require.Zero(t, testing.AllocsPerRun(10, func() { _ = orders.Check(value) }))
}

func TestOutlineLeavesOutRawValues(t *testing.T) {
	outline, err := orders.Outline([]byte(`{"with": [1,2], "next":{"with":"x"}}`))
	require.NoError(t, err)
	require.Equal(t, `{"with": {}, "next":{"with":{}}}`, string(outline))
}

func TestOutlineKeepsOnlyTheTextsThatHaveARule(t *testing.T) {
	type note struct {
		Text  string            `json:"text" maxBytes:"8"`
		Data  []byte            `json:"data" maxBytes:"8"`
		Tags  map[string]string `json:"tags" maxCount:"1" maxKeyBytes:"8" maxBytes:"8"`
		State string            `json:"state" enum:"on,off"`
		Code  string            `json:"code" maxBytes:"8" pattern:"^[a-z]+$"`
		At    time.Time         `json:"at"`
	}
	const kept = `"state":"on","code":"ab","at":"2026-01-01T00:00:00Z"}`

	outline, err := shape.Of(reflect.TypeFor[note]()).Outline([]byte(`{"text":"a\"b","data":"MQ==","tags":{"k":"v"},` + kept))
	require.NoError(t, err)
	require.Equal(t, `{"text":"","data":"","tags":{"k":""},`+kept, string(outline))
}

func TestStoredRaisesLimits(t *testing.T) {
	type Named struct {
		Name string `json:"name" maxBytes:"8"`
	}
	type removal struct {
		Named `stored:"10"`
	}
	s := shape.Of(reflect.TypeFor[removal]())
	require.NoError(t, s.Scan([]byte(`{"name":"1234567890"}`)))
	require.True(t, errs.Has(s.Scan([]byte(`{"name":"12345678901"}`)), errs.InvalidArgument))
}

func TestUnlimited(t *testing.T) {
	type tree struct {
		Labels   map[string]string `maxCount:"1"`
		Children []tree
	}
	require.Empty(t, orders.Unlimited())
	require.ElementsMatch(t, []string{
		"shape_test.tree.Labels has no tag maxKeyBytes", "shape_test.tree.Labels has no tag maxBytes",
		"shape_test.tree.Children has no tag maxCount", "shape_test.tree.Children has no tag maxDepth",
	}, shape.Of(reflect.TypeFor[tree]()).Unlimited())
}

// Scan gets through any input, and rejects no request that is within its limits.
func FuzzScan(f *testing.F) {
	for i := range len(fullOrder) + 1 {
		f.Add([]byte(fullOrder[:i]))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		_, _ = orders.Outline(text)

		var decoded order
		if json.Unmarshal(text, &decoded) != nil || decoded.Headers != nil {
			return
		}
		again, err := json.Marshal(&decoded)
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(again, &decoded))
		require.Equal(t, orders.Check(&decoded) == nil, orders.Scan(again) == nil)
	})
}
