package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// GetHistory returns a node's recent metrics.
var GetHistory = operation.Call[HistoryRequest, History]{
	Name: "system.history", Method: wire.MethodHistory, Route: "GET /v1/system/history", InMaintenance: true,
	Summary: "Get a node's metrics for the last hour", Needs: operation.OnSystem[HistoryRequest](auth.Read, "history"),
}

// HistoryRequest selects the series, time range and resolution of [GetHistory].
type HistoryRequest struct {
	operation.OnNode
	Series  string             `json:"series,omitempty" maxBytes:"4096" doc:"Comma-separated series names. Default: all of writes (state changes per second), requests, errors, ids (per second), request_p99, commit_p99, sync_p99 (seconds), cpu (cores), memory, state_bytes (bytes) and files."`
	Cluster bool               `json:"cluster,omitempty" doc:"Aggregate the metrics of all responding nodes: latencies are those of the slowest node, writes are the same on every node, and the rest are summed."`
	Since   operation.Duration `json:"since,omitzero" doc:"How far to look back. Default and maximum: 1h."`
	Step    operation.Duration `json:"step,omitzero" doc:"Interval between points, a multiple of the default of 10s. Within an interval, rates are averaged, and latencies and sizes use the maximum."`
}

// History holds time series of metrics as columns.
type History struct {
	StepSeconds int `json:"step_seconds" doc:"Interval between points, in seconds."`
	// Series holds the requested columns and "time", all of the same length.
	Series map[string][]*float64 `json:"series" doc:"Columns of equal length: time in Unix seconds, and one per series. null means that there was nothing to measure."`
}
