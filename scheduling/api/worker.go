package api

import (
	"strconv"
	"strings"
	"time"

	"nekoq/services/operation"
)

// RegisterRequest registers a worker. A registration belongs to one process, so a worker must register
// again after a restart.
type RegisterRequest struct {
	Area   string            `json:"area,omitempty" maxBytes:"128" doc:"Area of the worker's queues. Defaults to the root area, default."`
	Queues []string          `json:"queues" maxCount:"32" maxBytes:"128" doc:"Queues that the worker serves. Maximum 32."`
	Name   string            `json:"name,omitempty" maxBytes:"128" doc:"Display name of the worker, such as its host and process ID."`
	Slots  int               `json:"slots,omitempty" minimum:"1" maximum:"10000" doc:"Maximum concurrent runs of the worker. Default 1."`
	Weight int               `json:"weight,omitempty" minimum:"1" maximum:"1000" doc:"Weight of the worker in weighted routing. Default 1."`
	Labels map[string]string `json:"labels,omitempty" maxCount:"32" maxKeyBytes:"1024" maxBytes:"4096" doc:"Labels that describe the worker."`
}

// Registered is the response to a [RegisterRequest].
type Registered struct {
	Worker string             `json:"worker" doc:"ID of the worker."`
	Lease  operation.Duration `json:"lease" doc:"Lease duration. If the worker does not poll for this long, its runs are lost."`

	KillGrace operation.Duration `json:"kill_grace,omitempty" doc:"Time that the worker has to stop a run after its timeout or its cancellation. The run may then be handed on."`

	TraceContext bool `json:"trace_context,omitempty" doc:"Whether all nodes accept trace_context in polls and in the stream of runs."`

	Deadlines bool `json:"deadlines,omitempty" doc:"Whether all nodes accept timeouts in polls, and the outcomes timed_out and lost."`
}

// PollRequest is the request that a worker sends in a loop. It renews the worker's lease, reports
// progress and results, and waits for new runs.
type PollRequest struct {
	Worker  string             `json:"worker" maxBytes:"512" doc:"ID of the worker."`
	Wait    operation.Duration `json:"wait,omitempty" in:"query" doc:"Maximum time to wait for runs or cancellations, such as 10s (a third of the default lease). Default 0s (do not wait)."`
	Running []RunningRun       `json:"running,omitempty" maxCount:"10000" doc:"All runs that the worker is executing. An assigned run that is not listed is redelivered; after 3 deliveries the attempt is lost."`
	Done    []DoneRun          `json:"done,omitempty" maxCount:"1000" doc:"Finished runs. Repeat them in each poll until a response arrives."`
	Log     []LogText          `json:"log,omitempty" maxCount:"1000" doc:"Log output of the worker's runs since the previous poll."`
	Leaving bool               `json:"leaving,omitempty" doc:"Drain the worker: it receives no new runs but keeps its current ones."`

	ReportOnly bool `json:"report_only,omitempty" doc:"Return immediately and without runs, for a worker that receives them from its stream. The running field then needs only the runs that report progress."`

	TraceContext bool `json:"trace_context,omitempty" doc:"Include traceparent and tracestate in the assigned runs."`

	Timeouts bool `json:"timeouts,omitempty" doc:"Include the new timeouts of the running runs whose jobs have changed."`
}

