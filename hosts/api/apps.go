package api

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const appRoute = route + "/apps/{name}"

// The operations on apps.
var (
	ApplyApp = operation.Call[ApplyAppRequest, AppliedApp]{
		Name: "apps.apply", Method: 0x0840, Effect: operation.Write, Route: "PUT " + appRoute, Summary: "Create or update an app",
		Text:  "A changed definition starts a release; the same definition again only makes the caller its owner. The caller also needs write telemetry/NAME, write service/AREA/NAME if it has a service, and read on the services, configuration and secrets that it names.",
		Needs: func(r *ApplyAppRequest) []auth.Demand { return r.need(auth.Write) },
	}
	ListApps = operation.Call[ListAppsRequest, AppList]{
		Name: "apps.list", Method: 0x0841, Route: "GET " + route + "/apps", Summary: "List apps", Partial: true,
		Needs: func(r *ListAppsRequest) []auth.Demand { return need(auth.Read, AppResource(r.Area, "")) },
	}
	GetApp = operation.Call[AppRef, App]{
		Name: "apps.get", Method: 0x0842, Route: "GET " + appRoute, Summary: "Get an app with its rollout and instances", Needs: readApp,
	}
	WatchApp = operation.Stream[AppRef, App]{
		Name: "apps.watch", Method: 0x0843, Route: "GET " + appRoute + "/status", Summary: "Watch an app", IsWatch: true,
		Text: "Sends the app at once, and again after each change.", Needs: readApp,
	}
	ListReleases = operation.Call[AppRef, ReleaseList]{
		Name: "apps.releases", Method: 0x0844, Route: "GET " + appRoute + "/releases",
		Summary: "List the last 20 releases of an app", Needs: readApp,
	}
	PromoteApp = operation.Call[AppRef, App]{
		Name: "apps.promote", Method: 0x0845, Effect: operation.Write, Route: "POST " + appRoute + "/promote",
		Summary: "Continue a rollout after its canary", Needs: writeApp,
	}
	RollBackApp = operation.Call[RollbackRequest, App]{
		Name: "apps.rollback", Method: 0x0846, Effect: operation.Write, Route: "POST " + appRoute + "/rollback", Summary: "Roll an app back",
		Needs: func(r *RollbackRequest) []auth.Demand { return r.need(auth.Write) },
	}
	RestartApp = operation.Call[AppRef, App]{
		Name: "apps.restart", Method: 0x0847, Effect: operation.Write, Route: "POST " + appRoute + "/restart",
		Summary: "Restart an app in batches, or start a stopped one", Needs: writeApp,
	}
	StopApp = operation.Call[AppRef, App]{
		Name: "apps.stop", Method: 0x0848, Effect: operation.Write,
		Route: "POST " + appRoute + "/stop", Summary: "Stop an app on all hosts", Needs: writeApp,
	}
	DeleteApp = operation.Call[AppRef, operation.Empty]{
		Name: "apps.delete", Method: 0x0849, Effect: operation.Write,
		Route: "DELETE " + appRoute, Summary: "Stop and delete an app and its history",
		Needs: func(r *AppRef) []auth.Demand { return r.need(auth.Delete) },
	}
	GetAppLogs = operation.Call[LogsRequest, Logs]{
		Name: "apps.logs", Method: 0x084a, Route: "GET " + appRoute + "/logs", Summary: "Read the logs of an app from its hosts",
		Needs: func(r *LogsRequest) []auth.Demand { return r.need(auth.Read) },
	}
)

func readApp(r *AppRef) []auth.Demand  { return r.need(auth.Read) }
func writeApp(r *AppRef) []auth.Demand { return r.need(auth.Write) }

// AppRef names an app.
type AppRef struct {
	Area string `json:"area,omitempty" in:"query" maxBytes:"256" doc:"Area of the app. Defaults to default."`
	Name string `json:"name" maxBytes:"63" doc:"Name of the app, which is also its name in discovery."`
}

// String returns AREA/NAME.
func (r AppRef) String() string { return cmp.Or(r.Area, DefaultArea) + "/" + r.Name }

