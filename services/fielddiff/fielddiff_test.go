package fielddiff

import (
	"encoding/json"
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
