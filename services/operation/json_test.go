package operation_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/operation"
)

func TestResponseJSONHasEmptyLists(t *testing.T) {
	type node struct {
		Name     string `json:"name,omitempty"`
		Children []node `json:"children,omitempty"`
	}
	text, err := operation.ResponseJSON(&struct {
		Null     []int           `json:"null"`
		Absent   []int           `json:"absent,omitempty"`
		Tree     node            `json:"tree"`
		ByName   map[string]node `json:"by_name"`
		Raw      json.RawMessage `json:"raw"`
		Bytes    []byte          `json:"bytes,omitempty"`
		Pointer  *[]int          `json:"pointer,omitempty"`
		OmitZero []int           `json:"omit_zero,omitzero"`
	}{
		Tree:   node{Name: `"children":}<`, Children: []node{{}, {Name: "b"}}},
		ByName: map[string]node{"a": {}},
		Raw:    json.RawMessage(`{"null":null}`),
	})

	require.NoError(t, err)
	require.JSONEq(t, `{"null": [], "absent": [], "by_name": {"a": {"children": []}}, "raw": {"null": null},
		"tree": {"name": "\"children\":}<", "children": [{"children": []}, {"name": "b", "children": []}]}}`, string(text))
}
