package fielddiff

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		before, after string
		want          []FieldChange
	}{
		{`{"a":1,"b":null}`, `{"b":null,"a":1}`, nil},
		{`{"a":{"b":[1,{"c":"<"}]}}`, `{"a":{"b":[1,{"c":">"}]}}`, []FieldChange{{"a.b[1].c", `"<"`, `">"`}}},
		{`{"a":[1]}`, `{"a":[1,2],"b":{"c":true}}`, []FieldChange{{"a", "[1]", "[1,2]"}, {"b.c", "", "true"}}},
		{`{"a":null}`, `{"b":{}}`, []FieldChange{{"a", "null", ""}, {"b", "", "{}"}}},
		{`{"a":9007199254740992}`, `{"a":9007199254740993}`, []FieldChange{{"a", "9007199254740992", "9007199254740993"}}},
	} {
		assert.Equal(t, c.want, Compare(json.RawMessage(c.before), json.RawMessage(c.after)), c.after)
	}
}

func TestShortenKeepsTheDifference(t *testing.T) {
	padding := strings.Repeat("é", 1000)
	c := Shorten(Compare(padding+"old"+padding, padding+"new"+padding))[0]
	assert.Regexp(t, `^\.\.\.é{20}oldé{100,200}\.\.\.$`, c.Before)
	assert.Regexp(t, `^\.\.\.é{20}newé{100,200}\.\.\.$`, c.After)
}

func TestDeepValuesAreComparedAsAWhole(t *testing.T) {
	nested := func(leaves string) json.RawMessage {
		return json.RawMessage(strings.Repeat(`{"a":`, 1000) + leaves + strings.Repeat("}", 1000))
	}
	changes := Compare(nested("[1,1]"), nested("[2,2]"))
	assert.Len(t, changes, 1)
	assert.Len(t, changes[0].Path, maxPathBytes+1)
	assert.Contains(t, changes[0].After, "[2,2]")
}

func TestManyChangesCountAsOne(t *testing.T) {
	wide := func(n int) any { return map[string]any{"list": slices.Repeat([]int{n}, maxChanges+1), "other": n} }
	changes := Compare(wide(1), wide(2))
	assert.Len(t, changes, 2)
	assert.Equal(t, []string{"list", "other"}, []string{changes[0].Path, changes[1].Path})
}
