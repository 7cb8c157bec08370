// Package event shows a record to steps as a CloudEvent in the JSON format. For common records it reads
// the members from the headers and the data, and does not build the event.
package event

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"nekoq/mq/cloudevents"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
)

// maxWork bounds what patterns and paths may do with one event, to roughly a second. A unit is a value
// that is visited or a byte that is compared.
const maxWork = 1 << 27

var errTooMuchWork = errors.New("the record takes too much work: use fewer conditions or paths, or smaller records")

// Event is a view of one record at a time. The zero value is ready for Load.
//
// Its errors are sticky: after one, members are missing and the caller must discard its result.
type Event struct {
	// Scratch is a buffer that steps reuse from record to record.
	Scratch []byte

	record      connector.Record
	parser      rawjson.Parser
	texts       []byte                   // attributes as JSON
	long        map[string]rawjson.Value // attributes that are too long to copy for each lookup
	data, whole rawjson.Value
	work        int
	err         error
}

// Load shows another record, and invalidates all values of the previous one.
func (e *Event) Load(r *connector.Record) {
	e.parser.Reset()
	e.record, e.texts, e.work, e.err = *r, e.texts[:0], 0, nil
	e.data, e.whole, e.long = rawjson.Value{}, rawjson.Value{}, nil

	const maxKeptBytes = 2 << 20
	if cap(e.texts)+cap(e.Scratch) > maxKeptBytes {
		e.texts, e.Scratch = nil, nil
	}
}

// Work returns what has been spent on the record.
func (e *Event) Work() int { return e.work }

// Err returns why the record is bad.
func (e *Event) Err() error { return e.err }

// Spend accounts for work, and reports whether the caller may go on.
func (e *Event) Spend(work int) bool {
	if e.work += work; e.work > maxWork && e.err == nil {
		e.err = errTooMuchWork
	}
	return e.err == nil
}

// Member returns an attribute, data or data_base64.
func (e *Event) Member(name string) rawjson.Value {
	switch {
	case !e.Spend(len(e.record.Headers)):
		return rawjson.Value{}
	case name == "data":
		return e.loadData()
	case name == "data_base64":
		return e.build().Member(name)
	case strings.ContainsFunc(name, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }):
		return rawjson.Value{}
	}

	value, ok := e.attribute(name)
	if !ok {
		return rawjson.Value{}
	}
	if value == "" || e.hasTypes() || !utf8.ValidString(value) {
		return e.build().Member(name)
	}
	return e.parseAttribute(name, value)
}

func (e *Event) parseAttribute(name, value string) rawjson.Value {
	const maxCopiedBytes = 128
	if len(value) <= maxCopiedBytes {
		return e.parseString(value)
	}

	if e.long == nil {
		e.long = map[string]rawjson.Value{}
	}
	e.Spend(len(value))
	if e.long[name].Kind() == rawjson.Missing {
		e.long[name] = e.parseString(value)
	}
	return e.long[name]
}

// Whole returns the event as an object.
func (e *Event) Whole() rawjson.Value {
	e.loadData()
	if e.err != nil {
		return rawjson.Value{}
	}
	return e.build()
}

func (e *Event) loadData() rawjson.Value {
	if e.data.Kind() != rawjson.Missing {
		return e.data
	}

	data := e.record.Data
	contentType, _ := e.attribute("datacontenttype")
	if len(data) > 0 && declaresJSON(contentType) {
		// The JSON format would carry invalid JSON as data_base64, and a filter would drop it unnoticed.
		value, err := e.parser.Parse(data)
		if err != nil {
			e.err = fmt.Errorf("the data is not valid JSON: %w", err)
			return rawjson.Value{}
		}
		e.data = value
	} else if len(data) > 0 && isPlainText(contentType) && utf8.Valid(data) {
		e.data = e.parseString(string(data))
	}

	if e.data.Kind() == rawjson.Missing || e.hasTypes() {
		e.data = e.build().Member("data")
	}
	return e.data
}

// build is the slow route, which leaves all decisions to package cloudevents.
func (e *Event) build() rawjson.Value {
	if e.whole.Kind() == rawjson.Missing && e.err == nil {
		var err error
		if e.whole, err = e.parser.Parse(e.record.JSON()); err != nil {
			e.err = fmt.Errorf("the event is not valid JSON: %w", err)
		}
	}
	return e.whole
}

func (e *Event) parseString(text string) rawjson.Value {
	// Each lookup keeps its copy until the next Load, so copies cost more than comparisons.
	if !e.Spend(4 * len(text)) {
		return rawjson.Value{}
	}
	start := len(e.texts)
	e.texts = rawjson.AppendString(e.texts, text)
	value, _ := e.parser.Parse(e.texts[start:]) // valid, because the text is UTF-8
	return value
}

func (e *Event) hasTypes() bool { return e.record.Headers.Get(cloudevents.TypesHeader) != "" }

// attribute is like Record.Attribute, but distinguishes an empty attribute from none, and is faster
// for values that need no decoding.
func (e *Event) attribute(name string) (value string, ok bool) {
	if value, ok = e.header("ce-", name); strings.Contains(value, "%") || strings.HasPrefix(value, `"`) {
		return e.record.Attribute(name), true
	}
	if value == "" && name == "datacontenttype" {
		return e.header("", cloudevents.ContentType)
	}
	return value, ok
}

func (e *Event) header(prefix, name string) (value string, ok bool) {
	for _, h := range e.record.Headers {
		if len(h.Name) == len(prefix)+len(name) && equalFold(h.Name[len(prefix):], name) && equalFold(h.Name[:len(prefix)], prefix) {
			return h.Value, true
		}
	}
	return "", false
}

func equalFold(a, b string) bool { return a == b || strings.EqualFold(a, b) }

func declaresJSON(contentType string) bool {
	if contentType == connector.JSONType {
		return true
	}
	kind := cloudevents.MediaType(contentType)
	return strings.HasSuffix(kind, "/json") || strings.HasSuffix(kind, "+json")
}

func isPlainText(contentType string) bool {
	return contentType == "text/plain" || contentType == "text/plain; charset=utf-8"
}
