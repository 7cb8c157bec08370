package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// GetAttention returns the active alerts.
var GetAttention = operation.Call[NodeRequest, Attention]{
	Name: "system.attention", Method: wire.MethodAttention, Route: "GET /v1/system/attention", InMaintenance: true,
	Summary: "List active alerts with their remedies, most severe first",
	Text:    "Covers the whole cluster. With node, returns only that node's own alerts. An alert about a resource needs read on that resource too.",
	Needs:   operation.OnSystem[NodeRequest](auth.Read, "attention"),
}

// Attention lists the active alerts.
type Attention struct {
	Notices  []Notice `json:"notices" doc:"Active alerts, most severe first."`
	Filtered bool     `json:"filtered,omitempty" doc:"True if alerts were omitted because the caller lacks permission to read their subjects."`
}

// Notice is an active alert with its remedy.
type Notice struct {
	Code     string    `json:"code" doc:"Name of the rule that raised the alert."`
	Severity Severity  `json:"severity" enum:"bad,warn" doc:"Severity. bad: something is not working. warn: something may soon stop working."`
	Subject  string    `json:"subject" doc:"Subject of the alert, such as a node ID."`
	Text     string    `json:"text" doc:"Description of the problem."`
	Since    time.Time `json:"since" doc:"When the problem started, as far as is known."`
	Remedy   string    `json:"remedy" doc:"How to fix the problem."`
	Link     string    `json:"link,omitempty" doc:"Portal page on which the problem can be fixed."`
	Runbook  string    `json:"runbook,omitempty" doc:"Section of the manual that helps with the problem, such as docs/run/runbooks.md#node-down. The server has the pages of docs/ at /manual/."`

	// Source is the resource that the notice names. If it is set, only its readers get the notice.
	Source auth.Resource `json:"-"`
}

// About returns the notice with a Source.
func (n Notice) About(source auth.Resource) Notice {
	n.Source = source
	return n
}

// Severity is the severity of an alert.
type Severity string

// Bad means that something is not working, and Warn that something may soon stop working.
const (
	Bad  Severity = "bad"
	Warn Severity = "warn"
)
