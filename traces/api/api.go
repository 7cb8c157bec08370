// Package api declares the operations and messages of traces, span metrics and logs.
//
// The server, the agent and the Go client share it. It holds no state.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/traces"

// Limits of traces and logs.
const (
	MaxRequestBytes = 16 << 20 // of an OTLP request, after decompression
	MaxServices     = 1000
	MaxOperations   = 500 // for each service; further ones count as Other
	MaxTraceSpans   = 10_000
)

// Other stands for the services or operations beyond their limit.
const Other = "(other)"

// ServiceResource is the permission resource telemetry/SERVICE. Write access allows sending the
// service's spans and logs, and admin access setting its sampling. Without a name it covers all services.
func ServiceResource(name string) auth.Resource {
	return auth.Resource{Service: "traces", Kind: "telemetry", Name: name}
}

func need(a auth.Action, service string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: ServiceResource(service)}}
}

// Period is the time that a query covers: the hour up to now, unless fields are set.
type Period struct {
	Since operation.Duration `json:"since,omitempty" doc:"Length of the period, which ends at to. Defaults to 1h."`
	From  time.Time          `json:"from,omitzero" doc:"Start of the period, in place of since."`
	To    time.Time          `json:"to,omitzero" doc:"End of the period. Defaults to now."`
}

// Coverage is part of every response that merges the data of all nodes.
type Coverage struct {
	MissingNodes []string `json:"missing_nodes,omitempty" doc:"Nodes that did not respond. Their share of the data is missing."`
}

// Origin has the further fields of the resource and the instrumentation scope of a span or log record.
type Origin struct {
	ScopeVersion              string      `json:"scope_version,omitempty" doc:"Version of the instrumentation scope."`
	ScopeAttributes           []Attribute `json:"scope_attributes,omitempty" doc:"Attributes of the instrumentation scope."`
	ScopeDroppedAttributes    int64       `json:"scope_dropped_attributes,omitempty" doc:"Number of dropped attributes of the scope."`
	ScopeSchemaURL            string      `json:"scope_schema_url,omitempty" doc:"Schema of the data of the scope."`
	ResourceDroppedAttributes int64       `json:"resource_dropped_attributes,omitempty" doc:"Number of dropped attributes of the resource."`
	ResourceSchemaURL         string      `json:"resource_schema_url,omitempty" doc:"Schema of the attributes of the resource."`
}

// Attribute is one attribute of a span, event, resource or log record.
type Attribute struct {
	Key   string `json:"key" doc:"Name of the attribute."`
	Value string `json:"value" doc:"Value as text. Arrays and maps are JSON, and bytes are base64."`
}
