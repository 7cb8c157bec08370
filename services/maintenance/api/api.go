// Package api declares the operation that turns a node's maintenance mode on or off.
package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// Set puts a node into maintenance or takes it out.
var Set = operation.Call[SetRequest, operation.Empty]{
	Name: "system.maintenance", Method: 0x0d10, Effect: operation.Repeat, Route: "PUT /v1/system/cluster/members/{id}/maintenance",
	Summary: "Turn a node's maintenance mode on or off", InMaintenance: true,
	Text: "A node in maintenance rejects new requests and refers clients to other nodes, drains running work, transfers leadership and leaves discovery. " +
		"It continues to replicate and vote, and stays in maintenance across restarts.",
	Needs: func(r *SetRequest) []auth.Demand {
		return []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "system", Kind: "member", Name: r.ID}}}
	},
}

// SetRequest is the request of [Set].
type SetRequest struct {
	ID     string `json:"id" maxBytes:"256" doc:"Node ID."`
	On     bool   `json:"on" doc:"True enters maintenance mode; false leaves it."`
	Reason string `json:"reason,omitempty" maxBytes:"256" doc:"Reason for the maintenance, shown to other operators; up to 256 bytes."`
	Force  bool   `json:"force,omitempty" doc:"Enter maintenance even if no other node would be left to serve requests, or a stream needs this node."`
}
