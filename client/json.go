package client

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// NewMessageJSON returns a message whose body is v as compact JSON. As in the other SDKs, a string or a []byte is
// sent unchanged. For [MQ.Enqueue], key is empty.
//
// It fails if encoding/json rejects v, such as NaN or a cycle. It also fails if a part of v would be lost: a string
// that is not UTF-8, or a struct that has its whole content in unexported fields, such as most errors.
func NewMessageJSON(key string, v any) (NewMessage, error) {
	switch v := v.(type) {
	case string:
		return NewMessageOf(key, []byte(v)), nil
	case []byte:
		return NewMessageOf(key, v), nil
	}

	body, err := compactJSON(v)
	if err == nil {
		err = checkNothingLost(v, body)
	}
	if err != nil {
		return NewMessage{}, errs.New(errs.InvalidArgument, "the body has no JSON form: %v; pass bytes to NewMessageOf", err).Wrap(err)
	}
	return NewMessageOf(key, body), nil
}

// HandleJSON returns a handler for a [Subscription] that decodes each body into a T, as [NewMessageJSON] encodes it.
// A message whose body cannot be decoded becomes a dead letter with the reason, and handle does not see it.
// If handle is nil, so is the result, which Subscribe rejects.
//
// Where T has the type any, a number becomes a float64. An integer beyond 2^53 keeps its digits instead: it becomes
// an int64, or else a uint64 or a [json.Number].
func HandleJSON[T any](handle func(context.Context, *Message, T) error) func(context.Context, *Message) error {
	if handle == nil {
		return nil
	}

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
		return unmarshalJSON(body, into)
	}
	return nil
}

var exactIntegers = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(decodeAny)))

// unmarshalJSON is json.Unmarshal, except that it does not round an integer that it stores in an any.
func unmarshalJSON(text []byte, into any) error {
	if !hasLongNumber(text) {
		return json.Unmarshal(text, into)
	}
	return jsonv2.Unmarshal(text, into, exactIntegers)
}

// hasLongNumber reports whether text has as many digits in a row as 2^53.
func hasLongNumber(text []byte) bool {
	digits := 0
	for _, char := range text {
		if char < '0' || char > '9' {
			digits = 0
			continue
		}

		digits++
		if digits == len("9007199254740992") {
			return true
		}
	}
	return false
}

// decodeAny decodes a number. It leaves other values to encoding/json, and also an any that holds a pointer.
func decodeAny(decoder *jsontext.Decoder, into *any) error {
	if decoder.PeekKind() != '0' || reflect.ValueOf(*into).Kind() == reflect.Pointer {
		return errors.ErrUnsupported
	}

	token, err := decoder.ReadValue()
	if err != nil {
		return err
	}
	*into, err = parseNumber(string(token))
	return err
}

// parseNumber returns a float64, unless text is an integer beyond 2^53.
func parseNumber(text string) (any, error) {
	float, err := strconv.ParseFloat(text, 64)
	if math.Abs(float) < 1<<53 || strings.ContainsAny(text, ".eE") {
		return float, err
	}

	if signed, err := strconv.ParseInt(text, 10, 64); err == nil {
		return signed, nil
	}
	if unsigned, err := strconv.ParseUint(text, 10, 64); err == nil {
		return unsigned, nil
	}

	// Go and JavaScript write floats below 1e21 without an exponent, and such a float must come back as one.
	if math.Abs(float) < 1e21 && strconv.FormatFloat(float, 'f', -1, 64) == text {
		return float, nil
	}
	return json.Number(text), nil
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
