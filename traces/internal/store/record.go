package store

import (
	"encoding/hex"
	"iter"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/operation"
	codec "nekoq/services/record"
	"nekoq/traces/api"
)

// The data of a block is a sequence of entries, each of which begins with a tag. A resource and a
// scope apply to the records after them. Text has its length before it, as a uvarint. Each item
// of a list begins with the byte 1, and the byte 0 ends the list.
//
//	resource         service, host, detail as text
//	scope            name. If two follow each other, the first has the detail in place of a name.
//	record           trace ID, parent ID, span ID, time (varint, relative to the previous record of
//	                 the resource), duration (uvarint), detail as text, level (byte), span or event name
//	resource detail  attributes | dropped attributes, schema URL
//	scope detail     attributes, dropped attributes, schema URL, version
//	span detail      kind (byte), status message, attributes, list of events (time relative to the
//	                 span, name, attributes), list of links (trace ID, span ID) | status (byte), trace state,
//	                 flags, dropped attributes, events and links; for each event: dropped attributes;
//	                 for each link: attributes, dropped attributes, flags, trace state
//	log detail       body, attributes | dropped attributes, flags, severity number, severity text,
//	                 observed time (varint, relative to the record)
//	attributes       list of key and value, both as text
//
// Flags and counts are uvarints. The detail of a scope and the fields after a bar are optional: earlier
// releases skip them, and in their files they read as zeros.
const (
	tagResource = 1
	tagScope    = 2
	tagRecord   = 3
)

// The level of a span is levelFailed or 0. That of a log record is an index of levels.
const (
	levelFailed = 1
	levelInfo   = 3
)

var (
	levels = []string{"", "trace", "debug", "info", "warn", "error", "fatal"}
	kinds  = []string{"internal", "internal", "server", "client", "producer", "consumer"} // by OTLP's numbers
)

// record is a span or a log record. Its slices point into the data of a block.
type record struct {
	service, host, resource, scope, scopeDetail []byte
	resources, scopes                           int // entries so far, by which a reader notices a new one

	seq              uint64
	end              int // offset after its entry in the block
	traceID          [16]byte
	parentID, spanID [8]byte
	time, duration   int64
	level            byte
	name, detail     []byte
}

// all yields the records of an uncompressed block, in one value that it overwrites.
func (b block) all() iter.Seq[*record] {
	return func(yield func(*record) bool) {
		r := record{seq: b.first}
		var tag, previous byte
		for d := newDecoder(b.data); d.Len() > 0; previous = tag {
			switch tag = d.Byte(); tag {
			case tagResource:
				r.service, r.host, r.resource, r.time = d.Bytes(), d.Bytes(), d.Bytes(), 0
				r.resources++

			case tagScope:
				r.scopeDetail = nil
				if previous == tagScope {
					r.scopeDetail = r.scope
				}
				r.scope = d.Bytes()
				r.scopes++

			case tagRecord:
				copy(r.traceID[:], d.Take(16))
				copy(r.parentID[:], d.Take(8))
				copy(r.spanID[:], d.Take(8))
				r.time += d.Int()
				r.duration, r.detail, r.level, r.name = int64(d.Uint()), d.Bytes(), d.Byte(), d.Bytes()
				r.end = len(b.data) - d.Len()
				if d.Failed() || !yield(&r) {
					return
				}
				r.seq++
			default:
				return
			}
		}
	}
}

// span returns the record as a span, with an estimate of its size in a response.
func (r *record) span() (api.Span, int) {
	d := newDecoder(r.detail)
	s := api.Span{
		SpanID: hex.EncodeToString(r.spanID[:]), ParentID: optionalID(r.parentID[:]),
		Service: d.text(r.service), Name: d.text(r.name), Scope: d.text(r.scope),
		Start: timeOf(r.time), Duration: operation.Duration(r.duration), Error: r.level == levelFailed,
		Kind: nameOf(kinds, d.Byte()), Message: d.text(d.Bytes()), Attributes: d.attributes(),
	}
	for d.more() {
		s.Events = append(s.Events, api.SpanEvent{Time: timeOf(r.time + d.Int()), Name: d.text(d.Bytes()), Attributes: d.attributes()})
	}
	for d.more() {
		s.Links = append(s.Links, api.SpanLink{TraceID: hex.EncodeToString(d.Take(16)), SpanID: hex.EncodeToString(d.Take(8))})
	}

	s.OK, s.TraceState, s.Flags = d.Byte() == byte(ptrace.StatusCodeOk), d.text(d.Bytes()), d.number()
	s.DroppedAttributes, s.DroppedEvents, s.DroppedLinks = d.number(), d.number(), d.number()
	for i := range s.Events {
		s.Events[i].DroppedAttributes = d.number()
	}
	for i := range s.Links {
		link := &s.Links[i]
		if attributes := d.attributes(); attributes != nil {
			link.Attributes = &attributes
		}
		link.DroppedAttributes, link.Flags, link.TraceState = d.number(), d.number(), d.text(d.Bytes())
	}

	s.Resource, s.Origin = d.origin(r)
	return s, r.size() + d.items*itemCost + d.growth
}

