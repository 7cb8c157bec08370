package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on commands.
var (
	Dispatch = operation.Call[DispatchRequest, Command]{
		Name: "hosts.dispatch", Method: 0x0810, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/commands", Summary: "Run a command or call a processor on hosts",
		Text:  "Also requires write host/AREA/HOST for every selected host, or nothing runs. Each host executes the command at most once and gets an outcome. A report that comes late replaces the outcome timed_out or lost.",
		Needs: func(r *DispatchRequest) []auth.Demand { return need(auth.Write, CommandResource(r.Name())) },
	}
	RetryCommand = operation.Call[CommandRequest, Command]{
		Name: "hosts.command_retry", Method: 0x0811, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/commands/{command}/retry", Summary: "Repeat a finished command on the hosts where it did not succeed",
		Text: "Creates a new command, and requires the same permissions as dispatching it. " +
			"A host with an assumed outcome reports its result first, and does not repeat a success.",
		Needs: operation.LoggedIn[CommandRequest],
	}
	CancelCommand = operation.Call[CommandRequest, Command]{
		Name: "hosts.command_cancel", Method: 0x0812, Effect: operation.Write,
		Route: "POST " + route + "/commands/{command}/cancel", Summary: "Skip the hosts that have not started a command",
		Text:  "Requires the same permissions as dispatching it. Hosts that have started run to the end.",
		Needs: operation.LoggedIn[CommandRequest],
	}
	ListCommands = operation.Call[ListCommandsRequest, CommandList]{
		Name: "hosts.command_list", Method: 0x0813, Route: "GET " + route + "/commands", Summary: "List commands, newest first", Partial: true,
		Needs: func(*ListCommandsRequest) []auth.Demand { return need(auth.Read, CommandResource("")) },
	}
	GetCommand = operation.Call[CommandRequest, Command]{
		Name: "hosts.command_get", Method: 0x0814, Route: "GET " + route + "/commands/{command}", Summary: "Get a command and its progress",
		Text: toSeeCommand, Needs: operation.LoggedIn[CommandRequest],
	}
	ListResults = operation.Call[ListResultsRequest, ResultList]{
		Name: "hosts.result_list", Method: 0x0815, Route: "GET " + route + "/commands/{command}/results",
		Summary: "List the results of a command by host",
		Text:    toSeeResults, Needs: operation.LoggedIn[ListResultsRequest],
	}
	FollowCommand = operation.Stream[CommandRequest, Progress]{
		Name: "hosts.command_follow", Method: 0x0816,
		Route: "GET " + route + "/commands/{command}/progress", Summary: "Follow the results of a command",
		Text:  "Sends each final result once, those that exist already first, and ends with the command. A late report is not sent again. " + toSeeResults,
		Needs: operation.LoggedIn[CommandRequest],
	}
	GetOutput = operation.Call[OutputRequest, Output]{
		Name: "hosts.output", Method: 0x0817, Route: "GET " + route + "/commands/{command}/results/{host}/output",
		Summary: "Get the whole output of a command on one host",
		Text:    toSeeResults, Needs: operation.LoggedIn[OutputRequest],
	}
)

const (
	toSeeCommand = "Requires read or write on command/NAME."
	toSeeResults = "Requires read or write on command/NAME, and on host/AREA/HOST for each result."
)

// TypeCommand is the built-in message type: a command from the host's allow-list.
const TypeCommand = "command"

// Limits of commands.
const (
	MaxInputBytes    = 64 << 10
	MaxOutputBytes   = 1 << 20   // of each stream
	MaxTailBytes     = 1 << 10   // of each stream, in the replicated result
	MaxChildrenBytes = 512 << 10 // of a child cluster's nested results, as JSON
	MaxTreeDepth     = 8
	DefaultTimeout   = time.Minute
	MaxTimeout       = 24 * time.Hour
	MaxExpire        = 72 * time.Hour
	KeepCommands     = 7 * 24 * time.Hour
	MaxResults       = 100_000 // of all commands together
)

// Selector chooses hosts. It needs All, Hosts or Labels; Hosts and Labels can be combined.
type Selector struct {
	All    bool              `json:"all,omitempty" doc:"Select all hosts."`
	Hosts  []string          `json:"hosts,omitempty" maxCount:"5000" maxBytes:"63" doc:"Select these hosts."`
	Labels map[string]string `json:"labels,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"Select the hosts that have all of these labels."`
	Area   string            `json:"area,omitempty" maxBytes:"256" doc:"Select only hosts in this area or below it."`
	Deep   bool              `json:"deep,omitempty" doc:"Also pass the command and the labels down to attached clusters."`
}

