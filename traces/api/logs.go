package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// FindLogs searches logs, and with a cursor follows them.
var FindLogs = operation.Call[LogsRequest, LogList]{
	Name: "logs.find", Method: 0x0a20, Effect: operation.ReadMuch, Route: "GET /v1/logs", Summary: "Search or follow logs", Partial: true,
	Text:  "Without after, it returns the newest matches of the period. With after, it returns the matches that have arrived since that response, each once.",
	Needs: func(r *LogsRequest) []auth.Demand { return need(auth.Read, r.Service) },
}

// LogsRequest selects log records.
type LogsRequest struct {
	Service string `json:"service,omitempty" maxBytes:"256" doc:"Name of the service. Defaults to all that the caller may read."`
	Host    string `json:"host,omitempty" maxBytes:"256" doc:"Name of the host."`
	Level   string `json:"level,omitempty" enum:"trace,debug,info,warn,error,fatal" doc:"Lowest level. A record without a level counts as info."`
	Query   string `json:"q,omitempty" maxBytes:"1024" doc:"Words that must all occur in the body or the attribute values, in any case."`
	TraceID string `json:"trace_id,omitempty" maxBytes:"32" doc:"ID of a trace. Unless a period is given, all stored records are searched."`
	Limit   int    `json:"limit,omitempty" minimum:"1" maximum:"1000" doc:"Maximum number of records. Defaults to 100."`
	Period
	After string             `json:"after,omitempty" maxBytes:"4096" doc:"The cursor of the previous response, to follow the logs."`
	Wait  operation.Duration `json:"wait,omitempty" doc:"With after: how long to wait for a match, up to 1m."`

	Attributes string `json:"attributes,omitempty" maxBytes:"4096" join:" " doc:"Up to 16 KEY=VALUE pairs, separated by spaces, that a record, with its scope and resource, must all have. A key or value may be a JSON string."`
}

// Waits implements the deadline of long polls.
func (r *LogsRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// LogList is the response to FindLogs.
type LogList struct {
	Records    []LogRecord `json:"records" doc:"Matches, oldest first."`
	Cursor     string      `json:"cursor" doc:"Pass it as after to get what arrives next."`
	Incomplete bool        `json:"incomplete,omitempty" doc:"Whether the search reached its limit of work before the start of the period. Narrow the query."`
	Coverage
	operation.Part
}

// LogRecord is one entry of a log.
type LogRecord struct {
	Time       time.Time   `json:"time" doc:"Time of the record."`
	Service    string      `json:"service" doc:"Name of the service."`
	Host       string      `json:"host,omitempty" doc:"Name of the host."`
	Level      string      `json:"level,omitempty" enum:"trace,debug,info,warn,error,fatal" doc:"Severity."`
	Body       string      `json:"body" doc:"Text of the record. A structured body is JSON."`
	TraceID    string      `json:"trace_id,omitempty" doc:"ID of the trace in which it was written."`
	SpanID     string      `json:"span_id,omitempty" doc:"ID of the span in which it was written."`
	Attributes []Attribute `json:"attributes,omitempty" doc:"Attributes of the record."`

	Resource          []Attribute `json:"resource,omitempty" doc:"Attributes of the process that wrote the record."`
	Scope             string      `json:"scope,omitempty" doc:"Name of the logger, which is the instrumentation scope."`
	EventName         string      `json:"event_name,omitempty" doc:"Name of the event that the record reports."`
	SeverityText      string      `json:"severity_text,omitempty" doc:"Severity as the sender names it."`
	SeverityNumber    int         `json:"severity_number,omitempty" doc:"OTLP severity, from 1 to 24."`
	ObservedTime      time.Time   `json:"observed_time,omitzero" doc:"When the record was collected, if that differs from its time."`
	Flags             int64       `json:"flags,omitempty" doc:"OTLP flags. The low 8 bits are the W3C trace flags."`
	DroppedAttributes int64       `json:"dropped_attributes,omitempty" doc:"Number of attributes that the sender or a limit has dropped."`
	Origin
}
