package store

import (
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
	"sync"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/internal/bytesize"
	codec "nekoq/services/record"
	"nekoq/traces/otlp"
)

// Text beyond these limits is cut and ends with an ellipsis. Further items of lists are dropped.
const (
	maxDetailBytes   = 256 << 10 // of a span or log record
	maxResourceBytes = 16 << 10  // also of a scope
	maxValueBytes    = 64 << 10
	maxNameBytes     = 1 << 10
	maxServiceBytes  = 256

	// itemCost is what an attribute, event or link counts towards a limit, besides its text.
	itemCost = 32
)

// pieceBytes is the size at which a batch is split, so that blocks stay quick to read.
const pieceBytes = 256 << 10

// piece is a part of an encoded batch that can be decoded on its own.
type piece struct{ end, records int }

// encoder turns a batch into entries.
type encoder struct {
	buf    []byte
	pieces []piece

	start, records  int    // of the current piece
	resource, scope []byte // the current entries
	resourceDue     bool   // whether they must be written before the next record
	scopeDue        bool
	previous        int64 // time of the previous record

	detail []byte // of the current record, resource or scope
	room   int    // left in detail
}

var encoders = sync.Pool{New: func() any { return new(encoder) }}

func newEncoder() *encoder { return encoders.Get().(*encoder) }

func (e *encoder) release() {
	if cap(e.buf) <= 4*pieceBytes {
		e.buf, e.pieces, e.start = e.buf[:0], e.pieces[:0], 0
		encoders.Put(e)
	}
}

func (e *encoder) spans(td ptrace.Traces) {
	for _, rs := range td.ResourceSpans().All() {
		e.setResource(rs.Resource(), rs.SchemaUrl())
		for _, ss := range rs.ScopeSpans().All() {
			e.setScope(ss.Scope(), ss.SchemaUrl())
			for _, span := range ss.Spans().All() {
				e.span(span)
			}
		}
	}
	e.endPiece()
}

func (e *encoder) span(span ptrace.Span) {
	r := record{traceID: span.TraceID(), parentID: span.ParentSpanID(), spanID: span.SpanID(), time: nanos(span.StartTimestamp())}
	r.duration = max(0, nanos(span.EndTimestamp())-r.time)
	if span.Status().Code() == ptrace.StatusCodeError {
		r.level = levelFailed
	}

	e.detail, e.room = append(e.detail[:0], byte(span.Kind())), maxDetailBytes
	e.text(span.Status().Message())
	dropped := e.attributes(span.Attributes(), span.DroppedAttributesCount())
	events, links := e.events(span.Events(), r.time), e.linkIDs(span.Links())

	e.detail = append(e.detail, byte(span.Status().Code()))
	e.name(span.TraceState().AsRaw())
	e.numbers(uint64(span.Flags()), dropped,
		uint64(span.DroppedEventsCount())+uint64(span.Events().Len()-len(events)),
		uint64(span.DroppedLinksCount())+uint64(span.Links().Len()-links))
	e.numbers(events...)
	for i := range links {
		link := span.Links().At(i)
		e.numbers(e.attributes(link.Attributes(), link.DroppedAttributesCount()), uint64(link.Flags()))
		e.text(link.TraceState().AsRaw())
	}

	e.record(&r, span.Name())
}

// events writes the events that fit, and returns the number of dropped attributes of each.
func (e *encoder) events(events ptrace.SpanEventSlice, start int64) (dropped []uint64) {
	for _, event := range events.All() {
		if !e.item() {
			break
		}
		e.detail = binary.AppendVarint(e.detail, nanos(event.Timestamp())-start)
		e.text(event.Name())
		dropped = append(dropped, e.attributes(event.Attributes(), event.DroppedAttributesCount()))
	}
	e.endList()
	return dropped
}

// linkIDs writes the IDs of the links that fit, and returns their number.
func (e *encoder) linkIDs(links ptrace.SpanLinkSlice) (kept int) {
	for ; kept < links.Len() && e.item(); kept++ {
		traceID, spanID := links.At(kept).TraceID(), links.At(kept).SpanID()
		e.detail = append(append(e.detail, traceID[:]...), spanID[:]...)
	}
	e.endList()
	return kept
}

func (e *encoder) logs(ld plog.Logs, now time.Time) {
	for _, rl := range ld.ResourceLogs().All() {
		e.setResource(rl.Resource(), rl.SchemaUrl())
		for _, sl := range rl.ScopeLogs().All() {
			e.setScope(sl.Scope(), sl.SchemaUrl())
			for _, l := range sl.LogRecords().All() {
				e.log(l, now)
			}
		}
	}
	e.endPiece()
}