func (r AppRef) need(a auth.Action) []auth.Demand {
	return need(a, AppResource(cmp.Or(r.Area, DefaultArea), r.Name))
}

// AnyPlatform is the key of a package that runs everywhere.
const AnyPlatform = "any"

// AppSpec defines an app. An app file has the same fields, with paths in place of package hashes.
type AppSpec struct {
	Hosts   map[string]string `json:"hosts,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"The app runs on the hosts in its area or below it that have all of these labels."`
	Package map[string]string `json:"package,omitempty" maxCount:"16" maxKeyBytes:"65" maxBytes:"64" doc:"SHA-256 of an uploaded package by platform, such as linux/amd64, or any."`
	Command []string          `json:"command,omitempty" maxCount:"256" maxBytes:"4096" maxTotalBytes:"65536" doc:"Program and arguments. A relative path is inside the package. Without a command the app is only a sidecar."`
	User    string            `json:"user,omitempty" maxBytes:"63" doc:"User to run as, who may also call through the app's sidecar. Defaults to the agent's user."`
	Env     map[string]string `json:"env,omitempty" maxCount:"256" maxKeyBytes:"256" maxBytes:"32768" maxTotalBytes:"131072" secret:"in_config" doc:"Environment variables. ${GROUP/KEY} inserts a configuration item or secret, and $$ a dollar sign."`
	Service *ServiceSpec      `json:"service,omitempty" doc:"Registers the app in discovery."`
	Restart RestartSpec       `json:"restart,omitzero" doc:"Reasons for a restart, besides the end of the process."`
	Stop    StopSpec          `json:"stop,omitzero" doc:"How the processes are stopped."`
	Uses    []string          `json:"uses,omitempty" maxCount:"64" maxBytes:"63" doc:"Services to call through the sidecar. Each gives a variable such as ORDERS_URL."`
	Handles []string          `json:"handles,omitempty" maxCount:"64" maxBytes:"63" doc:"Message types that the app handles as a processor."`
	Update  UpdateSpec        `json:"update,omitzero" doc:"How releases are rolled out."`

	Files         map[string]string `json:"files,omitempty" maxCount:"64" maxKeyBytes:"1024" maxBytes:"131072" maxTotalBytes:"131072" doc:"Contents of files by their path in the release's directory, with the references of env. Only the app's user can read them."`
	PackageFile   string            `json:"package_file,omitempty" maxBytes:"1024" doc:"If set, the package is not unpacked, but becomes one executable file with this path, such as shop.jar."`
	BeforeRelease *HookSpec         `json:"before_release,omitempty" doc:"A command that runs once before each release, such as a database migration."`
}

// ServiceSpec registers an app in discovery.
type ServiceSpec struct {
	Port  int       `json:"port,omitempty" doc:"Port that the app listens on, also given as PORT. By default the agent picks a free one."`
	Check CheckSpec `json:"check,omitzero" doc:"Health check."`
}

// CheckSpec is the health check of an app.
type CheckSpec struct {
	HTTP     string             `json:"http,omitempty" maxBytes:"1024" doc:"Path that must respond with a 2xx status. By default the port must accept a connection."`
	Interval operation.Duration `json:"interval,omitempty" doc:"Time between checks, 100ms to 1h. Defaults to 5s."`
	Timeout  operation.Duration `json:"timeout,omitempty" doc:"Time limit of a check, 100ms to 1m. Defaults to 2s."`

	HTTPS string `json:"https,omitempty" maxBytes:"1024" doc:"Like http, but over TLS. The certificate is not verified."`
	Host  string `json:"host,omitempty" maxBytes:"260" doc:"Host header and TLS server name. The check still connects to the app's own port."`
	// Command is a pointer so that the struct is comparable.
	Command *[]string `json:"command,omitempty" maxCount:"256" maxBytes:"4096" maxTotalBytes:"65536" doc:"Program and arguments that must exit with status 0. It runs with the app's user, directory and environment."`
}

// RestartSpec lists the reasons for a restart.
type RestartSpec struct {
	Memory    string   `json:"memory,omitempty" maxBytes:"32" doc:"Restart when all processes of the app together use more memory than this, such as 512MiB."`
	Unhealthy int      `json:"unhealthy,omitempty" doc:"Restart after this many failed checks in a row. By default failed checks only take the instance out of discovery."`
	OnChange  []string `json:"on_change,omitempty" maxCount:"64" maxBytes:"4096" doc:"Restart when one of these files changes. Absolute paths."`
}