// Message is what each host receives.
type Message struct {
	Type    string   `json:"type,omitempty" maxBytes:"63" doc:"Message type of a processor. Defaults to command."`
	Command string   `json:"command,omitempty" maxBytes:"63" doc:"For the type command: a name from the host's allow-list."`
	Args    []string `json:"args,omitempty" maxCount:"256" maxBytes:"4096" maxTotalBytes:"65536" doc:"For the type command: its arguments. No shell interprets them."`
	Input   []byte   `json:"input,omitempty" maxBytes:"65536" doc:"For a processor: the message body."`
}

// IsCommand reports whether the message has the built-in type.
func (m *Message) IsCommand() bool { return m.Type == "" || m.Type == TypeCommand }

// Name returns the name that permissions refer to: the command, or else the message type.
func (m *Message) Name() string {
	if m.IsCommand() {
		return m.Command
	}
	return m.Type
}

// Pacing controls when hosts get a command and how long they may take.
type Pacing struct {
	Timeout   operation.Duration `json:"timeout,omitempty" doc:"Time limit on each host, 1s to 24h. Defaults to 1m."`
	Expire    operation.Duration `json:"expire,omitempty" doc:"How long to wait for offline hosts, up to 72h. By default they fail at once."`
	Batch     string             `json:"batch,omitempty" maxBytes:"8" doc:"Hosts in each batch, such as 3 or 10%. A batch starts when the previous one has finished. By default all hosts run in parallel."`
	MaxFailed *int               `json:"max_failed,omitempty" doc:"Skip the hosts that have not started when more than this many hosts have not succeeded. Requires batch. By default all batches run."`
}

// DispatchRequest sends a message to hosts.
type DispatchRequest struct {
	Selector
	Message
	Pacing
	Key string `json:"key,omitempty" maxBytes:"256" doc:"Deduplication key. While the caller's command with this key is stored, it is returned and nothing runs again. Reusing the key for another message is rejected."`

	// Path lists the IDs of the clusters that passed the command down. Only the server sets it.
	Path []string `json:"-"`
	// RetryOf is the ID of an earlier command that this one repeats. Only the server sets it.
	RetryOf uint64 `json:"-"`
	// StartBy is the last time at which a host may begin, except in later batches. Only the server sets it.
	StartBy time.Time `json:"-"`
	// Deadline ends the command on all hosts, even before their Timeout. Only the server sets it.
	Deadline time.Time `json:"-"`
	// Series names commands with a Deadline that must not overlap on a host. Only the server sets it.
	Series string `json:"-"`
	// RepeatsSuccesses makes a retry omit only the hosts whose success came late. Only the server sets it.
	RepeatsSuccesses bool `json:"-"`
}

// The states of a Result. All but the first three are outcomes. These are final, except that
// a host's late report replaces TimedOut and Lost.
const (
	Queued   = "queued"    // its batch has not started
	Waiting  = "waiting"   // the host is offline, and the command has not expired
	Running  = "running"   // sent to the host
	OK       = "ok"        // exit status 0, or the processor replied ok
	Failed   = "failed"    // another exit status, a program that did not start, or the processor replied err
	Refused  = "refused"   // not executed; Code says why
	Offline  = "offline"   // not executed
	TimedOut = "timed_out" // killed at the deadline, or no result by then
	Lost     = "lost"      // the host or its agent went away; it may have been executed
	Skipped  = "skipped"   // not executed: cancelled, too late, or too many hosts failed
)

// IsFinal reports whether a state is an outcome.
func IsFinal(state string) bool { return state != Queued && state != Waiting && state != Running }

// The codes that explain an outcome.
const (
	CodeUnknownCommand = "unknown_command"
	CodeNotAllowed     = "not_allowed"
	CodeUnknownType    = "unknown_type"
	CodeProcessorDown  = "processor_down"
	CodeMaintenance    = "maintenance"
	CodeNotStarted     = "not_started"
	CodeNoHosts        = "no_hosts"
	CodeLoop           = "loop"

	// CodeAlreadySucceeded is that of a retry that was not executed, because of an earlier success.
	CodeAlreadySucceeded = "already_succeeded"
	// CodeMissedStart is that of a host that was skipped, because a job's start_within had passed.
	CodeMissedStart = "missed_start"
)

