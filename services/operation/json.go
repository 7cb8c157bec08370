package operation

import (
	"bytes"
	"encoding/json"
	"reflect"

	"nekoq/services/internal/shape"
)

// ValuesByName marks a slice type that is encoded as a JSON object, whose values are strings or lists of strings.
type ValuesByName interface{ ValuesByName() }

// ResponseJSON encodes a response for REST clients. An empty list is [], never null or absent, unless
// its field is a pointer or has the option omitzero. A response whose method Unchanged reports true
// carries no contents, and gets no lists that would say that they are empty.
func ResponseJSON(response any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(response); err != nil {
		return nil, err
	}

	text := bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	if u, ok := response.(interface{ Unchanged() bool }); response == nil || (ok && u.Unchanged()) {
		return text, nil
	}
	return shape.Of(reflect.TypeOf(response)).FillLists(text), nil
}