// The values of UpdateSpec.Promote.
const (
	PromoteAuto   = "auto"
	PromoteManual = "manual"
)

// UpdateSpec controls rollouts.
type UpdateSpec struct {
	Canary     int                `json:"canary,omitempty" doc:"Number of hosts that get a release first. Defaults to 0."`
	Promote    string             `json:"promote,omitempty" maxBytes:"16" doc:"Whether the rollout continues after a healthy canary (auto, the default) or waits to be promoted (manual)."`
	Batch      string             `json:"batch,omitempty" maxBytes:"8" doc:"Hosts that are updated at a time, such as 2 or 25%. Defaults to 1."`
	HealthyFor operation.Duration `json:"healthy_for,omitempty" doc:"How long an instance must stay healthy before its update is complete. Defaults to 10s."`
	Deadline   operation.Duration `json:"deadline,omitempty" doc:"Time limit of each step on each host. Defaults to 5m."`
}

// ApplyAppRequest creates or updates an app.
type ApplyAppRequest struct {
	AppRef
	AppSpec
	New bool `json:"new,omitempty" in:"query" doc:"Fail if the app already exists."`

	IfChanged bool `json:"if_changed,omitempty" in:"query" doc:"If this is the definition that was last applied, do not undo a rollback or a stop, and do not repeat a failed release. Manifests are applied this way."`
}

// AppliedApp is the response to ApplyApp.
type AppliedApp struct {
	App
	Changed bool `json:"changed" doc:"False if the app had this definition already, or was kept."`

	Release uint64 `json:"release,omitempty" doc:"Number of the release that has this definition."`
	Kept    string `json:"kept,omitempty" doc:"With if_changed: why the app does not run this definition, and was left as it is."`
}

// The states of an App.
const (
	AppRollingOut        = "rolling_out"
	AppAwaitingPromotion = "awaiting_promotion"
	AppRollingBack       = "rolling_back"
	AppRunning           = "running" // no rollout is under way
	AppFailed            = "failed"  // no release has completed, and the last one failed
	AppStopped           = "stopped"
)

// App is an app and its state.
type App struct {
	AppRef
	State     string     `json:"state" enum:"rolling_out,awaiting_promotion,rolling_back,running,failed,stopped" doc:"State of the app."`
	Current   uint64     `json:"current,omitempty" doc:"Number of the last completed release, which new hosts get."`
	Latest    Release    `json:"latest" doc:"The newest release."`
	Rollout   *Rollout   `json:"rollout,omitempty" doc:"The rollout that is under way."`
	Failure   string     `json:"failure,omitempty" doc:"Why the last release or restart failed. Absent once the app is changed again."`
	Hosts     int        `json:"hosts" doc:"Number of hosts that the app selects."`
	Healthy   int        `json:"healthy" doc:"Number of online hosts on which it is healthy."`
	Instances []Instance `json:"instances,omitzero" doc:"State on each host. Not in lists."`
	Owner     string     `json:"owner,omitempty" doc:"User with whose permissions the app acts. Absent if it was applied without authentication."`
	Blocked   string     `json:"blocked,omitempty" doc:"Why the owner could not apply the app now. Its processes keep running, but it gets no new configuration or hosts."`
	Warning   string     `json:"warning,omitempty" doc:"Always empty."`
	Revision  uint64     `json:"revision,omitempty" doc:"Store revision of the last change, which includes the progress of a rollout."`
}

// The phases of a Rollout.
const (
	PhaseStaging = "staging"
	PhaseCanary  = "canary"
	PhaseBatches = "batches"
)

// Rollout is the progress of a release, rollback or restart.
type Rollout struct {
	Release uint64    `json:"release" doc:"Number of the release that hosts are moving to."`
	Phase   string    `json:"phase" enum:"staging,canary,batches" doc:"Current phase."`
	Started time.Time `json:"started" doc:"When the rollout began."`
	Updated int       `json:"updated" doc:"Number of hosts that have finished."`
	Note    string    `json:"note,omitempty" doc:"What the rollout is waiting for, or why it began."`
}

