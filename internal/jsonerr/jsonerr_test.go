package jsonerr

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type custom bool

func (c *custom) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*bool)(c)) }

type embedded struct{ Count int }

type request struct {
	embedded
	ID     uint64             `json:"id,string"`
	At     *time.Time         `json:"at"`
	Bytes  []byte             `json:"bytes"`
	Custom custom             `json:"custom"`
	List   []*request         `json:"list"`
	Map    map[string]request `json:"map"`
}

func decode(text string) error {
	var r request
	return Refine(json.Unmarshal([]byte(text), &r), []byte(text), &r)
}

func TestMismatchNamesFieldAndType(t *testing.T) {
	for _, c := range []struct{ text, field, kind string }{
		{`[]`, "", "struct"},
		{`{"count":"x"}`, "Count", "int"},
		{`{"custom":1,"count":"x"}`, "custom", "bool"},
		{`{"list":[{"id":"1"},{"custom":1}]}`, "list.custom", "bool"},
		{`{"map":{"a.b/c":{"list":[1]}}}`, "map.list", "struct"},
		{`{"id":1}`, "id", "string"},
		{`{"id":"-1"}`, "id", "uint64"},
		{`{"at":1}`, "at", "string"},
	} {
		var mismatch *json.UnmarshalTypeError
		require.ErrorAs(t, decode(c.text), &mismatch, c.text)
		assert.Equal(t, c.field, mismatch.Field, c.text)
		assert.Equal(t, c.kind, mismatch.Type.Kind().String(), c.text)
	}
}

func TestMismatchTruncatesALongNumber(t *testing.T) {
	var mismatch *json.UnmarshalTypeError
	require.ErrorAs(t, decode(`{"count":`+strings.Repeat("9", 1000)+`}`), &mismatch)
	assert.Equal(t, "number "+strings.Repeat("9", 57)+"…", mismatch.Value)
}

func TestOtherErrorsAreNoMismatch(t *testing.T) {
	assert.NoError(t, decode(`{}`))
	assert.IsType(t, &json.SyntaxError{}, decode(`{`))
	assert.Equal(t, base64.CorruptInputError(1), decode(`{"bytes":"a b"}`))
}

func TestOffsetIsStartOfCharacter(t *testing.T) {
	for text, want := range map[string]int{``: 0, `{"a":`: 4, `{"a":x}`: 5, `{"a":“x”}`: 5, "[1,\n]": 4} {
		var syntax *json.SyntaxError
		require.ErrorAs(t, decode(text), &syntax, text)
		assert.Equal(t, want, Offset(syntax, []byte(text)), text)
	}
}
