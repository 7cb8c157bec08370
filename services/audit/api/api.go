// Package api declares the operations of the audit and what travels with them. Server and Go
// client share it. It holds no state.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/audit"

// The operations.
var (
	List = operation.Call[ListRequest, Lines]{
		Name: "audit.list", Method: 0x0700, Route: "GET " + route, Summary: "See who has done what",
		Text:  "The newest first. Changes are kept in the same log entry as what they changed; refusals, and reads of users, tokens and exports, are gathered for a second.",
		Needs: func(*ListRequest) []auth.Demand { return onAudit(auth.Read) },
	}
	Verify = operation.Call[VerifyRequest, Verdict]{
		Name: "audit.verify", Method: 0x0701, Effect: operation.ReadMuch, Long: true, Route: "GET " + route + "/verify", Summary: "Check that nobody has changed old lines",
		Text:  "Lines are chained by SHA-256. The answer names the first broken link, and the hash that stands for everything up to now: keep it elsewhere, and give it as head the next time.",
		Needs: func(*VerifyRequest) []auth.Demand { return onAudit(auth.Read) },
	}
	Export = operation.Stream[ExportRequest, Line]{
		Name: "audit.export", Method: 0x0702, Long: true, Route: "GET " + route + "/export", Summary: "Get the audit as JSON lines",
		Text: "The oldest first. With after, it goes on where the export before has ended.", Noted: "export",
		Needs: func(*ExportRequest) []auth.Demand { return onAudit(auth.Read) },
	}
)

func onAudit(a auth.Action) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "auth", Kind: "audit"}}}
}

// Filter chooses lines. What is empty fits everything.
type Filter struct {
	Who       string    `json:"who,omitempty" doc:"Who did it, such as alice."`
	Door      string    `json:"door,omitempty" doc:"Door that it came through, such as http or etcd."`
	From      string    `json:"from,omitempty" doc:"Address that it came from, without a port."`
	Kind      string    `json:"kind,omitempty" doc:"Kind of what it was done to, as rules have it: key, config, topic, job, auth, system and so on."`
	Name      string    `json:"name,omitempty" doc:"Name of what it was done to. Without kind also KIND/NAME, as rules have it."`
	Prefix    string    `json:"prefix,omitempty" doc:"What the name begins with."`
	Action    string    `json:"action,omitempty" doc:"What was done: create, change, delete, publish, run, read and so on. The past, such as deleted, counts too."`
	Result    string    `json:"result,omitempty" enum:"done,refused" doc:"Only what was done, or only what was refused."`
	Since     time.Time `json:"since,omitzero" doc:"Nothing before this time."`
	Until     time.Time `json:"until,omitzero" doc:"Nothing from this time on."`
	Revision  uint64    `json:"revision,omitempty" doc:"Only the change that has this store revision."`
	RequestID string    `json:"request_id,omitempty" doc:"Only what this request did."`
}

// ListRequest asks for lines.
type ListRequest struct {
	Filter
	Stale bool `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
	operation.Page
}

// Lines are a part of the audit.
type Lines struct {
	Lines   []Line    `json:"lines" doc:"The newest first."`
	Since   time.Time `json:"since,omitzero" doc:"How far lines go back: older ones have made room."`
	Off     bool      `json:"off,omitempty" doc:"Nothing is kept at present: audit.enabled is false."`
	Actions []string  `json:"actions,omitempty" doc:"When no line has the action that was asked for: the actions that lines have."`
	operation.Next
}

// Line is one thing that somebody did.
type Line struct {
	Number    uint64    `json:"number" doc:"Counts all lines."`
	Time      time.Time `json:"time" doc:"When."`
	Text      string    `json:"text,omitempty" doc:"All of it in a sentence."`
	Who       string    `json:"who" doc:"Who did it."`
	Door      string    `json:"door,omitempty" doc:"Door that it came through; internal is the program itself."`
	From      string    `json:"from,omitempty" doc:"Address that it came from."`
	Action    string    `json:"action" doc:"What was done."`
	Kind      string    `json:"kind" doc:"Kind of what it was done to, as rules have it."`
	Name      string    `json:"name,omitempty" doc:"Its name; what is no text is in quotes. None: all of them."`
	Detail    string    `json:"detail,omitempty" doc:"What else there is to say."`
	Before    string    `json:"before,omitempty" doc:"Stands for the value before. Equal values have the same; nobody can tell the value from it."`
	After     string    `json:"after,omitempty" doc:"Stands for the value after."`
	Revision  uint64    `json:"revision" doc:"Store revision of the change; of other lines, that of the store at the time."`
	RequestID string    `json:"request_id,omitempty" doc:"Id of the request."`
	Refused   string    `json:"refused,omitempty" doc:"Code of the refusal; none: it was done."`
	Node      string    `json:"node,omitempty" doc:"Node that has seen it, where it changed nothing."`
	Count     uint64    `json:"count,omitempty" doc:"How often it came within the same second."`
}

// VerifyRequest asks a node to check its own copy.
type VerifyRequest struct {
	operation.OnNode
	Head string `json:"head,omitempty" doc:"The head of an earlier answer: it must still be part of the chain."`
}

// Verdict is the answer.
type Verdict struct {
	OK     bool      `json:"ok" doc:"Whether all links hold."`
	Lines  uint64    `json:"lines" doc:"Lines that were checked."`
	First  uint64    `json:"first,omitempty" doc:"Number of the first one. Those before it have made room."`
	Since  time.Time `json:"since,omitzero" doc:"Time of the first one."`
	Bytes  uint64    `json:"bytes" doc:"Bytes that they take."`
	Broken uint64    `json:"broken,omitempty" doc:"First line that can't be trusted, with all before it."`
	Reason string    `json:"reason,omitempty" doc:"What is wrong."`
	Head   string    `json:"head,omitempty" doc:"Stands for everything up to now."`
	Node   string    `json:"node" doc:"Node that has checked its copy."`
}

// ExportRequest asks for all lines that fit.
type ExportRequest struct {
	Filter
	After uint64 `json:"after,omitempty" doc:"Only lines with a greater number."`
}