func (e *encoder) log(l plog.LogRecord, now time.Time) {
	observed := nanos(l.ObservedTimestamp())
	at := cmp.Or(nanos(l.Timestamp()), observed, nanosOf(now))

	e.detail, e.room = e.detail[:0], maxDetailBytes
	e.text(cmp.Or(otlp.ValueText(l.Body(), maxValueBytes), l.EventName()))
	e.numbers(e.attributes(l.Attributes(), l.DroppedAttributesCount()), uint64(l.Flags()), uint64(l.SeverityNumber()))
	e.name(l.SeverityText())
	e.detail = binary.AppendVarint(e.detail, cmp.Or(observed, at)-at)

	e.record(&record{traceID: l.TraceID(), spanID: l.SpanID(), time: at, level: levelOf(l)}, l.EventName())
}

// levelOf uses the severity number, of which OTLP has four for each level, or else the severity text.
func levelOf(l plog.LogRecord) byte {
	n := l.SeverityNumber()
	if n < plog.SeverityNumberTrace || n > plog.SeverityNumberFatal4 {
		n = otlp.Severity(l.SeverityText())
	}
	return byte(n+3) / 4
}

func nanos(t pcommon.Timestamp) int64 { return int64(min(t, math.MaxInt64)) }

func (e *encoder) setResource(resource pcommon.Resource, schemaURL string) {
	e.resource = append(e.resource[:0], tagResource)
	for _, key := range []string{"service.name", "host.name"} {
		name := ""
		if v, ok := resource.Attributes().Get(key); ok {
			name = otlp.ValueText(v, maxServiceBytes)
		}
		e.resource = codec.AppendBytes(e.resource, cut(name, maxServiceBytes))
	}

	e.detail, e.room = e.detail[:0], maxResourceBytes
	e.numbers(e.attributes(resource.Attributes(), resource.DroppedAttributesCount()))
	e.name(schemaURL)
	e.resource, e.resourceDue = codec.AppendBytes(e.resource, e.detail), true
}

func (e *encoder) setScope(scope pcommon.InstrumentationScope, schemaURL string) {
	e.detail, e.room = e.detail[:0], maxResourceBytes
	e.numbers(e.attributes(scope.Attributes(), scope.DroppedAttributesCount()))
	e.name(schemaURL)
	e.name(scope.Version())

	e.scope = codec.AppendBytes(append(e.scope[:0], tagScope), e.detail)
	e.scope, e.scopeDue = codec.AppendBytes(append(e.scope, tagScope), cut(scope.Name(), maxNameBytes)), true
}

// record writes r with the current detail.
func (e *encoder) record(r *record, name string) {
	if e.resourceDue {
		e.buf, e.resourceDue, e.previous = append(e.buf, e.resource...), false, 0
	}
	if e.scopeDue {
		e.buf, e.scopeDue = append(e.buf, e.scope...), false
	}

	b := append(e.buf, tagRecord)
	b = append(append(append(b, r.traceID[:]...), r.parentID[:]...), r.spanID[:]...)
	b = binary.AppendVarint(b, r.time-e.previous)
	b = binary.AppendUvarint(b, uint64(r.duration))
	b = append(codec.AppendBytes(b, e.detail), r.level)
	e.buf, e.previous = codec.AppendBytes(b, cut(name, maxNameBytes)), r.time

	e.records++
	if len(e.buf)-e.start >= pieceBytes {
		e.endPiece()
	}
}

func (e *encoder) endPiece() {
	if e.records > 0 {
		e.pieces = append(e.pieces, piece{len(e.buf), e.records})
	}
	e.start, e.records, e.resourceDue, e.scopeDue = len(e.buf), 0, true, true
}

// attributes writes those that fit. It returns how many are missing, including those that the sender has dropped.
func (e *encoder) attributes(attributes pcommon.Map, droppedBySender uint32) (dropped uint64) {
	dropped = uint64(droppedBySender) + uint64(attributes.Len())
	for key, value := range attributes.All() {
		if !e.item() {
			break
		}
		dropped--
		e.text(key)
		if value.Type() == pcommon.ValueTypeInt { // the same text as below, without an allocation
			var digits [20]byte
			e.detail = codec.AppendBytes(e.detail, strconv.AppendInt(digits[:0], value.Int(), 10))
		} else {
			e.text(otlp.ValueText(value, maxValueBytes))
		}
	}
	e.endList()
	return dropped
}

// item begins an item of a list, if there is room for one.
func (e *encoder) item() bool {
	if e.room -= itemCost; e.room <= 0 {
		return false
	}
	e.detail = append(e.detail, 1)
	return true
}

func (e *encoder) endList() { e.detail = append(e.detail, 0) }

func (e *encoder) numbers(values ...uint64) { e.detail = codec.AppendUints(e.detail, values...) }

// name writes a short text that needs no room, because a detail has only a few.
func (e *encoder) name(s string) { e.detail = codec.AppendBytes(e.detail, cut(s, maxNameBytes)) }

func (e *encoder) text(s string) {
	s = cut(s, min(max(e.room, 0), maxValueBytes))
	e.detail, e.room = codec.AppendBytes(e.detail, s), e.room-len(s)
}

func cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return bytesize.Truncate(s, limit) + "…"
}
