package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const runtimesOnly = "only runtimes call it"

// The versions of the protocol between nodes and runtimes. Nodes reject unknown fields, so a runtime uses
// OldestProtocol until an assignment offers more.
const (
	// OldestProtocol is the version below which nodes reject a runtime.
	OldestProtocol = 3
	// ProtocolWithLoops also has FindLoops and Counts.Looped.
	ProtocolWithLoops = 4
)

// The operations of runtimes.
var (
	// Poll is the heartbeat. It returns at once if the assignment differs from the request's version,
	// and otherwise after a change or the heartbeat interval. A runtime with news abandons its poll
	// and starts another.
	Poll = operation.Call[PollRequest, Assignment]{
		Name: "pipelines.poll", Method: 0x0910, Effect: operation.Repeat,
		NativeOnly: runtimesOnly, Summary: "Send a runtime's heartbeat and wait for its tasks",
		Needs: func(r *PollRequest) []auth.Demand { return need(auth.Write, RuntimeResource(r.Name)) },
	}
	// Resume is a linearizable read. It rejects a stale token with stale_token, and a pipeline whose
	// topics or queue cannot be used yet with conflict, whose message is the reason for being pending.
	// After Fail, it rejects the task with failed_precondition and the stored reason.
	Resume = operation.Call[Lease, Checkpoint]{
		Name: "pipelines.resume", Method: 0x0911, NativeOnly: runtimesOnly, Summary: "Get the committed position of a task",
		Needs: func(r *Lease) []auth.Demand { return need(auth.Write, RuntimeResource(r.Runtime)) },
	}
	// Commit rejects a stale token with stale_token, and a batch out of turn with conflict. As a step
	// of a transaction it fences the publishes and acknowledgements beside it.
	Commit = operation.Call[CommitRequest, operation.Empty]{
		Name: "pipelines.commit", Method: 0x0912, Effect: operation.Write,
		Joins: true, NativeOnly: runtimesOnly, Summary: "Commit a batch of a task",
		Needs: func(r *CommitRequest) []auth.Demand { return need(auth.Write, RuntimeResource(r.Runtime)) },
	}
	Fail = operation.Call[FailRequest, operation.Empty]{
		Name: "pipelines.fail", Method: 0x0914, Effect: operation.Write, InMaintenance: true,
		NativeOnly: runtimesOnly, Summary: "Store the permanent failure of a task",
		Needs: func(r *FailRequest) []auth.Demand { return need(auth.Write, RuntimeResource(r.Runtime)) },
	}
	ReportProbe = operation.Call[ProbeResult, operation.Empty]{
		Name: "pipelines.probe_result", Method: 0x0913, Effect: operation.Repeat, InMaintenance: true,
		NativeOnly: runtimesOnly, Summary: "Report the result of a probe",
		Needs: func(r *ProbeResult) []auth.Demand { return need(auth.Write, RuntimeResource(r.Runtime)) },
	}
)

// Runtime describes a process that runs tasks.
type Runtime struct {
	Name     string            `json:"name" maxBytes:"128" doc:"Name of the runtime. Several processes may share one."`
	Instance string            `json:"instance" maxBytes:"64" doc:"Random ID of the process."`
	Labels   map[string]string `json:"labels,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"Labels of the runtime."`
	Plugins  []string          `json:"plugins,omitempty" maxCount:"64" maxBytes:"63" doc:"Names of its plug-ins."`
	Files    bool              `json:"files,omitempty" doc:"Whether it has a directory for file connectors."`
	Protocol int               `json:"protocol,omitempty" doc:"Version of the runtime protocol that it uses."`
}

// BuiltInPrefix begins the Instance of a runtime that is built into a node. A node has only one at a time.
const BuiltInPrefix = "node-"

// PollRequest is a heartbeat.
type PollRequest struct {
	Runtime
	Version uint64   `json:"version,omitempty" doc:"Version of the last assignment that the runtime received."`
	Reports []Report `json:"reports,omitempty" maxCount:"4096" doc:"Status of each task that the runtime has."`
	Leaving bool     `json:"leaving,omitempty" doc:"The runtime has stopped all tasks and exits. They move at once."`
}

// Waits implements the deadline of long polls.
func (*PollRequest) Waits() time.Duration { return time.Minute }

// Report is the status of a task under one token.
type Report struct {
	Pipeline string `json:"pipeline" maxBytes:"63" doc:"Name of the pipeline."`
	Index    int    `json:"index" doc:"Number of the task."`
	Token    uint64 `json:"token" doc:"Fencing token of the assignment."`
	Status
}

// Assignment is all that a runtime should do.
type Assignment struct {
	Version  uint64             `json:"version" doc:"Hash of tasks and probes. If it equals the request's, they are left out."`
	Interval operation.Duration `json:"interval" doc:"Longest time that a poll waits."`
	Lease    operation.Duration `json:"lease" doc:"Time from the arrival of a poll after which the runtime's tasks may move."`
	Tasks    []Task             `json:"tasks,omitempty" doc:"Tasks that the runtime holds."`
	Probes   []Probe            `json:"probes,omitempty" doc:"Probes that wait for their results. One that is no longer listed is cancelled."`
	Protocol int                `json:"protocol,omitempty" doc:"Version of the runtime protocol that all nodes know."`
}

