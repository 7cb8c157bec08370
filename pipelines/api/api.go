// Package api declares the operations and messages of pipelines.
//
// The server, the runtime and the Go client share it. It holds no state.
package api

import "nekoq/services/auth"

const route = "/v1/pipelines"

// Limits of pipelines.
const (
	MaxPipelines = 1000
	MaxParallel  = 64
	MaxDepth     = 64 // of the nesting of a definition

	MaxBatchRecords  = 1000
	MaxBatchBytes    = 4 << 20 // a larger record is a batch of its own
	MaxRecordBytes   = 8 << 20 // of a record's data, before and after each step
	MaxPositionBytes = 256 << 10
	MaxDeliveryBytes = 64 << 10

	// MaxHops limits how often a record passes through pipelines that read a queue or Kafka.
	MaxHops = 16
)

// PipelineResource is the permission resource pipeline/NAME. Without a name it covers all pipelines.
func PipelineResource(name string) auth.Resource {
	return auth.Resource{Service: "pipelines", Kind: "pipeline", Name: name}
}

// RuntimeResource is the permission resource runtime/NAME. Write access allows running tasks under that name.
func RuntimeResource(name string) auth.Resource {
	return auth.Resource{Service: "pipelines", Kind: "runtime", Name: name}
}

func need(a auth.Action, r auth.Resource) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: r}}
}
