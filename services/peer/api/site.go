package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// Resume ends the hold of a restored cluster.
var Resume = operation.Call[operation.Empty, Resumed]{
	Name: "system.resume", Method: 0x0d08, Effect: operation.Repeat, Route: "POST /v1/system/cluster/resume", Status: 200, InMaintenance: true,
	Summary: "Let a restored cluster act on other systems",
	Text: "Starts the jobs, webhooks, pipelines, rollouts, alerts and uploads of a held cluster. Jobs treat the hold as a pause. " +
		"An active cluster does not change.",
	Needs: operation.OnSystem[operation.Empty](auth.Admin, "cluster"),
}

// Resumed is the response of [Resume].
type Resumed struct {
	WasHeld bool `json:"was_held" doc:"False if the cluster was already active."`
}
