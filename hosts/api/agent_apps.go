package api

import (
	"time"

	"nekoq/services/operation"
)

// The operations of agents that run apps.
var (
	ReportInstances = operation.Call[InstanceReports, operation.Empty]{
		Name: "apps.agent_report", Method: 0x0850, Effect: operation.Repeat, NativeOnly: forAgents, Summary: "Report the state of a host's apps",
		InMaintenance: true,
		Text:          "Ignores a report whose sequence is not the highest so far, and apps that are not the host's.", Needs: AsAgent[InstanceReports],
	}
	ReportLog = operation.Call[LogReply, operation.Empty]{
		Name: "apps.agent_log", Method: 0x0851, Effect: operation.Repeat, InMaintenance: true,
		NativeOnly: forAgents, Summary: "Respond to a log query", Needs: AsAgent[LogReply],
	}
	GetAppToken = operation.Call[AppTokenRequest, AppToken]{
		Name: "apps.agent_token", Method: 0x0852, NativeOnly: forAgents, InMaintenance: true,
		Summary: "Get the access token with which an app calls a service", Needs: AsAgent[AppTokenRequest],
	}
	ConfirmStep = operation.Call[StepRef, Permit]{
		Name: "apps.agent_confirm", Method: 0x0853, NativeOnly: forAgents,
		Summary: "Ask whether a step of a rollout may still begin", Needs: AsAgent[StepRef],
	}
	ReportHook = operation.Call[HookReport, Permit]{
		Name: "apps.agent_hook", Method: 0x0854, Effect: operation.Repeat, NativeOnly: forAgents, InMaintenance: true,
		Summary: "Claim a before_release command, or report its outcome", Needs: AsAgent[HookReport],
	}
)

// AppSet is everything that a host should run. The agent stops and removes apps that are not in it.
type AppSet struct {
	Apps []AppTask `json:"apps" doc:"The apps that select the host."`
}

// AppTask is the wanted state of an app on one host.
type AppTask struct {
	AppRef
	Incarnation uint64       `json:"incarnation" doc:"Differs when the app was deleted and created again, so that release numbers start over."`
	Run         *HostRelease `json:"run,omitempty" doc:"Release to run. Absent if the app is stopped or has none for this host yet."`
	Step        uint64       `json:"step,omitempty" doc:"Changes whenever the host should start Run afresh: for a release, a rollback or a restart."`
	MayUndo     bool         `json:"may_undo,omitempty" doc:"If the step fails, return to the release that ran before it without waiting for the cluster. Otherwise keep trying."`
	Stage       *HostRelease `json:"stage,omitempty" doc:"Release to check against the allow-list, download and unpack, but not to run."`
	Hook        bool         `json:"hook,omitempty" doc:"Claim and run the before_release command of Stage."`
}

// StepRef names the step of an AppTask.
type StepRef struct {
	AppRef
	Incarnation uint64 `json:"incarnation" doc:"That of the task."`
	Step        uint64 `json:"step" doc:"That of the task."`
	Running     bool   `json:"running,omitempty" doc:"True if the step would replace a release that runs on the host."`
}

// HostRelease is a release as one host needs it.
type HostRelease struct {
	Number  uint64            `json:"number" doc:"Number of the release."`
	Spec    AppSpec           `json:"spec" doc:"Definition, with defaults filled in."`
	Package *Package          `json:"package,omitempty" doc:"The package for the host's platform."`
	Env     map[string]string `json:"env,omitempty" doc:"Environment variables with configuration and secrets inserted."`
	Files   map[string]string `json:"files,omitempty" doc:"Contents of files by path, with configuration and secrets inserted."`
	Error   string            `json:"error,omitempty" doc:"Why the host cannot run the release, such as a missing package for its platform. Fails the step or the staging, but stops nothing that runs."`

	Protocol int `json:"protocol,omitempty" doc:"If set, the error applies only to agents that do not know this version of the protocol."`
}

// The versions of the protocol between nodes and agents.
const (
	// Protocol has HookSpec, StopSpec, an app's files, and checks over HTTPS or by a command.
	Protocol = 1
	// ProtocolWithMainFirst also has StopSpec.MainFirst.
	ProtocolWithMainFirst = 2
)

