package cloudevents

import (
	"encoding/json"
	"maps"
	"mime"
	"slices"
	"strings"
	"unicode/utf8"

	"nekoq/mq/api"
)

// TypesHeader preserves the types that binary mode would lose, such as "count=integer,data=binary". It
// lists only types that differ from the default.
const TypesHeader = "nekoq-attribute-types"

// The types of attributes, whose default is a string.
const (
	typeBoolean = "boolean"
	typeInteger = "integer"
)

// The types of data.
const (
	typeNone   = ""
	typeJSON   = "json"   // a JSON value in data
	typeText   = "text"   // a string in data
	typeBinary = "binary" // data_base64
)

func isTypesHeader(h api.Header) bool { return h.Name == TypesHeader }

func typesOf(h api.Headers) map[string]string {
	if h.Get(TypesHeader) == "" {
		return nil
	}
	types := map[string]string{}
	for pair := range strings.SplitSeq(h.Get(TypesHeader), ",") {
		name, kind, _ := strings.Cut(pair, "=")
		types[name] = kind
	}
	return types
}

func appendTypes(h api.Headers, types map[string]string) api.Headers {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(types)) {
		pairs = append(pairs, name+"="+types[name])
	}
	if len(pairs) == 0 {
		return h
	}
	return append(h, api.Header{Name: TypesHeader, Value: strings.Join(pairs, ",")})
}

// dataType returns how the JSON format carries data. Any publisher can write the types header, so
// the declared type applies only where it fits the data.
func dataType(declared, contentType string, data []byte) string {
	switch {
	case declared == typeBinary || !utf8.Valid(data):
		return typeBinary
	case declared == typeText && !isJSONType(contentType):
		return typeText
	case declared == typeJSON && (len(data) == 0 || json.Valid(data)):
		return typeJSON
	case len(data) == 0:
		return typeNone
	case isJSONType(contentType) && json.Valid(data):
		return typeJSON
	case isTextType(contentType):
		return typeText
	}
	return typeBinary
}

// markUntypedData marks the data of a binary-mode event as binary if it parses as JSON but has no content
// type. Such data is opaque, whereas the JSON format would declare it to be JSON.
func markUntypedData(h api.Headers, data []byte) api.Headers {
	if contentTypeOf(h) != "" || h.Get(TypesHeader) != "" || !isJSONValue(data) {
		return h
	}
	return appendTypes(h, map[string]string{"data": typeBinary})
}

// impliedContentType returns the content type that binary mode must send for an event that has none:
// application/json for JSON data, and "" otherwise.
func impliedContentType(h api.Headers, data []byte) string {
	if len(data) > 0 && dataType(typesOf(h)["data"], "", data) == typeJSON {
		return "application/json"
	}
	return ""
}

func isJSONValue(data []byte) bool { return json.Valid(data) && utf8.Valid(data) }

// isJSONType reports whether a content type declares JSON, which is the default.
func isJSONType(contentType string) bool {
	kind := MediaType(contentType)
	return kind == "" || strings.HasSuffix(kind, "/json") || strings.HasSuffix(kind, "+json")
}

// isTextType reports whether a content type declares text in UTF-8, other than JSON.
func isTextType(contentType string) bool {
	if isJSONType(contentType) {
		return false
	}
	if _, params, _ := mime.ParseMediaType(contentType); params["charset"] != "" {
		return strings.EqualFold(params["charset"], "utf-8") || strings.EqualFold(params["charset"], "us-ascii")
	}

	kind := MediaType(contentType)
	subtype := kind[strings.LastIndexAny(kind, "/+")+1:]
	textSubtypes := []string{"xml", "yaml", "x-yaml", "toml", "javascript", "x-ndjson", "graphql", "sql", "x-www-form-urlencoded"}
	return strings.HasPrefix(kind, "text/") || slices.Contains(textSubtypes, subtype)
}
