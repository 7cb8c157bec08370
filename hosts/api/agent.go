package api

import (
	"strings"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations of agents. All but Enrol need a connection that authenticated with a HostKey.
var (
	Enrol = operation.Call[EnrolRequest, Host]{
		Name: "hosts.agent_enrol", Method: 0x0820, Effect: operation.Repeat, NativeOnly: forAgents, Summary: "Enrol a host",
		Text: "The enrolment token authorises it. The request is idempotent.", Needs: operation.Public[EnrolRequest],
	}
	WatchAssignments = operation.Stream[Hello, Assignment]{
		Name: "hosts.agent_watch", Method: 0x0821, NativeOnly: forAgents,
		Summary: "Receive the commands and apps of a host", Needs: AsAgent[Hello],
	}
	SendHeartbeat = operation.Call[Heartbeat, HeartbeatAck]{
		Name: "hosts.agent_heartbeat", Method: 0x0822, Effect: operation.Repeat, NativeOnly: forAgents, Summary: "Send a heartbeat",
		InMaintenance: true,
		Text:          "Fails with no_leader on a node that cannot pass heartbeats on, so that the agent tries another.", Needs: AsAgent[Heartbeat],
	}
	ReportResult = operation.Call[ResultReport, operation.Empty]{
		Name: "hosts.agent_result", Method: 0x0823, Effect: operation.Repeat, NativeOnly: forAgents, Summary: "Report the outcome of a command",
		InMaintenance: true,
		Text:          "Succeeds without effect if the host has reported an outcome already or the command is gone.", Needs: AsAgent[ResultReport],
	}
	ConfirmTask = operation.Call[TaskRef, Permit]{
		Name: "hosts.agent_confirm", Method: 0x0824, NativeOnly: forAgents,
		Summary: "Ask whether a command may still begin", Needs: AsAgent[TaskRef],
	}
)

const forAgents = "agents use the client port"

// AgentResource is what only a host's key may use.
var AgentResource = auth.Resource{Service: "hosts", Kind: "agent"}

// AsAgent is the permission of the operations of agents.
func AsAgent[Q any](*Q) []auth.Demand { return need(auth.Write, AgentResource) }

// HostKeyPrefix begins the text of every HostKey.
const HostKeyPrefix = "nqh1:"

// HostKey authenticates an agent. The agent makes the secret; the cluster stores its SHA-256.
type HostKey struct {
	Host     string
	Hardware string // of the machine that the agent runs on now, so that a cloned disk is noticed
	Secret   string
}

// Token returns the key as the client's token.
func (k HostKey) Token() string { return HostKeyPrefix + k.Host + ":" + k.Hardware + ":" + k.Secret }

// ParseHostKey reverses Token.
func ParseHostKey(token string) (key HostKey, ok bool) {
	rest, ok := strings.CutPrefix(token, HostKeyPrefix)
	parts := strings.Split(rest, ":")
	if !ok || len(parts) != 3 {
		return HostKey{}, false
	}
	return HostKey{Host: parts[0], Hardware: parts[1], Secret: parts[2]}, true
}

// EnrolRequest adds a host.
type EnrolRequest struct {
	HostRequest
	Token    string `json:"token" maxBytes:"2048" doc:"Enrolment token."`
	KeyHash  []byte `json:"key_hash" maxBytes:"32" doc:"SHA-256 of the secret of the host's key."`
	Hardware string `json:"hardware" maxBytes:"64" doc:"Hexadecimal hash of the machine ID and DMI UUID, or the ID of a child cluster."`
	Facts    Facts  `json:"facts" doc:"Description of the machine."`
	Cluster  bool   `json:"cluster,omitempty" doc:"True if a child cluster attaches."`
}

// Hello opens the stream of an agent. It counts as a heartbeat.
type Hello struct {
	Facts Facts `json:"facts" doc:"Description of the machine."`
}

// Assignment is a message to an agent. The first of a stream has Settings, Apps and Open; later ones
// have what changed.
type Assignment struct {
	Settings *AgentSettings `json:"settings,omitempty" doc:"Settings of the host."`
	Tasks    []Task         `json:"tasks,omitempty" doc:"Commands to execute. A new stream repeats those without an outcome."`
	Open     []string       `json:"open,omitempty" doc:"Keys of the tasks that an earlier stream may have delivered. Part of the first message."`
	Apps     *AppSet        `json:"apps,omitempty" doc:"All apps of the host."`
	LogQuery *LogQuery      `json:"log_query,omitempty" doc:"A request for an app's log."`
	Lineage  []string       `json:"lineage,omitempty" doc:"For an attached cluster: the IDs of the clusters from the root to its parent. Part of the first message."`
}

// AgentSettings are what the cluster decides for an agent.
type AgentSettings struct {
	Area              string             `json:"area" doc:"Area of the host."`
	Maintenance       bool               `json:"maintenance,omitempty" doc:"Whether the host is in maintenance mode."`
	HeartbeatInterval operation.Duration `json:"heartbeat_interval" doc:"Time between heartbeats."`
	MetricsInterval   operation.Duration `json:"metrics_interval" doc:"Time between metrics samples."`
}

// Task is a command for one host.
type Task struct {
	ID  uint64 `json:"id,string" doc:"ID of the command."`
	Key string `json:"key" doc:"Identifies the command in the host's journal, also after the cluster was restored from a backup. Safe as a file name."`
	Message
	TimeLeft operation.Duration `json:"time_left" doc:"Time until the deadline. If there is none left, the host only reports what it has done with the task."`
	Labels   map[string]string  `json:"labels,omitempty" doc:"For an attached cluster: the labels that select its hosts."`
	Path     []string           `json:"path,omitempty" doc:"For an attached cluster: the IDs of the clusters above its parent that the command passed."`
	RetryOf  string             `json:"retry_of,omitempty" doc:"For an attached cluster: the key of the first task that this one repeats."`

	RepeatsSuccesses bool `json:"repeats_successes,omitempty" doc:"For an attached cluster: true if the retry omits only the hosts whose success came late."`

	Pacing *TaskPacing `json:"pacing,omitempty" doc:"For an attached cluster: how to pace its hosts. The time left then applies to each of them."`
}

// TaskPacing is what is left of a command's Pacing when the turn of an attached cluster comes.
type TaskPacing struct {
	Batch       string             `json:"batch,omitempty" doc:"Hosts in each batch. A percentage is one of the cluster's own hosts."`
	MaxFailed   *int               `json:"max_failed,omitempty" doc:"How many more hosts may fail."`
	Expire      operation.Duration `json:"expire,omitempty" doc:"How long to wait for offline hosts."`
	StartWithin operation.Duration `json:"start_within,omitempty" doc:"Time within which the first batch must begin, if there is a limit."`
	EndWithin   operation.Duration `json:"end_within,omitempty" doc:"Time within which all hosts must end, if there is a limit."`
}

// TaskRef names a Task.
type TaskRef struct {
	ID  uint64 `json:"id,string" doc:"ID of the command."`
	Key string `json:"key" maxBytes:"64" doc:"Key of the task."`

	Paced bool `json:"paced,omitempty" doc:"For an attached cluster: true if it follows the task's pacing."`
}

// Permit tells a host whether work that it was sent may begin now. It may unless Refusal or Wait is set.
type Permit struct {
	Refusal  string             `json:"refusal,omitempty" doc:"Why it must not begin."`
	Wait     bool               `json:"wait,omitempty" doc:"True if the host should ask again later."`
	TimeLeft operation.Duration `json:"time_left,omitempty" doc:"Time until the deadline of a command."`
}

// Heartbeat tells that an agent is alive.
type Heartbeat struct {
	Sample *Sample `json:"sample,omitempty" doc:"Metrics, once in each metrics interval."`
}

// HeartbeatAck is the response to a Heartbeat.
type HeartbeatAck struct {
	NextIn operation.Duration `json:"next_in" doc:"Time until the next heartbeat. Heartbeats that arrive together cost a node less."`
}

// ResultReport is the outcome of a task.
type ResultReport struct {
	ID         uint64   `json:"id,string" doc:"ID of the command."`
	Key        string   `json:"key" maxBytes:"64" doc:"Key of the task."`
	Outcome    string   `json:"outcome" maxBytes:"16" doc:"One of ok, failed, refused, timed_out and lost."`
	Code       string   `json:"code,omitempty" maxBytes:"32" doc:"Reason for the outcome."`
	Error      string   `json:"error,omitempty" maxBytes:"1024" doc:"Explanation of an outcome other than ok."`
	ExitStatus *int     `json:"exit_status,omitempty" doc:"Exit status of a command."`
	Children   []Result `json:"children,omitempty" maxCount:"5000" maxDepth:"8" doc:"For an attached cluster: the results of its hosts, at most 512 KiB as JSON."`
	Output
}
