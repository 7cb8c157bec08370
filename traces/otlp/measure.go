package otlp

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protowire"

	"nekoq/services/errs"
)

const (
	// maxDecodedBytes limits the structures of a decoded request. An empty span is 2 bytes on the
	// wire and about 200 in memory, so the limit on the body is not enough.
	maxDecodedBytes = 128 << 20
	// maxDepth limits nested messages, or nested objects and arrays. It leaves attribute values at
	// least 20 levels.
	maxDepth = 96
	// jsonElementBytes is the cost of the largest message, since JSON is measured without its schema.
	jsonElementBytes = 256
)

var (
	errTooManyElements = errs.New(errs.TooLarge,
		"body: has so many spans, records or attributes that it would exceed %d bytes when decoded; send smaller batches", maxDecodedBytes)
	errTooDeep = errs.New(errs.InvalidArgument, "body: nested more than %d levels deep; flatten the attribute values", maxDepth)
)

// measure estimates the memory of the decoded request, apart from its strings. It allocates nothing.
func measure(signal Signal, format Format, body []byte) (cost int, err error) {
	if format == JSON {
		return measureJSON(body)
	}

	root := tracesRequest
	if signal == Logs {
		root = logsRequest
	}
	return cost, measureMessage(root, body, 1, &cost)
}

// message is a type of the OTLP schema.
type message uint8

const (
	scalar message = iota // or an unknown field, which the decoder skips
	tracesRequest
	resourceSpans
	scopeSpans
	span
	event
	link
	logsRequest
	resourceLogs
	scopeLogs
	logRecord
	resource
	entityRef
	entityKey
	scope
	keyValue
	anyValue
	arrayValue
	keyValueList
)

// deprecatedScopes is the field that held spans and records before OTLP 0.15. The decoder still reads it.
const deprecatedScopes = 1000

// schema has the decoded size of each message, with room for growing slices, and its fields that
// allocate, by number.
var schema = [...]struct {
	bytes  int
	fields [16]message
	opaque bool
}{
	tracesRequest: {fields: [16]message{1: resourceSpans}},
	resourceSpans: {bytes: 192, fields: [16]message{1: resource, 2: scopeSpans}},
	scopeSpans:    {bytes: 192, fields: [16]message{1: scope, 2: span}},
	span:          {bytes: 256, fields: [16]message{9: keyValue, 11: event, 13: link}},
	event:         {bytes: 96, fields: [16]message{3: keyValue}},
	link:          {bytes: 112, fields: [16]message{4: keyValue}},
	logsRequest:   {fields: [16]message{1: resourceLogs}},
	resourceLogs:  {bytes: 192, fields: [16]message{1: resource, 2: scopeLogs}},
	scopeLogs:     {bytes: 192, fields: [16]message{1: scope, 2: logRecord}},
	logRecord:     {bytes: 192, fields: [16]message{5: anyValue, 6: keyValue}},
	resource:      {fields: [16]message{1: keyValue, 3: entityRef}},
	entityRef:     {bytes: 112, fields: [16]message{3: entityKey, 4: entityKey}},
	entityKey:     {bytes: 48, opaque: true},
	scope:         {fields: [16]message{3: keyValue}},
	keyValue:      {bytes: 80, fields: [16]message{2: anyValue}},
	anyValue:      {bytes: 48, fields: [16]message{5: arrayValue, 6: keyValueList}},
	arrayValue:    {bytes: 32, fields: [16]message{1: anyValue}},
	keyValueList:  {bytes: 32, fields: [16]message{1: keyValue}},
}

func measureMessage(m message, b []byte, depth int, cost *int) error {
	if *cost += schema[m].bytes; *cost > maxDecodedBytes {
		return errTooManyElements
	}
	if depth > maxDepth {
		return errTooDeep
	}

	for len(b) > 0 && !schema[m].opaque {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 || kind == protowire.StartGroupType {
			return malformed("invalid protobuf tag")
		}
		b = b[n:]

		var value []byte
		if kind == protowire.BytesType {
			value, n = protowire.ConsumeBytes(b)
		} else {
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return malformed("truncated or invalid protobuf field")
		}
		b = b[n:]

		if number == deprecatedScopes && (m == resourceSpans || m == resourceLogs) {
			number = 2
		}
		if fields := &schema[m].fields; int(number) < len(fields) && fields[number] != scalar {
			if err := measureMessage(fields[number], value, depth+1, cost); err != nil {
				return err
			}
		}
	}
	return nil
}

func measureJSON(b []byte) (cost int, err error) {
	// Each element of an array follows one of these bytes. Those within strings count too: after a
	// value of the wrong type the decoder goes on, and can take the content of a string for an array.
	cost = (bytes.Count(b, []byte(",")) + bytes.Count(b, []byte("["))) * jsonElementBytes
	if cost > maxDecodedBytes {
		return 0, errTooManyElements
	}

	for i, depth, quoted := 0, 0, false; i < len(b); i++ {
		switch c := b[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\':
			i++
		case quoted:
		case c == '}' || c == ']':
			depth--
		case c == '{' || c == '[':
			if depth++; depth > maxDepth {
				return 0, errTooDeep
			}
		}
	}

	if !json.Valid(b) {
		return 0, malformed(json.Unmarshal(b, &struct{}{}).Error())
	}
	return cost, nil
}
