package otlp

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/plog/plogotlp"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"

	"nekoq/traces/api"
)

const (
	serviceKey = "service.name"
	hostKey    = "host.name"
	// unknownService is the name that the OpenTelemetry specification gives a resource without one.
	unknownService = "unknown_service"
)

// Batch is a decoded request: SpanBatch or LogBatch. Spans and log records are both called records.
type Batch interface {
	Signal() Signal
	Len() int
	// Clean removes the records that are invalid or not allowed, and sets service.name on the rest.
	Clean(f *Filter)
	MarshalProto() ([]byte, error)
	UnmarshalProto(body []byte) error
}

func newBatch(s Signal) Batch {
	if s == Logs {
		return LogBatch{plogotlp.NewExportRequest()}
	}
	return SpanBatch{ptraceotlp.NewExportRequest()}
}

// Filter decides which records Clean keeps, and counts the others.
type Filter struct {
	// Service and Host, if set, replace the names in the data.
	Service string
	Host    string
	Allow   func(service string) error
	Now     time.Time

	First              string // the first service that was allowed
	Invalid, Forbidden int
	Reason             error // of the first rejection
}

func (f *Filter) reject(counter *int, records int, why error) {
	*counter += records
	f.Reason = cmp.Or(f.Reason, why)
}

// admit reports whether the records of a resource are kept, and gives it exactly one service name.
func (f *Filter) admit(r pcommon.Resource, records int) bool {
	if records == 0 {
		return false
	}

	service, attributes := f.Service, r.Attributes()
	if v, ok := attributes.Get(serviceKey); ok && service == "" {
		service = ValueText(v, api.MaxServiceBytes)
	}
	service = cmp.Or(service, unknownService)

	if err := api.CheckService(serviceKey, service); err != nil {
		f.reject(&f.Invalid, records, err)
		return false
	}
	if err := f.Allow(service); err != nil {
		f.reject(&f.Forbidden, records, err)
		return false
	}

	f.First = cmp.Or(f.First, service)
	attributes.RemoveIf(func(key string, _ pcommon.Value) bool { return key == serviceKey || (key == hostKey && f.Host != "") })
	attributes.PutStr(serviceKey, service)
	if f.Host != "" {
		attributes.PutStr(hostKey, f.Host)
	}
	return true
}

// SpanBatch is a decoded request with spans.
type SpanBatch struct{ ptraceotlp.ExportRequest }

// Signal implements Batch.
func (SpanBatch) Signal() Signal { return Traces }

// Len implements Batch.
func (b SpanBatch) Len() int { return b.Traces().SpanCount() }

// Clean implements Batch.
func (b SpanBatch) Clean(f *Filter) {
	b.Traces().ResourceSpans().RemoveIf(func(r ptrace.ResourceSpans) bool {
		valid := 0
		r.ScopeSpans().RemoveIf(func(scope ptrace.ScopeSpans) bool {
			scope.Spans().RemoveIf(f.isInvalid)
			valid += scope.Spans().Len()
			return scope.Spans().Len() == 0
		})
		return !f.admit(r.Resource(), valid)
	})
}

var (
	errNoID     = errors.New("its trace ID or span ID is missing, all zeros or of the wrong length")
	errNoTime   = errors.New("its start or end time is missing or out of range")
	errReversed = errors.New("it ends before it starts")
)

func (f *Filter) isInvalid(s ptrace.Span) bool {
	var why error
	switch start, end := s.StartTimestamp(), s.EndTimestamp(); {
	case s.TraceID().IsEmpty() || s.SpanID().IsEmpty():
		why = errNoID
	case !isTime(start) || !isTime(end):
		why = errNoTime
	case end < start:
		why = errReversed
	default:
		return false
	}

	if f.Reason == nil {
		why = fmt.Errorf("span %.100q is not valid: %w", s.Name(), why)
	}
	f.reject(&f.Invalid, 1, why)
	return true
}

func isTime(t pcommon.Timestamp) bool { return t > 0 && t <= math.MaxInt64 }

// LogBatch is a decoded request with log records.
type LogBatch struct{ plogotlp.ExportRequest }

// Signal implements Batch.
func (LogBatch) Signal() Signal { return Logs }

// Len implements Batch.
func (b LogBatch) Len() int { return b.Logs().LogRecordCount() }

// Clean implements Batch. Every field of a log record is optional, so only its service can reject it.
func (b LogBatch) Clean(f *Filter) {
	b.Logs().ResourceLogs().RemoveIf(func(r plog.ResourceLogs) bool {
		records := 0
		r.ScopeLogs().RemoveIf(func(scope plog.ScopeLogs) bool {
			for _, record := range scope.LogRecords().All() {
				if !isTime(record.Timestamp()) {
					record.SetTimestamp(0)
				}
				if !isTime(record.ObservedTimestamp()) {
					record.SetObservedTimestamp(pcommon.NewTimestampFromTime(f.Now))
				}
			}
			records += scope.LogRecords().Len()
			return scope.LogRecords().Len() == 0
		})
		return !f.admit(r.Resource(), records)
	})
}

// Response encodes the response to an export request. Without rejected records it is empty.
func Response(s Signal, f Format, e *api.Exported) ([]byte, error) {
	if e.Rejected == 0 && f == JSON {
		return []byte("{}"), nil
	}
	if e.Rejected == 0 {
		return nil, nil
	}

	var response interface {
		MarshalProto() ([]byte, error)
		MarshalJSON() ([]byte, error)
	}
	reason := strings.ToValidUTF8(e.Reason, "?")
	if s == Logs {
		r := plogotlp.NewExportResponse()
		r.PartialSuccess().SetRejectedLogRecords(e.Rejected)
		r.PartialSuccess().SetErrorMessage(reason)
		response = r
	} else {
		r := ptraceotlp.NewExportResponse()
		r.PartialSuccess().SetRejectedSpans(e.Rejected)
		r.PartialSuccess().SetErrorMessage(reason)
		response = r
	}

	if f == JSON {
		return response.MarshalJSON()
	}
	return response.MarshalProto()
}

// Rejected returns the number of rejected records in a protobuf response, or 0 if it is malformed.
// The responses of both signals have the same fields.
func Rejected(response []byte) int {
	r := ptraceotlp.NewExportResponse()
	if r.UnmarshalProto(response) != nil {
		return 0
	}
	return int(max(r.PartialSuccess().RejectedSpans(), 0))
}
