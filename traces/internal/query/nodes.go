package query

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

const betweenNodes = "only nodes call it"

// The operations by which a node returns its own share. Each needs the permission of the query that it serves.
// A node rejects a request with a field that it does not know, so an older one is missing and never ignores a filter.
var (
	nodeTrace = operation.Call[nodeTraceRequest, api.Trace]{
		Name: "traces.node_trace", Method: 0x0a40, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Get one node's spans of a trace", Partial: true,
		Needs: func(*nodeTraceRequest) []auth.Demand { return needRead("") },
	}
	nodeFind = operation.Call[nodeFindRequest, api.TraceList]{
		Name: "traces.node_find", Method: 0x0a41, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Find traces on one node", Partial: true,
		Needs: func(r *nodeFindRequest) []auth.Demand { return needRead(r.Service) },
	}
	nodeFailed = operation.Call[nodeFailedRequest, failedTraces]{
		Name: "traces.node_failed", Method: 0x0a47, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Check which traces have a failed span on one node", Partial: true,
		Needs: func(*nodeFailedRequest) []auth.Demand { return needRead("") },
	}
	nodeTotals = operation.Call[nodeMetricsRequest, totals]{
		Name: "traces.node_totals", Method: 0x0a42, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Get one node's metrics by service", Partial: true,
		Needs: func(r *nodeMetricsRequest) []auth.Demand { return needRead(r.Service) },
	}
	nodeHistory = operation.Call[nodeMetricsRequest, history]{
		Name: "traces.node_history", Method: 0x0a43, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Get one node's metrics of a service",
		Needs: func(r *nodeMetricsRequest) []auth.Demand { return needRead(r.Service) },
	}
	nodeLinks = operation.Call[nodeLinksRequest, links]{
		Name: "traces.node_links", Method: 0x0a44, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Get a sample of one node's spans", Partial: true,
		Needs: func(*nodeLinksRequest) []auth.Demand { return needRead("") },
	}
	nodeLogs = operation.Call[nodeLogsRequest, logs]{
		Name: "logs.node_find", Method: 0x0a45, Effect: operation.ReadMuch,
		NativeOnly: betweenNodes, Summary: "Search or follow one node's logs", Partial: true,
		Needs: func(r *nodeLogsRequest) []auth.Demand { return needRead(r.Service) },
	}
)

func needRead(service string) []auth.Demand {
	return []auth.Demand{{Action: auth.Read, Resource: api.ServiceResource(service)}}
}

func on(node string) operation.OnNode { return operation.OnNode{Node: node} }

type nodeTraceRequest struct {
	operation.OnNode
	api.TraceRequest
}

type nodeFindRequest struct {
	operation.OnNode
	api.FindRequest
	Except []string `json:"except,omitempty" maxCount:"8000" maxBytes:"32" doc:"IDs of traces to skip."`
}

type nodeFailedRequest struct {
	operation.OnNode
	TraceIDs []string `json:"trace_ids" maxCount:"1000" maxBytes:"32" doc:"IDs of the traces."`
}

type failedTraces struct {
	Failed []bool `json:"failed" doc:"For each trace, whether it has a failed span. The list ends early at the limit of work."`
	operation.Part
}

type nodeMetricsRequest struct {
	operation.OnNode
	api.MetricsRequest
}

type totals struct {
	Services map[string][]byte `json:"services" doc:"Encoded summary of each service with spans or logs."`
	Calls    map[string][]byte `json:"calls,omitempty" doc:"Encoded summary of the calls that each service has made outside any request."`
	operation.Part
}

type history struct {
	Points     map[int64][]byte  `json:"points" doc:"Encoded summaries by Unix time."`
	Calls      map[int64][]byte  `json:"calls,omitempty" doc:"The same for the calls that the service has made outside any request."`
	Operations map[string][]byte `json:"operations" doc:"Encoded summaries by operation."`
}

type nodeLinksRequest struct {
	operation.OnNode
	api.Period
}

type links struct {
	Spans []link `json:"spans" doc:"Spans of the sample."`
	operation.Part
}

type link struct {
	Trace   string `json:"trace" doc:"ID of the trace."`
	Span    string `json:"span" doc:"ID of the span."`
	Parent  string `json:"parent" doc:"ID of the parent span."`
	Service string `json:"service" doc:"Name of the service."`
	Error   bool   `json:"error,omitempty" doc:"Whether the span failed."`
}

type nodeLogsRequest struct {
	operation.OnNode
	api.LogsRequest
	Position  *uint64   `json:"position,omitempty" doc:"Position in this node's logs from which to follow."`
	NotBefore time.Time `json:"not_before,omitzero" doc:"Follow only records from this time on. Without a position, begin at the first of them."`
}

type logs struct {
	Records    []api.LogRecord `json:"records" doc:"Matches."`
	Position   uint64          `json:"position" doc:"Position from which to continue."`
	Incomplete bool            `json:"incomplete,omitempty" doc:"Whether the search reached its limit of work."`
	operation.Part
}