// Command is a dispatched message and its progress.
type Command struct {
	ID uint64 `json:"id,string" doc:"ID of the command."`
	Selector
	Message
	Pacing
	Actor    string         `json:"actor" doc:"Who dispatched it."`
	Created  time.Time      `json:"created" doc:"When it was dispatched."`
	Finished time.Time      `json:"finished,omitzero" doc:"When the last host got its outcome. Absent until then."`
	Total    int            `json:"total" doc:"Number of selected hosts."`
	Outcomes map[string]int `json:"outcomes" doc:"Number of hosts by outcome, so far."`
	Assumed  int            `json:"assumed,omitempty" doc:"Number of hosts that are timed_out or lost because they have not reported. Their reports will replace these outcomes."`
}

// Succeeded reports whether every host has the outcome ok.
func (c *Command) Succeeded() bool { return c.Outcomes[OK] == c.Total }

// Result is the state of a command on one host.
type Result struct {
	Host       string    `json:"host" maxBytes:"63" doc:"Name of the host."`
	State      string    `json:"state" maxBytes:"16" enum:"queued,waiting,running,ok,failed,refused,offline,timed_out,lost,skipped" doc:"Progress or outcome."`
	Code       string    `json:"code,omitempty" maxBytes:"32" doc:"Reason for the outcome: unknown_command, not_allowed, unknown_type, processor_down, maintenance, not_started, no_hosts, loop, missed_start or already_succeeded."`
	Error      string    `json:"error,omitempty" maxBytes:"1024" doc:"Explanation of an outcome other than ok, or of the code already_succeeded."`
	ExitStatus *int      `json:"exit_status,omitempty" doc:"Exit status of a command; 128 plus the signal if it was killed."`
	Stdout     string    `json:"stdout,omitempty" maxBytes:"4096" doc:"Last 1 KiB of the standard output, or of the processor's reply. Bytes that are not UTF-8 are replaced."`
	Stderr     string    `json:"stderr,omitempty" maxBytes:"4096" doc:"Last 1 KiB of the standard error."`
	More       bool      `json:"more,omitempty" doc:"True if stdout and stderr are not the exact output; the output operation returns that."`
	Started    time.Time `json:"started,omitzero" doc:"When the command was sent to the host."`
	Finished   time.Time `json:"finished,omitzero" doc:"When the outcome was recorded."`
	Late       bool      `json:"late,omitempty" doc:"True if the host's report has replaced an assumed outcome."`
	Children   []Result  `json:"children,omitempty" maxCount:"5000" maxDepth:"8" doc:"For an attached cluster: the results of its hosts."`
}

// MayChange reports whether the outcome can be an assumed one, which the host's report would replace.
func (r *Result) MayChange() bool {
	return (r.State == TimedOut || r.State == Lost) && r.ExitStatus == nil && !r.Late
}

// CommandRequest names a command.
type CommandRequest struct {
	Command uint64 `json:"command,string" doc:"ID of the command."`
}

// ListCommandsRequest asks for a page of commands.
type ListCommandsRequest struct {
	operation.Page
	Host string `json:"host,omitempty" maxBytes:"63" doc:"Only commands that selected this host."`
}

// CommandList is a page of commands.
type CommandList struct {
	Commands []Command `json:"commands" doc:"Commands, newest first, without their input."`
	operation.Next
}

// ListResultsRequest asks for a page of results.
type ListResultsRequest struct {
	operation.Page
	CommandRequest
}

// ResultList is a page of results.
type ResultList struct {
	Results []Result `json:"results" doc:"Results in the order of the hosts' names."`
	operation.Next
}

// Progress is one message of FollowCommand.
type Progress struct {
	Total   int      `json:"total" doc:"Number of selected hosts."`
	Results []Result `json:"results" doc:"Final results that this stream has not sent yet."`
	Done    bool     `json:"done,omitempty" doc:"True in the last message."`
}

// OutputRequest asks for the output of a command on a host.
type OutputRequest struct {
	CommandRequest
	HostRequest
	operation.OnNode
}

// Output is the exact output of a command on a host.
type Output struct {
	Stdout    []byte `json:"stdout,omitempty" maxBytes:"1048576" doc:"Standard output, or the processor's reply."`
	Stderr    []byte `json:"stderr,omitempty" maxBytes:"1048576" doc:"Standard error."`
	Truncated bool   `json:"truncated,omitempty" doc:"True if a stream exceeded 1 MiB, so that only its last 1 MiB was kept."`
}
