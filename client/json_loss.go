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
	"sync"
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
	// Each loss leaves one of these marks, so most values need no second pass. An empty map leaves the first one too.
	mayLackStruct := bytes.Contains(encoded, []byte("{}")) && mayHoldOpaque(reflect.ValueOf(v), 0)
	if !mayLackStruct && !bytes.Contains(encoded, []byte("\uFFFD")) {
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
	if encodesItself(pointer) {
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

func encodesItself(pointer any) bool {
	switch pointer.(type) {
	case json.Marshaler, jsonv2.MarshalerTo, encoding.TextMarshaler, encoding.TextAppender:
		return true
	}
	return false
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

// maxSearchDepth ends the search in a cycle, which may run through a field that encoding/json leaves out.
const maxSearchDepth = 100

// mayHoldOpaque searches a value for an opaque struct with content, in a fraction of the time that a second encoding
// takes. It may also find one that encoding/json does not write, so only false is certain.
func mayHoldOpaque(value reflect.Value, depth int) bool {
	if depth > maxSearchDepth {
		return true
	}

	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		return mayHoldOpaque(value.Elem(), depth+1)

	case reflect.Slice, reflect.Array:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			return false
		}
		for i := range value.Len() {
			if mayHoldOpaque(value.Index(i), depth+1) {
				return true
			}
		}

	case reflect.Map:
		for entry := value.MapRange(); entry.Next(); {
			if mayHoldOpaque(entry.Value(), depth+1) {
				return true
			}
		}

	case reflect.Struct:
		layout := layoutOf(value.Type())
		for _, i := range layout.fields {
			if mayHoldOpaque(value.Field(i), depth+1) {
				return true
			}
		}
		return layout.isOpaque && !value.IsZero()
	}
	return false
}

// structLayout is what mayHoldOpaque needs of a struct type. It is empty for one that encodes itself.
type structLayout struct {
	isOpaque bool
	fields   []int // the indexes of those that encoding/json may write
}

// structLayouts caches a *structLayout for each reflect.Type.
var structLayouts sync.Map

func layoutOf(structType reflect.Type) *structLayout {
	if cached, ok := structLayouts.Load(structType); ok {
		return cached.(*structLayout)
	}

	layout := &structLayout{}
	if !encodesItself(reflect.New(structType).Interface()) {
		layout.isOpaque = isOpaque(structType)
		for field := range structType.Fields() {
			isVisible := field.IsExported() || field.Anonymous
			if isVisible && field.Tag.Get("json") != "-" {
				layout.fields = append(layout.fields, field.Index[0])
			}
		}
	}

	structLayouts.Store(structType, layout)
	return layout
}
