package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on traces.
var (
	GetTrace = operation.Call[TraceRequest, Trace]{
		Name: "traces.get", Method: 0x0a00, Effect: operation.ReadMuch,
		Route: "GET " + route + "/{trace_id}", Summary: "Get a trace", Partial: true,
		Text:  "Returns the spans of the services that the caller may read.",
		Needs: func(*TraceRequest) []auth.Demand { return need(auth.Read, "") },
	}
	FindTraces = operation.Call[FindRequest, TraceList]{
		Name: "traces.find", Method: 0x0a01, Effect: operation.ReadMuch,
		Route: "GET " + route, Summary: "Find traces by service, status, duration or attribute", Partial: true,
		Needs: func(r *FindRequest) []auth.Demand { return need(auth.Read, r.Service) },
	}
)

// TraceRequest names a trace.
type TraceRequest struct {
	TraceID string `json:"trace_id" maxBytes:"32" doc:"ID of the trace: 32 hexadecimal digits."`
}

// Trace is the stored spans of one trace.
type Trace struct {
	TraceID   string `json:"trace_id" doc:"ID of the trace."`
	Spans     []Span `json:"spans" doc:"Spans by start time. One that was sent twice appears once."`
	Truncated bool   `json:"truncated,omitempty" doc:"Whether the trace has more than the 10,000 spans or 8 MiB that are returned."`
	Coverage
	operation.Part
}

// Span is one operation within a trace.
type Span struct {
	SpanID     string             `json:"span_id" doc:"ID of the span."`
	ParentID   string             `json:"parent_id,omitempty" doc:"ID of the parent span."`
	Service    string             `json:"service" doc:"Name of the service."`
	Name       string             `json:"name" doc:"Name of the operation."`
	Kind       string             `json:"kind" enum:"internal,server,client,producer,consumer" doc:"Kind of the span."`
	Start      time.Time          `json:"start" doc:"Start time."`
	Duration   operation.Duration `json:"duration" doc:"Duration."`
	Error      bool               `json:"error,omitempty" doc:"Whether the status is an error."`
	Message    string             `json:"message,omitempty" doc:"Message of the status."`
	Scope      string             `json:"scope,omitempty" doc:"Name of the instrumentation scope."`
	Attributes []Attribute        `json:"attributes,omitempty" doc:"Attributes of the span."`
	Resource   []Attribute        `json:"resource,omitempty" doc:"Attributes of the process that sent the span."`
	Events     []SpanEvent        `json:"events,omitempty" doc:"Events during the span, such as exceptions."`
	Links      []SpanLink         `json:"links,omitempty" doc:"Related spans."`

	OK                bool   `json:"ok,omitempty" doc:"Whether the sender has set the status to OK."`
	TraceState        string `json:"trace_state,omitempty" doc:"W3C trace state."`
	Flags             int64  `json:"flags,omitempty" doc:"OTLP flags. The low 8 bits are the W3C trace flags."`
	DroppedAttributes int64  `json:"dropped_attributes,omitempty" doc:"Number of attributes that the sender or a limit has dropped."`
	DroppedEvents     int64  `json:"dropped_events,omitempty" doc:"Number of events that the sender or a limit has dropped."`
	DroppedLinks      int64  `json:"dropped_links,omitempty" doc:"Number of links that the sender or a limit has dropped."`
	Origin
}

// SpanEvent is something that happened during a span.
type SpanEvent struct {
	Time       time.Time   `json:"time" doc:"Time of the event."`
	Name       string      `json:"name" doc:"Name of the event."`
	Attributes []Attribute `json:"attributes,omitempty" doc:"Attributes of the event."`

	DroppedAttributes int64 `json:"dropped_attributes,omitempty" doc:"Number of attributes that the sender or a limit has dropped."`
}

// SpanLink refers to another span.
type SpanLink struct {
	TraceID string `json:"trace_id" doc:"ID of the other trace."`
	SpanID  string `json:"span_id" doc:"ID of the other span."`

	// Attributes is a pointer so that links are comparable. It is nil if there are none.
	Attributes        *[]Attribute `json:"attributes,omitempty" doc:"Attributes of the link."`
	TraceState        string       `json:"trace_state,omitempty" doc:"W3C trace state."`
	Flags             int64        `json:"flags,omitempty" doc:"OTLP flags. The low 8 bits are the W3C trace flags."`
	DroppedAttributes int64        `json:"dropped_attributes,omitempty" doc:"Number of attributes that the sender or a limit has dropped."`
}

// The values of FindRequest.Order.
const (
	Newest  = "newest"
	Slowest = "slowest"
)

// FindRequest selects traces by one of their spans.
type FindRequest struct {
	Service     string             `json:"service,omitempty" maxBytes:"256" doc:"Name of the service. Defaults to all that the caller may read."`
	Operation   string             `json:"operation,omitempty" maxBytes:"256" doc:"Name of the operation. Defaults to all."`
	Failed      bool               `json:"failed,omitempty" doc:"Return only spans whose status is an error."`
	MinDuration operation.Duration `json:"min_duration,omitempty" doc:"Return only spans that took at least this long."`
	Order       string             `json:"order,omitempty" enum:"newest,slowest" doc:"Which traces come first. Defaults to newest."`
	Limit       int                `json:"limit,omitempty" minimum:"1" maximum:"1000" doc:"Maximum number of traces. Defaults to 20."`
	Period
	Attributes string `json:"attributes,omitempty" maxBytes:"4096" join:" " doc:"Up to 16 KEY=VALUE pairs, separated by spaces, that a span, with its events, scope and resource, must all have. A key or value may be a JSON string."`

	MaxDuration operation.Duration `json:"max_duration,omitempty" doc:"Return only spans that took at most this long. By default, or with 0, there is no maximum."`
	Succeeded   bool               `json:"succeeded,omitempty" doc:"Return only traces in which no span that the caller may read has failed."`
}

// TraceList is the response to FindTraces.
type TraceList struct {
	Traces     []TraceMatch `json:"traces" doc:"The longest matching span of each trace."`
	Incomplete bool         `json:"incomplete,omitempty" doc:"Whether the search reached its limit of work before the start of the period. Narrow the query."`
	Coverage
	operation.Part
}

// TraceMatch is the span by which a trace was found.
type TraceMatch struct {
	TraceID   string             `json:"trace_id" doc:"ID of the trace."`
	Operation string             `json:"operation" doc:"Name of the span."`
	Start     time.Time          `json:"start" doc:"Start time of the span."`
	Duration  operation.Duration `json:"duration" doc:"Duration of the span."`
	Error     bool               `json:"error,omitempty" doc:"Whether the span failed."`
	Service   string             `json:"service,omitempty" doc:"Service of the span, if the request names none."`
}
