package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"nekoq/internal/jsonerr"
	"nekoq/services/errs"
	"nekoq/services/internal/shape"
)

// DecodeJSON decodes one JSON value into in, a pointer to a struct. It rejects unknown fields, values of
// the wrong type and values over their declared limits, and names the field in the error. An empty
// request leaves in unchanged.
func DecodeJSON(req []byte, in any) error {
	if len(bytes.TrimSpace(req)) == 0 {
		return nil
	}
	if err := shape.Of(reflect.TypeOf(in).Elem()).Scan(req); err != nil {
		return err
	}

	dec := json.NewDecoder(bytes.NewReader(req))
	dec.DisallowUnknownFields()
	if err := dec.Decode(in); err != nil {
		return jsonError(jsonerr.Refine(err, req, in), reflect.TypeOf(in).Elem())
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errs.New(errs.InvalidArgument, "the request contains more than one JSON value")
	}
	return nil
}

func jsonError(err error, t reflect.Type) error {
	if te, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		field := cmp.Or(te.Field, "request")
		return errs.New(errs.InvalidArgument, "%s: a JSON %s is not valid: want %s", field, te.Value, jsonKind(te.Type)).
			With(errs.Detail{Field: field, Value: te.Value, Limit: jsonKind(te.Type)}).Wrap(err)
	}
	// encoding/json has no error type for an unknown field. A test pins the text.
	if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		name = strings.Trim(name, `"`)
		d := errs.Detail{Field: name, Help: "known fields: " + strings.Join(jsonFields(t), ", ")}
		return errs.New(errs.UnknownField, "%s: unknown field (%s)", name, d.Help).With(d)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errs.New(errs.InvalidArgument, "the request is not valid JSON: unexpected end of input").Wrap(err)
	}
	return errs.New(errs.InvalidArgument, "the request is not valid JSON: %s", err).Wrap(err)
}

func jsonKind(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "a string"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return fmt.Sprintf("a %d-bit integer", t.Bits())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return fmt.Sprintf("a non-negative %d-bit integer", t.Bits())
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice, reflect.Array:
		return "an array"
	case reflect.Pointer:
		return jsonKind(t.Elem())
	}
	return "an object"
}

// jsonFields returns the JSON field names of a struct in declaration order. Nested fields have dotted paths.
func jsonFields(t reflect.Type) []string {
	const maxDepth = 4
	return appendJSONFields(nil, "", t, maxDepth)
}

func appendJSONFields(names []string, path string, t reflect.Type, depth int) []string {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || depth == 0 {
		return names
	}

	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "-" || !f.IsExported() || (f.Anonymous && name == "") {
			continue
		}
		name = cmp.Or(name, f.Name)

		names = append(names, path+name)
		if !f.Type.Implements(unmarshalerType) && !reflect.PointerTo(f.Type).Implements(unmarshalerType) {
			names = appendJSONFields(names, path+name+".", f.Type, depth-1)
		}
	}
	return names
}

// unmarshalerType identifies types with custom decoding, such as time.Time, whose fields are not listed.
var unmarshalerType = reflect.TypeFor[json.Unmarshaler]()
