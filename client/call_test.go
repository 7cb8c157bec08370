package client

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"

	mqapi "nekoq/mq/api"
)

func TestRequestsMustBeUTF8(t *testing.T) {
	requests := func(text string) []any {
		return []any{
			&struct{ Name string }{text},
			&struct{ Labels map[string]int }{map[string]int{text: 1}},
			&struct{ Headers mqapi.Headers }{mqapi.Headers{{Name: text}}},
			&struct{ Headers mqapi.Headers }{mqapi.Headers{{Name: "a", Value: text}}},
			&[]any{text, []byte("\xff"), json.RawMessage(`"\ud83d"`)},
		}
	}

	for _, req := range requests("a\xff") {
		_, err := encodeRequest(req)
		assert.ErrorContains(t, err, "not valid UTF-8", "%+v", req)
	}
	for _, req := range requests("\ufffd and \\ufffd") {
		_, err := encodeRequest(req)
		assert.NoError(t, err, "%+v", req)
	}
}
