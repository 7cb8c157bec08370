package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"nekoq/services/errs"
)

// NewMessageJSON returns a message whose body is v as compact JSON. As in the other SDKs, a string or a []byte is
// sent unchanged. It fails if encoding/json rejects v, such as NaN or a cycle. For [MQ.Enqueue], key is empty.
func NewMessageJSON(key string, v any) (NewMessage, error) {
	switch v := v.(type) {
	case string:
		return NewMessageOf(key, []byte(v)), nil
	case []byte:
		return NewMessageOf(key, v), nil
	}

	body, err := compactJSON(v)
	if err != nil {
		return NewMessage{}, errs.New(errs.InvalidArgument, "the body has no JSON form: %v; pass bytes to NewMessageOf", err).Wrap(err)
	}
	return NewMessageOf(key, body), nil
}

// HandleJSON returns a handler for a [Subscription] that decodes each body into a T, as [NewMessageJSON] encodes it.
// A message whose body cannot be decoded becomes a dead letter with the reason, and handle does not see it.
func HandleJSON[T any](handle func(context.Context, *Message, T) error) func(context.Context, *Message) error {
	return func(ctx context.Context, m *Message) error {
		var body T
		if err := decodeBody(m.Bytes(), &body); err != nil {
			return Reject(fmt.Errorf("cannot decode the body: %w", err))
		}
		return handle(ctx, m, body)
	}
}

func decodeBody(body []byte, into any) error {
	switch into := into.(type) {
	case *string:
		*into = string(body)
	case *[]byte:
		*into = body
	default:
		return json.Unmarshal(body, into)
	}
	return nil
}

// compactJSON encodes a message body or a job's result. Like the other SDKs, it does not escape <, > and &.
func compactJSON(v any) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(encoded.Bytes(), []byte("\n")), nil
}
