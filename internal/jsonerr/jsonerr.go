// Package jsonerr prepares the errors of encoding/json for messages to users.
//
// It holds no state.
package jsonerr

import (
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
)

// Offset returns the index in text of the character at which json.Unmarshal has failed. The error's own
// offset is that of its end.
func Offset(err *json.SyntaxError, text []byte) int {
	end := min(int(err.Offset), len(text))
	_, size := utf8.DecodeLastRune(text[:end])
	return end - size
}

// maxValueBytes limits the description of a mismatched value, which has all digits of a number.
const maxValueBytes = 64

// Refine corrects a *json.UnmarshalTypeError from decoding text into the pointer v, and returns other
// errors unchanged:
//   - Field is the path of declared names, without list indexes and map keys. It is also set for the error
//     of an UnmarshalJSON method.
//   - Type is string if a time or a field with the option ",string" got something else.
//   - Value is truncated if it is long.
//   - Invalid base64 is a base64.CorruptInputError, because a string is the right type.
func Refine(err error, text []byte, v any) error {
	if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
		return corrupt
	}
	mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}

	refined := *mismatch
	if len(refined.Value) > maxValueBytes {
		refined.Value = strings.ToValidUTF8(refined.Value[:maxValueBytes], "") + "…"
	}

	// Only the errors of version 2 always have a position.
	root := reflect.TypeOf(v).Elem()
	again := jsonv2.Unmarshal(text, reflect.New(root).Interface(), json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	located, ok := errors.AsType[*jsonv2.SemanticError](again)
	if !ok {
		return &refined
	}

	path, quoted := fieldPath(root, located.JSONPointer)
	refined.Field = strings.Join(path, ".")

	wantsString := quoted || mismatch.Type == reflect.TypeFor[time.Time]()
	if wantsString && located.JSONKind != '"' {
		refined.Type = reflect.TypeFor[string]()
	}
	return &refined
}

// fieldPath returns the names of the struct fields along pointer, and whether the last has the option ",string".
func fieldPath(t reflect.Type, pointer jsontext.Pointer) (path []string, quoted bool) {
	for token := range pointer.Tokens() {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}

		switch t.Kind() {
		case reflect.Slice, reflect.Array, reflect.Map:
			t = t.Elem()
		case reflect.Struct:
			field, ok := findField(t, token)
			if !ok {
				return path, false
			}
			path = append(path, jsonName(field))
			quoted = strings.Contains(field.Tag.Get("json"), ",string")
			t = field.Type
		}
	}
	return path, quoted
}

// findField ignores case, as encoding/json does.
func findField(t reflect.Type, name string) (reflect.StructField, bool) {
	for _, field := range reflect.VisibleFields(t) {
		inlined := field.Anonymous && field.Tag.Get("json") == ""
		if field.IsExported() && !inlined && strings.EqualFold(jsonName(field), name) {
			return field, true
		}
	}
	return reflect.StructField{}, false
}

func jsonName(field reflect.StructField) string {
	if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
		return name
	}
	return field.Name
}
