package otlp

import "nekoq/services/errs"

// maxDecodedBytes limits the structures of a decoded request. An empty span is 2 bytes on the
// wire and about 200 in memory, so the limit on the body is not enough.
const maxDecodedBytes = 128 << 20

var errTooManyElements = errs.New(errs.TooLarge,
	"body: has so many spans, records or attributes that it would exceed %d bytes when decoded; send smaller batches", maxDecodedBytes)

// measurement describes a request in protobuf.
type measurement struct {
	cost        int // the estimated memory of the decoded request, apart from its strings
	needsRepair bool
}

// measure walks a request without allocating.
func measure(signal Signal, body []byte) (m measurement, err error) {
	err = m.add(rootOf(signal), body)
	return m, err
}

func rootOf(signal Signal) position {
	if signal == Logs {
		return position{message: logsRequest}
	}
	return position{message: tracesRequest}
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
	traceID
	spanID
)

// deprecatedScopes is the field that held spans and records before OTLP 0.15. The decoder still reads it.
const deprecatedScopes = 1000

// schema has the decoded size of each message, with room for growing slices, and its fields that
// allocate or hold an ID, by number.
var schema = [...]struct {
	bytes  int
	fields [16]message
	opaque bool
}{
	scalar:        {opaque: true},
	traceID:       {opaque: true},
	spanID:        {opaque: true},
	tracesRequest: {fields: [16]message{1: resourceSpans}},
	resourceSpans: {bytes: 192, fields: [16]message{1: resource, 2: scopeSpans}},
	scopeSpans:    {bytes: 192, fields: [16]message{1: scope, 2: span}},
	span:          {bytes: 256, fields: [16]message{1: traceID, 2: spanID, 4: spanID, 9: keyValue, 11: event, 13: link}},
	event:         {bytes: 96, fields: [16]message{3: keyValue}},
	link:          {bytes: 112, fields: [16]message{1: traceID, 2: spanID, 4: keyValue}},
	logsRequest:   {fields: [16]message{1: resourceLogs}},
	resourceLogs:  {bytes: 192, fields: [16]message{1: resource, 2: scopeLogs}},
	scopeLogs:     {bytes: 192, fields: [16]message{1: scope, 2: logRecord}},
	logRecord:     {bytes: 192, fields: [16]message{5: anyValue, 6: keyValue, 9: traceID, 10: spanID}},
	resource:      {fields: [16]message{1: keyValue, 3: entityRef}},
	entityRef:     {bytes: 112, fields: [16]message{3: entityKey, 4: entityKey}},
	entityKey:     {bytes: 48, opaque: true},
	scope:         {fields: [16]message{3: keyValue}},
	keyValue:      {bytes: 80, fields: [16]message{2: anyValue}},
	anyValue:      {bytes: 48, fields: [16]message{5: arrayValue, 6: keyValueList}},
	arrayValue:    {bytes: 32, fields: [16]message{1: anyValue}},
	keyValueList:  {bytes: 32, fields: [16]message{1: keyValue}},
}

func (m *measurement) add(p position, b []byte) error {
	if m.cost += schema[p.message].bytes; m.cost > maxDecodedBytes {
		return errTooManyElements
	}
	if p.tooDeep() || p.invalidID(b) {
		m.needsRepair = true
		return nil
	}

	for len(b) > 0 && !schema[p.message].opaque {
		number, content, size, err := nextField(b)
		if err != nil {
			return err
		}
		b = b[size:]

		if inner := p.field(number); inner.message != scalar {
			if err := m.add(inner, content); err != nil {
				return err
			}
		}
	}
	return nil
}
