package api

import (
	"strconv"
	"strings"
	"time"

	"nekoq/services/operation"
)

// RegisterRequest makes a worker known. A worker is a process: one that starts again registers
// again.
type RegisterRequest struct {
	Area   string            `json:"area,omitempty" doc:"Area of its queues. Default is default."`
	Queues []string          `json:"queues" doc:"Queues that it serves, up to 32."`
	Name   string            `json:"name,omitempty" doc:"Name for people, such as host and process id."`
	Slots  int               `json:"slots,omitempty" minimum:"1" maximum:"10000" doc:"How many runs it does at a time. Default 1."`
	Weight int               `json:"weight,omitempty" minimum:"1" maximum:"1000" doc:"Its share with weighted routing. Default 1."`
	Labels map[string]string `json:"labels,omitempty" doc:"What else there is to say of it."`
}

// Registered is the answer.
type Registered struct {
	Worker string             `json:"worker" doc:"Id of the worker."`
	Lease  operation.Duration `json:"lease" doc:"Its runs are lost when it does not poll for so long."`
}

// PollRequest is the one call of a worker: it keeps its runs, tells what became of them, and
// waits for new ones.
type PollRequest struct {
	Worker  string             `json:"worker" doc:"Id of the worker."`
	Wait    operation.Duration `json:"wait,omitempty" in:"query" doc:"How long to wait for news: 10s is a third of the lease. Default 0s: not at all."`
	Running []RunningRun       `json:"running,omitempty" doc:"All runs that it does now. A run that it was given and does not name is given to it again."`
	Done    []DoneRun          `json:"done,omitempty" doc:"Runs that have ended. Name them again until an answer came."`
	Log     []LogText          `json:"log,omitempty" doc:"What its runs have written since the last time."`
	Leaving bool               `json:"leaving,omitempty" doc:"It ends soon and gets no new runs; those that it does stay with it."`

	ReportOnly bool `json:"report_only,omitempty" doc:"Answer at once and without runs: it gets them by its stream. running then needs only those with a progress."`
}

// Waits is how long the request may take for that reason alone.
func (r *PollRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// RunningRun is a run that a worker does.
type RunningRun struct {
	Run      string `json:"run" doc:"Run."`
	Token    uint64 `json:"token" doc:"Its token."`
	Progress int    `json:"progress,omitempty" minimum:"0" maximum:"100" doc:"How far it is, in percent."`
}

// DoneRun is how a run ended.
type DoneRun struct {
	Run     string `json:"run" doc:"Run."`
	Token   uint64 `json:"token" doc:"Its token."`
	Outcome string `json:"outcome,omitempty" enum:"succeeded,failed,killed" doc:"How it ended; killed when the worker was told to cancel it. Default succeeded."`
	Status  int    `json:"status,omitempty" doc:"An exit status or the like."`
	Output  string `json:"output,omitempty" doc:"What to remember of it. The row keeps the last 256 bytes, the log all."`
}

// LogText is what a run has written.
type LogText struct {
	Run   string `json:"run" doc:"Run."`
	Token uint64 `json:"token" doc:"Its token."`
	Text  string `json:"text" doc:"Text of one or more lines."`
}

// Polled is the answer.
type Polled struct {
	Runs    []Assignment `json:"runs,omitempty" doc:"New runs."`
	Cancel  []string     `json:"cancel,omitempty" doc:"Runs that it shall end, because they were killed, took too long or are somebody else's by now."`
	Refused []RefusedRun `json:"refused,omitempty" doc:"Results that do not count."`
}

// RefusedRun is a result that does not count.
type RefusedRun struct {
	Run     string `json:"run" doc:"Run."`
	Code    string `json:"code" doc:"stale_token: somebody else does it by now. not_found: there is no such run any more."`
	Message string `json:"message" doc:"The same in words."`
}

// Assignment is a run for a worker.
type Assignment struct {
	Run     string             `json:"run" doc:"Run, with its shard."`
	Token   uint64             `json:"token" doc:"Fencing token, which grows with each try: what it writes elsewhere should carry it."`
	Area    string             `json:"area" doc:"Area of the job."`
	Job     string             `json:"job" doc:"The job."`
	Queue   string             `json:"queue" doc:"Queue."`
	Due     time.Time          `json:"due" doc:"When it was due."`
	Attempt uint64             `json:"attempt" doc:"Number of the try, from 1."`
	Shard   int                `json:"shard,omitempty" doc:"Its shard, from 0."`
	Shards  int                `json:"shards,omitempty" doc:"How many shards the run has."`
	Timeout operation.Duration `json:"timeout,omitempty" doc:"How long it may take."`
	Params  map[string]string  `json:"params,omitempty" doc:"Parameters."`
	Input   string             `json:"input,omitempty" doc:"What the job's definition has for workers."`
}

// WorkerRequest names a worker.
type WorkerRequest struct {
	Worker string `json:"worker" doc:"Id of the worker."`
}

// ListWorkersRequest asks for workers.
type ListWorkersRequest struct {
	operation.Page
	Area  string `json:"area,omitempty" doc:"Only those of an area."`
	Queue string `json:"queue,omitempty" doc:"Only those that serve a queue."`
	Stale bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// WorkerList is one page.
type WorkerList struct {
	Workers []Worker `json:"workers" doc:"Workers in the order in which they came. Nodes that send requests are workers too."`
	operation.Next
}

// Worker is a process that does runs.
type Worker struct {
	ID     string            `json:"worker" doc:"Id."`
	Name   string            `json:"name,omitempty" doc:"Name."`
	Node   bool              `json:"node,omitempty" doc:"It is a node of NekoQ, which sends requests and messages."`
	Area   string            `json:"area,omitempty" doc:"Area of its queues."`
	Queues []string          `json:"queues,omitempty" doc:"Queues that it serves."`
	Slots  int               `json:"slots" doc:"How many runs it does at a time."`
	Busy   int               `json:"busy" doc:"How many it does now."`
	Weight int               `json:"weight,omitempty" doc:"Its share with weighted routing."`
	Labels map[string]string `json:"labels,omitempty" doc:"What else it said of itself."`
	Since  time.Time         `json:"since" doc:"When it came."`
}

// FormatWorker gives the id of a worker: 17 in the area default, and 17.eu in the area eu.
func FormatWorker(number uint64, area string) string {
	id := strconv.FormatUint(number, 10)
	if AreaOf(area) == RootArea {
		return id
	}
	return id + "." + area
}

// SplitWorker gives the parts of a worker's id.
func SplitWorker(id string) (number, area string) {
	number, area, _ = strings.Cut(id, ".")
	return number, AreaOf(area)
}