// Waits returns how long the request may block for runs or cancellations. Request deadlines must allow for this time.
func (r *PollRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// RunningRun is a run that a worker is executing.
type RunningRun struct {
	Run      string `json:"run" maxBytes:"512" doc:"ID of the run."`
	Token    uint64 `json:"token" doc:"Fencing token of the attempt."`
	Progress int    `json:"progress,omitempty" minimum:"0" maximum:"100" doc:"Progress in percent."`
}

// DoneRun is the result of a run that a worker has finished.
type DoneRun struct {
	Run     string `json:"run" maxBytes:"512" doc:"ID of the run."`
	Token   uint64 `json:"token" doc:"Fencing token of the attempt."`
	Outcome string `json:"outcome,omitempty" enum:"succeeded,failed,killed,timed_out,lost" doc:"Outcome of the run. Use killed if the worker was asked to cancel it, timed_out if it stopped the run at its timeout, and lost if it stopped the run for another reason. Default succeeded."`
	Status  int    `json:"status,omitempty" doc:"Exit status or a similar result code."`
	Output  string `json:"output,omitempty" maxBytes:"16777216" doc:"Output of the run. The run keeps the first 32 KiB; send more as log."`
}

// LogText is log output that a worker reports for a run.
type LogText struct {
	Run   string `json:"run" maxBytes:"512" doc:"ID of the run."`
	Token uint64 `json:"token" doc:"Fencing token of the attempt."`
	Text  string `json:"text" maxBytes:"16777216" doc:"One or more lines of log text."`
}

// Polled is the response to a [PollRequest], or one message of the [Follow] stream.
type Polled struct {
	Runs    []Assignment `json:"runs,omitempty" doc:"Newly assigned runs."`
	Cancel  []string     `json:"cancel,omitempty" doc:"Runs that the worker must stop, because they were cancelled, timed out or were reassigned."`
	Refused []RefusedRun `json:"refused,omitempty" doc:"Results that were rejected."`

	Timeouts []RunTimeout `json:"timeouts,omitempty" doc:"Timeouts that replace those of the assignments, if the poll has set timeouts."`
}

// RunTimeout is the timeout of an attempt whose job has changed since its assignment.
type RunTimeout struct {
	Run     string             `json:"run" doc:"ID of the run."`
	Token   uint64             `json:"token" doc:"Fencing token of the attempt."`
	Timeout operation.Duration `json:"timeout" doc:"Time that the attempt has left until its timeout."`
}

// RefusedRun is a reported result that the server rejected.
type RefusedRun struct {
	Run     string `json:"run" doc:"ID of the run."`
	Code    string `json:"code" doc:"Error code: stale_token if the run has been reassigned, or not_found if it no longer exists."`
	Message string `json:"message" doc:"Description of the error."`
}

// Assignment is a run that a worker must execute.
type Assignment struct {
	Run     string             `json:"run" doc:"ID of the run, including its shard."`
	Token   uint64             `json:"token" doc:"Fencing token, which increases with each attempt. Include it in the run's writes to other systems."`
	Area    string             `json:"area" doc:"Area of the job."`
	Job     string             `json:"job" doc:"Name of the job."`
	Queue   string             `json:"queue" doc:"Name of the worker queue."`
	Due     time.Time          `json:"due" doc:"Scheduled time of the run."`
	Attempt uint64             `json:"attempt" doc:"Attempt number, starting at 1."`
	Shard   int                `json:"shard,omitempty" doc:"Shard number, starting at 0."`
	Shards  int                `json:"shards,omitempty" doc:"Number of shards of the run."`
	Timeout operation.Duration `json:"timeout,omitempty" doc:"Time that the attempt has left until its timeout. The worker must then stop it, even without contact to a server."`
	Params  map[string]string  `json:"params,omitempty" doc:"Parameters of the run."`
	Input   string             `json:"input,omitempty" doc:"Worker input rendered from the job's definition."`

	Traceparent string `json:"traceparent,omitempty" doc:"W3C traceparent with which the run was started, if the worker has set trace_context."`
	Tracestate  string `json:"tracestate,omitempty" doc:"W3C tracestate that accompanies traceparent."`

	StartWithin operation.Duration `json:"start_within,omitempty" doc:"Time that is left to begin the run. If the poll was sent longer ago than this, or the run came from the stream, do not begin it, and poll again."`
}

// WorkerRequest names a worker.
type WorkerRequest struct {
	Worker string `json:"worker" maxBytes:"512" doc:"ID of the worker."`

	TraceContext bool `json:"trace_context,omitempty" doc:"For the stream of runs: include traceparent and tracestate."`
}

// ListWorkersRequest lists the registered workers.
type ListWorkersRequest struct {
	operation.Page
	Area  string `json:"area,omitempty" maxBytes:"128" doc:"Filter by area."`
	Queue string `json:"queue,omitempty" maxBytes:"128" doc:"Return only workers that serve this queue."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// WorkerList is a page of workers.
type WorkerList struct {
	Workers []Worker `json:"workers" doc:"Workers in order of registration, including the nodes that send requests."`
	operation.Next
}

// Worker is a process that executes runs.
type Worker struct {
	ID     string            `json:"worker" doc:"ID of the worker."`
	Name   string            `json:"name,omitempty" doc:"Display name of the worker."`
	Node   bool              `json:"node,omitempty" doc:"Whether the worker is a NekoQ node, which sends requests and messages."`
	Area   string            `json:"area,omitempty" doc:"Area of the worker's queues."`
	Queues []string          `json:"queues,omitempty" doc:"Queues that the worker serves."`
	Slots  int               `json:"slots" doc:"Maximum concurrent runs of the worker."`
	Busy   int               `json:"busy" doc:"Number of runs that the worker is executing."`
	Weight int               `json:"weight,omitempty" doc:"Weight of the worker in weighted routing."`
	Labels map[string]string `json:"labels,omitempty" doc:"Labels that describe the worker."`
	Since  time.Time         `json:"since" doc:"Time at which the worker registered."`
}

// FormatWorker returns a worker ID, such as "17" in the root area or "17.eu" in the area eu.
func FormatWorker(number uint64, area string) string {
	id := strconv.FormatUint(number, 10)
	if AreaOf(area) == RootArea {
		return id
	}
	return id + "." + area
}

// SplitWorker splits an ID from [FormatWorker] into its number and area.
func SplitWorker(id string) (number, area string) {
	number, area, _ = strings.Cut(id, ".")
	return number, AreaOf(area)
}