// log returns the record as a log record, with an estimate of its size in a response.
func (r *record) log() (api.LogRecord, int) {
	d := newDecoder(r.detail)
	l := api.LogRecord{
		Time: timeOf(r.time), Service: d.text(r.service), Host: d.text(r.host), Level: nameOf(levels, r.level),
		TraceID: optionalID(r.traceID[:]), SpanID: optionalID(r.spanID[:]), Body: d.text(d.Bytes()), Attributes: d.attributes(),
		DroppedAttributes: d.number(), Flags: d.number(), SeverityNumber: int(d.number()), SeverityText: d.text(d.Bytes()),
		Scope: d.text(r.scope), EventName: d.text(r.name),
	}
	if delay := d.Int(); delay != 0 {
		l.ObservedTime = timeOf(r.time + delay)
	}

	l.Resource, l.Origin = d.origin(r)
	return l, r.size() + d.items*itemCost + d.growth
}

// origin moves the decoder on to the details of a record's resource and scope.
func (d *decoder) origin(r *record) (resource []api.Attribute, o api.Origin) {
	d.Reader = codec.NewReader(r.resource)
	resource, o.ResourceDroppedAttributes, o.ResourceSchemaURL = d.attributes(), d.number(), d.text(d.Bytes())
	d.Reader = codec.NewReader(r.scopeDetail)
	o.ScopeAttributes, o.ScopeDroppedAttributes = d.attributes(), d.number()
	o.ScopeSchemaURL, o.ScopeVersion = d.text(d.Bytes()), d.text(d.Bytes())
	return resource, o
}

func (r *record) size() int {
	const fixedFields = 192
	return fixedFields + len(r.service) + len(r.host) + len(r.name) + len(r.detail) + len(r.resource) + len(r.scope) + len(r.scopeDetail)
}

func nameOf(names []string, i byte) string {
	if int(i) >= len(names) {
		i = 0
	}
	return names[i]
}

func optionalID(id []byte) string {
	for _, b := range id {
		if b != 0 {
			return hex.EncodeToString(id)
		}
	}
	return ""
}

func text(b []byte) string { return strings.ToValidUTF8(string(b), "\uFFFD") }

func timeOf(nanos int64) time.Time { return time.Unix(0, nanos).UTC() }

// nanosOf clamps t to the times that a record can have.
func nanosOf(t time.Time) int64 { return int64(max(0, t.Sub(time.Unix(0, 0)))) }

// period is a range of Unix nanoseconds that includes both ends.
type period struct{ from, to int64 }

var always = period{0, math.MaxInt64}

// periodOf leaves the period open at an end that is zero.
func periodOf(from, to time.Time) period {
	if to.IsZero() {
		return period{nanosOf(from), always.to}
	}
	return period{nanosOf(from), nanosOf(to)}
}

func (p period) contains(t int64) bool  { return p.from <= t && t <= p.to }
func (p period) overlaps(o period) bool { return p.from <= o.to && o.from <= p.to }
func (p period) union(o period) period  { return period{min(p.from, o.from), max(p.to, o.to)} }

// decoder reads values from a buffer. Past its end it fails, and returns zeros.
type decoder struct {
	codec.Reader
	items  int // of all lists so far
	growth int // bytes that JSON adds to all text so far
}

func newDecoder(b []byte) *decoder { return &decoder{Reader: codec.NewReader(b)} }

func (d *decoder) number() int64 { return int64(d.Uint()) }

// text converts b for a response, and counts the bytes that encoding/json adds by escaping it.
func (d *decoder) text(b []byte) string {
	s := text(b)
	d.growth += len(s) - len(b)
	for _, c := range s {
		switch {
		case c == '"', c == '\\', c == '\n', c == '\r', c == '\t':
			d.growth++
		case c < ' ', c == '<', c == '>', c == '&', c == '\u2028', c == '\u2029':
			d.growth += len(`\u0000`) - utf8.RuneLen(c)
		}
	}
	return s
}

// more reports whether a list has another item.
func (d *decoder) more() bool {
	if d.Byte() == 0 {
		return false
	}
	d.items++
	return true
}

func (d *decoder) attributes() (list []api.Attribute) {
	for d.more() {
		list = append(list, api.Attribute{Key: d.text(d.Bytes()), Value: d.text(d.Bytes())})
	}
	return list
}
