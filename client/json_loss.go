package client

import (
	"bytes"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"unicode/utf8"
)

var findLosses = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.WithMarshalers(jsonv2.MarshalToFunc(failOnLoss)))

// lossError names a part of a value that encoding/json would drop or change without an error.
type lossError struct {
	path jsontext.Pointer
	what string
}

func (e *lossError) Error() string {
	if e.path == "" {
		return "it is " + e.what
	}
	return fmt.Sprintf("%s is %s", e.path, e.what)
}

// checkNothingLost fails if encoded, the JSON of v, lacks a part of v.
func checkNothingLost(v any, encoded []byte) error {
	// Each loss leaves one of these marks, so most values need no second pass.
	if !bytes.Contains(encoded, []byte("{}")) && !bytes.Contains(encoded, []byte("\uFFFD")) {
		return nil
	}

	err := jsonv2.MarshalWrite(io.Discard, v, findLosses)
	if loss, isLoss := errors.AsType[*lossError](err); isLoss {
		return loss
	}
	return err
}

// failOnLoss gets a pointer to each part of a value that encoding/json writes.
func failOnLoss(encoder *jsontext.Encoder, pointer any) error {
	switch pointer.(type) {
	case json.Marshaler, jsonv2.MarshalerTo, encoding.TextMarshaler, encoding.TextAppender:
		return encoder.WriteToken(jsontext.String("")) // its method has run, and may not work twice
	}

	what := describeLoss(pointer)
	if what == "" {
		return errors.ErrUnsupported // continues with the usual encoding
	}

	// The encoder's path is that of the last token, which in an array would be the previous element.
	if err := encoder.WriteToken(jsontext.String("")); err != nil {
		return err
	}
	return &lossError{path: encoder.StackPointer(), what: what}
}

// describeLoss returns "" if encoding/json keeps the value itself. Its fields and elements are checked later.
func describeLoss(pointer any) string {
	value := reflect.ValueOf(pointer).Elem()
	if value.Kind() == reflect.String && !utf8.ValidString(value.String()) {
		return "a string that is not valid UTF-8 (use a []byte, or strings.ToValidUTF8)"
	}

	// A zero value, such as an unlocked mutex, is decoded as it was sent.
	if value.Kind() != reflect.Struct || !isOpaque(value.Type()) || value.IsZero() {
		return ""
	}
	if _, isError := pointer.(error); isError {
		return fmt.Sprintf("an error of type %s (use the text of its Error method)", value.Type())
	}
	return fmt.Sprintf(`a %s, which has no exported fields (export them, or leave it out with the tag json:"-")`, value.Type())
}

// isOpaque reports whether a struct has no field that encoding/json writes, and no tag which says that this is meant.
func isOpaque(structType reflect.Type) bool {
	for field := range structType.Fields() {
		if field.IsExported() || field.Anonymous || field.Tag.Get("json") == "-" {
			return false
		}
	}
	return true
}