// The states of a Release.
const (
	ReleaseRollingOut = "rolling_out"
	ReleaseCompleted  = "completed"
	ReleaseFailed     = "failed"
	ReleaseSuperseded = "superseded" // replaced, rolled back or stopped before it completed
)

// Release is an immutable definition of an app.
type Release struct {
	Number  uint64            `json:"number" doc:"Number of the release, from 1."`
	Spec    AppSpec           `json:"spec" doc:"Definition, with defaults filled in."`
	Config  map[string]uint64 `json:"config,omitempty" doc:"Version of each configuration item that the definition names."`
	State   string            `json:"state" enum:"rolling_out,completed,failed,superseded" doc:"Outcome of its rollout."`
	Reason  string            `json:"reason,omitempty" doc:"Why the release was made."`
	Error   string            `json:"error,omitempty" doc:"Why it failed, and on which host."`
	Pending []string          `json:"pending,omitempty" doc:"Hosts that were offline or in maintenance when it completed. They follow later."`
	Actor   string            `json:"actor" doc:"Who made it."`
	Created time.Time         `json:"created" doc:"When it was made."`

	BeforeRelease *HookRun `json:"before_release,omitempty" doc:"The run of its before_release command."`
}

// Instance is an app on one host.
type Instance struct {
	Host        string `json:"host" doc:"Name of the host."`
	Online      bool   `json:"online" doc:"Whether the host is online. If not, the other fields are its last report."`
	Maintenance bool   `json:"maintenance,omitempty" doc:"Whether the host is in maintenance mode."`
	Wanted      uint64 `json:"wanted,omitempty" doc:"Number of the release that the host should run."`
	InstanceState
}

// ListAppsRequest asks for a page of apps.
type ListAppsRequest struct {
	operation.Page
	Area string `json:"area,omitempty" maxBytes:"256" doc:"Only apps in this area."`
	Host string `json:"host,omitempty" maxBytes:"63" doc:"Only apps that select this host."`
}

// AppList is a page of apps.
type AppList struct {
	Apps []App `json:"apps" doc:"Apps in the order of their areas and names."`
	operation.Next
}

// ReleaseList is the history of an app.
type ReleaseList struct {
	Releases []Release `json:"releases" doc:"Releases, newest first."`
}

// RollbackRequest rolls an app back.
type RollbackRequest struct {
	AppRef
	Release    uint64  `json:"release,omitempty" doc:"Number of the release to return to. Defaults to the last completed one during a rollout, and else to the one that the current release replaced."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the app is at this revision."`
}

// LogsRequest reads the logs of an app.
type LogsRequest struct {
	AppRef
	operation.OnNode
	Host  string   `json:"host,omitempty" maxBytes:"63" doc:"Only this host."`
	Lines int      `json:"lines,omitempty" doc:"Number of last lines from each host that has no cursor, 1 to 10000. Defaults to 100."`
	After []string `json:"after,omitempty" maxCount:"5000" maxBytes:"128" doc:"Cursors of an earlier response, to get only what was written since."`
}

// Logs are the logs of an app.
type Logs struct {
	Hosts []HostLog `json:"hosts" doc:"Logs in the order of the hosts' names."`
}

// HostLog is the log of an app on one host.
type HostLog struct {
	Host   string `json:"host" doc:"Name of the host."`
	Text   string `json:"text" doc:"Standard output and standard error, as written. Bytes that are not UTF-8 are replaced."`
	Cursor string `json:"cursor,omitempty" doc:"Value for the parameter after."`
	Error  string `json:"error,omitempty" doc:"Why the log could not be read."`
}

// Position returns how many bytes the app had written before the cursor, or 0 without a cursor.
func (l *HostLog) Position() int64 {
	position, _ := strconv.ParseInt(strings.TrimPrefix(l.Cursor, l.Host+":"), 10, 64)
	return position
}

// FirstCursor returns the cursor before all output that the host keeps.
func (l *HostLog) FirstCursor() string { return l.Host + ":0" }