// Task is one task of a pipeline. While its token stays the same, only the steps, on_error, the labels
// and Stopped change; anything else, including a changed secret and a restart, comes with a new token.
type Task struct {
	Pipeline string `json:"pipeline" doc:"Name of the pipeline."`
	ID       string `json:"id" doc:"Random ID of the pipeline: 12 lowercase hexadecimal digits."`
	Epoch    uint64 `json:"epoch" doc:"Starts at 1 and grows with each reset. Positions of other epochs are void."`
	Index    int    `json:"index" doc:"Number of the task, from 0."`
	Token    uint64 `json:"token" doc:"Fencing token. It is greater than that of every earlier assignment."`
	Stopped  bool   `json:"stopped,omitempty" doc:"The runtime only reports how much of a database's log the pipeline holds back."`
	Spec     Spec   `json:"spec" doc:"The definition, with secrets resolved."`

	Confidential []string `json:"confidential,omitempty" doc:"Fields of the definition that hold a secret item. No part of their values may be reported or logged."`

	Owner         string        `json:"owner,omitempty" doc:"User who applied the definition."`
	Revision      uint64        `json:"revision,omitempty" doc:"Store revision of the definition."`
	InitialTables []string      `json:"initial_tables,omitempty" doc:"Tables and excluded tables of the source at the start of the epoch, if they have changed since."`
	Recopies      []TableRecopy `json:"recopies,omitempty" doc:"Requests of this epoch to copy tables again, oldest first."`
	Skipped       []string      `json:"skipped,omitempty" doc:"Fingerprints of the records to drop if they are bad."`

	KeepsAMQP bool `json:"keeps_amqp,omitempty" doc:"Whether an AMQP message is published as it was read. Otherwise it becomes an event with text headers."`

	Position []byte `json:"position,omitempty" doc:"Committed position of a file source, in a verification. It determines the IDs of the records."`
}

// Lease identifies an assignment.
type Lease struct {
	Runtime  string `json:"runtime" maxBytes:"128" doc:"Name of the runtime that holds the task."`
	Pipeline string `json:"pipeline" maxBytes:"63" doc:"Name of the pipeline."`
	Index    int    `json:"index" doc:"Number of the task."`
	Token    uint64 `json:"token" doc:"Fencing token of the assignment."`
}

// Checkpoint is what a task has committed.
type Checkpoint struct {
	Batch    uint64 `json:"batch" doc:"Number of the last commit, or 0."`
	Position []byte `json:"position,omitempty" maxBytes:"262144" doc:"Position in the source, in the connector's own format."`
	Complete bool   `json:"complete,omitempty" doc:"Whether the source has ended. A complete task is no longer assigned."`

	Delivery      []byte `json:"delivery,omitempty" maxBytes:"65536" doc:"Progress of the sink beyond the position, in the runtime's own format. Each commit replaces it."`
	KeepsDelivery bool   `json:"keeps_delivery,omitempty" doc:"In a response: always true, because commits may have a delivery."`
}

// CommitRequest advances a task. Its batch number must be one more than the last. Without a position
// it keeps the stored one.
type CommitRequest struct {
	Lease
	Checkpoint
	Counts Counts `json:"counts" doc:"Counts to add to the totals."`
}

// FailRequest keeps a task from running until a user restarts, changes or resets its pipeline.
type FailRequest struct {
	Lease
	Revision   uint64 `json:"revision" doc:"Revision of the definition that has failed."`
	Reason     string `json:"reason" maxBytes:"4096" doc:"The error, without secrets."`
	NeedsReset bool   `json:"needs_reset,omitempty" doc:"Only a reset ends the failure."`

	Record BadRecord `json:"record,omitzero" required:"false" doc:"The bad record that caused the failure, if any."`
}

// The values of Probe.Kind.
const (
	ProbeCheck   = "check"
	ProbeVerify  = "verify"
	ProbeTry     = "try"
	ProbeCleanup = "cleanup"
	ProbeSchema  = "schema"
)

// Probe is work that a runtime does once, for a request that waits.
type Probe struct {
	ID   string      `json:"id" doc:"Random ID of the probe."`
	Kind string      `json:"kind" enum:"check,verify,try,cleanup,schema" doc:"What to do."`
	Task *Task       `json:"task,omitempty" doc:"The pipeline, with token 0, for all kinds but try."`
	Try  *TryRequest `json:"try,omitempty" doc:"The request of a try."`

	After uint64 `json:"after,omitempty,string" doc:"Where the differences that a verification lists begin."`
}

// ProbeResult has either an error or the field of its kind.
type ProbeResult struct {
	Runtime  string    `json:"runtime" maxBytes:"128" doc:"Name of the runtime."`
	ID       string    `json:"id" maxBytes:"64" doc:"ID of the probe."`
	Error    string    `json:"error,omitempty" maxBytes:"4096" doc:"Why the probe could not be done."`
	Checked  *Checked  `json:"checked,omitempty" doc:"Result of a check."`
	Verified *Verified `json:"verified,omitempty" doc:"Result of a verification."`
	Tried    *Tried    `json:"tried,omitempty" doc:"Result of a try."`
	Deleted  *Deleted  `json:"deleted,omitempty" doc:"Result of a cleanup."`

	Schema *TargetSchema `json:"schema,omitempty" doc:"Result of a schema probe."`
}
