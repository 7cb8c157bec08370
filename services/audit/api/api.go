// Package api declares the operations of the audit log with their requests and responses. The server and
// the Go client share it. It holds no state.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/audit"

// The operations of the audit log.
var (
	List = operation.Call[ListRequest, Lines]{
		Name: "audit.list", Method: 0x0700, Route: "GET " + route, Summary: "List audit log entries", InMaintenance: true,
		Text:  "Newest first. A change is recorded atomically with the change itself. Rejected requests, exports and reads of users and tokens are batched for one second.",
		Needs: func(*ListRequest) []auth.Demand { return auditPermission(auth.Read) },
	}
	Verify = operation.Call[VerifyRequest, Verdict]{
		Name: "audit.verify", Method: 0x0701, Effect: operation.ReadMuch, Long: true, InMaintenance: true,
		Route: "GET " + route + "/verify", Summary: "Verify the integrity of the audit log",
		Text:  "Entries are chained with SHA-256. The response names the first broken link and gives the head hash, which covers all entries so far. Store it elsewhere and pass it as head next time.",
		Needs: func(*VerifyRequest) []auth.Demand { return auditPermission(auth.Read) },
	}
	Export = operation.Stream[ExportRequest, Line]{
		Name: "audit.export", Method: 0x0702, Long: true, Route: "GET " + route + "/export", Summary: "Export the audit log as JSON lines",
		Text: "Oldest first. Set after to continue from the previous export.", Noted: "export",
		Needs: func(*ExportRequest) []auth.Demand { return auditPermission(auth.Read) }, InMaintenance: true,
	}
)

func auditPermission(a auth.Action) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "auth", Kind: "audit"}}}
}

// Filter selects audit log entries. An empty field matches all entries.
type Filter struct {
	Who       string    `json:"who,omitempty" maxBytes:"1024" doc:"Filter by actor, such as alice."`
	Door      string    `json:"door,omitempty" maxBytes:"128" doc:"Filter by listener, such as http or etcd."`
	From      string    `json:"from,omitempty" maxBytes:"256" doc:"Filter by client address, without a port."`
	Kind      string    `json:"kind,omitempty" maxBytes:"128" doc:"Filter by resource kind, as named in rules: key, config, topic, job, auth, system and so on."`
	Name      string    `json:"name,omitempty" maxBytes:"16384" doc:"Filter by resource name. Without kind, KIND/NAME is also accepted, as in rules."`
	Prefix    string    `json:"prefix,omitempty" maxBytes:"16384" doc:"Filter by prefix of the resource name."`
	Action    string    `json:"action,omitempty" maxBytes:"128" doc:"Filter by action: create, change, delete, publish, run, read and so on. The past tense, such as deleted, is also accepted."`
	Result    string    `json:"result,omitempty" enum:"done,refused" doc:"Return only completed (done) or only rejected (refused) requests."`
	Since     time.Time `json:"since,omitzero" doc:"Return only entries at or after this time."`
	Until     time.Time `json:"until,omitzero" doc:"Return only entries before this time."`
	Revision  uint64    `json:"revision,omitempty" doc:"Return only the change with this store revision."`
	RequestID string    `json:"request_id,omitempty" maxBytes:"256" doc:"Return only the entries of this request."`
}

// ListRequest requests a page of audit log entries.
type ListRequest struct {
	Filter
	Stale bool `json:"stale,omitempty" doc:"Serve the request from this node's local state (stale read)."`
	operation.Page
}

// Lines is a page of audit log entries.
type Lines struct {
	Lines   []Line    `json:"lines" doc:"Audit log entries, newest first."`
	Since   time.Time `json:"since,omitzero" doc:"How far back the audit log goes; older entries have been removed."`
	Off     bool      `json:"off,omitempty" doc:"Whether auditing is disabled (audit.enabled = false)."`
	Actions []string  `json:"actions,omitzero" doc:"The actions that occur in the audit log; set if no entry has the requested action."`
	operation.Next
}

// Line is an audit log entry: one action by one actor.
type Line struct {
	Number      uint64    `json:"number" doc:"Sequence number of the entry."`
	Time        time.Time `json:"time" doc:"Time of the action."`
	Text        string    `json:"text,omitempty" doc:"The entry as a sentence."`
	Who         string    `json:"who" doc:"Who performed the action."`
	Door        string    `json:"door,omitempty" doc:"Listener on which the request arrived; internal means the server itself."`
	From        string    `json:"from,omitempty" doc:"Client address."`
	Action      string    `json:"action" doc:"Action performed."`
	Kind        string    `json:"kind" doc:"Resource kind, as named in rules."`
	Name        string    `json:"name,omitempty" doc:"Resource name, quoted if it is not text. Empty means all resources of the kind."`
	Detail      string    `json:"detail,omitempty" doc:"Additional details of the action."`
	Before      string    `json:"before,omitempty" doc:"Fingerprint of the previous value. Equal values have the same fingerprint; it does not reveal the value."`
	After       string    `json:"after,omitempty" doc:"Fingerprint of the new value."`
	Revision    uint64    `json:"revision" doc:"Store revision of the change; for other entries, the store revision at that time."`
	KeyRevision uint64    `json:"key_revision,omitempty" doc:"Key revision of a change of keys, until their history is compacted."`
	RequestID   string    `json:"request_id,omitempty" doc:"Request ID."`
	Refused     string    `json:"refused,omitempty" doc:"Error code if the request was rejected; empty if it succeeded."`
	Node        string    `json:"node,omitempty" doc:"Node that recorded the entry, if the request changed nothing."`
	Count       uint64    `json:"count,omitempty" doc:"Number of identical requests within the same second."`
}

// VerifyRequest asks a node to verify the hash chain of its copy of the audit log.
type VerifyRequest struct {
	operation.OnNode
	Head string `json:"head,omitempty" maxBytes:"256" doc:"Head hash from an earlier verification; it must still be part of the chain."`
}

// Verdict is the result of a verification.
type Verdict struct {
	OK     bool      `json:"ok" doc:"Whether the whole chain is intact and contains the given head hash, if any."`
	Lines  uint64    `json:"lines" doc:"Number of entries checked."`
	First  uint64    `json:"first,omitempty" doc:"Sequence number of the first entry checked. Earlier entries have been removed."`
	Since  time.Time `json:"since,omitzero" doc:"Time of the first entry checked."`
	Bytes  uint64    `json:"bytes" doc:"Size of the checked entries in bytes."`
	Broken uint64    `json:"broken,omitempty" doc:"Sequence number at which the chain is broken; this entry and all earlier ones cannot be trusted."`
	Reason string    `json:"reason,omitempty" doc:"Why the verification failed."`
	Head   string    `json:"head,omitempty" doc:"Head hash, which covers all entries so far."`
	Node   string    `json:"node" doc:"Node whose copy was verified."`
}

// ExportRequest requests all entries that match a filter, oldest first.
type ExportRequest struct {
	Filter
	After uint64 `json:"after,omitempty" doc:"Return only entries with a higher sequence number."`
}