// NewestProtocol returns the version that the nodes and agents of this build know.
func NewestProtocol() int { return ProtocolWithMainFirst }

// Rejection returns why an agent of this version cannot run the release, or "".
func (r *HostRelease) Rejection() string {
	if r.Protocol != 0 && r.Protocol <= NewestProtocol() {
		return ""
	}
	return r.Error
}

// The values of InstanceState.State.
const (
	InstancePending   = "pending"   // nothing runs yet
	InstanceStarting  = "starting"  // the process runs, and no check has passed yet
	InstanceHealthy   = "healthy"   // the process runs, and passes its check if it has one
	InstanceUnhealthy = "unhealthy" // the process runs, and fails its check
	InstanceCrashing  = "crashing"  // the process does not start, or keeps ending even if it is healthy in between
	InstanceStopped   = "stopped"
)

// InstanceState is what an agent reports about an app.
type InstanceState struct {
	State    string    `json:"state" maxBytes:"16" enum:"pending,starting,healthy,unhealthy,crashing,stopped" doc:"State of the process."`
	Release  uint64    `json:"release,omitempty" doc:"Number of the release that runs."`
	PID      int       `json:"pid,omitempty" doc:"Process ID."`
	Port     int       `json:"port,omitempty" doc:"Port of its service."`
	Started  time.Time `json:"started,omitzero" doc:"When the process started."`
	Restarts int       `json:"restarts,omitempty" doc:"Number of restarts of this release."`
	Message  string    `json:"message,omitempty" maxBytes:"1024" doc:"Reason for the last restart or failure."`
}

// InstanceReport is the state of one app and of its rollout on a host.
type InstanceReport struct {
	AppRef
	InstanceState
	Incarnation uint64 `json:"incarnation" doc:"That of the task."`
	Step        uint64 `json:"step,omitempty" doc:"The last step that the agent began."`
	StepDone    bool   `json:"step_done,omitempty" doc:"The release of the step has been healthy for update.healthy_for."`
	StepError   string `json:"step_error,omitempty" maxBytes:"1024" doc:"Why the step failed: the process ended, or was not healthy within update.deadline."`
	Staged      uint64 `json:"staged,omitempty" doc:"Number of the release whose staging has ended."`
	StageError  string `json:"stage_error,omitempty" maxBytes:"1024" doc:"Why that staging failed."`
}

// InstanceReports are sent after a change, and after each reconnect.
type InstanceReports struct {
	Sequence  int64            `json:"sequence" doc:"Grows with each report of the host, also across restarts, so that a late one is ignored."`
	Instances []InstanceReport `json:"instances" maxCount:"1000" doc:"All apps of the host."`
}

// LogQuery asks an agent for the log of an app.
type LogQuery struct {
	AppRef
	ID       uint64 `json:"id" doc:"To be repeated in the reply."`
	Node     string `json:"node" doc:"To be repeated in the reply."`
	Lines    int    `json:"lines" doc:"Number of last lines, if there is no cursor."`
	After    string `json:"after,omitempty" doc:"Cursor of an earlier reply."`
	MaxBytes int    `json:"max_bytes" doc:"Maximum size of the text."`
}

// LogReply responds to a LogQuery.
type LogReply struct {
	operation.OnNode
	ID     uint64 `json:"id" doc:"That of the query."`
	Text   []byte `json:"text,omitempty" maxBytes:"1048576" doc:"The log."`
	Cursor string `json:"cursor,omitempty" maxBytes:"60" doc:"Position after the text."`
	Error  string `json:"error,omitempty" maxBytes:"1024" doc:"Why the log could not be read."`
}

// AppTokenRequest asks for the token of one of the host's apps.
type AppTokenRequest struct {
	AppRef
	Service string `json:"service" maxBytes:"63" doc:"A service in the app's uses; the audience of the token."`
}

// AppToken is an access token with the subject app:AREA/NAME.
type AppToken struct {
	Token     string             `json:"token,omitempty" doc:"The token. Absent while authentication is disabled."`
	ExpiresIn operation.Duration `json:"expires_in,omitempty" doc:"Its lifetime."`
}
