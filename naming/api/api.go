// Package api declares the operations of service discovery and their request and response types. The
// server and the Go SDK share it.
//
// A process, called a client, announces its instances with [Register] and keeps them alive with
// [Heartbeat]. Callers find instances with [Query] or [Watch]. Operators can override an instance's
// registered values with an [Edit].
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"strings"
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Fixed limits, which no setting changes.
const (
	MaxName      = 255      // bytes in a service, instance, client or port name
	MaxAddresses = 8        // addresses per instance
	MaxPorts     = 64       // named ports per instance
	MaxTags      = 64       // tags per instance that every release accepts; see MaxTagCount
	MaxTag       = 255      // bytes in a version or zone
	MaxTagCount  = 1024     // tags per instance
	MaxTagBytes  = 16 << 10 // bytes in a tag
	MaxData      = 64 << 10 // bytes in InstanceSpec.Data
	MaxWeight    = 10_000   // weight of an instance; the default is 1
)

const serviceRule = "1 to 255 letters, digits, . _ - : or $, starting with a letter, a digit or _"

// CheckService validates a service name. Names may contain the characters that Dubbo and Spring use, and
// are case-insensitive. field names the request field in the error.
func CheckService(field, name string) error {
	if name == "" || len(name) > MaxName || strings.IndexByte(".-:$", name[0]) >= 0 || !ascii.IsAlnumOr(name, "._-:$") {
		return errs.Invalid(field, name, serviceRule)
	}
	return nil
}

// Health statuses of an instance, from best to worst.
const (
	Passing  = "passing"  // healthy
	Warning  = "warning"  // a check warns, but the instance still gets requests
	Critical = "critical" // heartbeats have stopped or a check fails
)

// Port is a named port of an instance, such as grpc.
type Port struct {
	Name string `json:"name" maxBytes:"63" doc:"Port name, such as grpc: 1 to 63 letters, digits and -."`
	Port int    `json:"port" minimum:"1" maximum:"65535" doc:"Port number."`
}

// InstanceSpec holds the attributes that an instance is registered with.
type InstanceSpec struct {
	ID        string            `json:"id,omitempty" maxBytes:"255" doc:"Instance ID, unique within the service and area. Default: the first address and the port."`
	Addresses []string          `json:"addresses,omitempty" maxCount:"8" maxBytes:"255" doc:"IPv4 or IPv6 addresses or host names, the preferred one first. An empty list, 0.0.0.0, :: and * mean the caller's address."`
	Port      int               `json:"port,omitempty" minimum:"0" maximum:"65535" doc:"Main port of the instance. Default: the first entry of ports."`
	Ports     []Port            `json:"ports,omitempty" maxCount:"64" doc:"Named ports, up to 64."`
	Weight    *float64          `json:"weight,omitempty" minimum:"0" maximum:"10000" doc:"Share of requests relative to other instances. Default: 1. An instance with weight 0 gets no requests."`
	Tags      []string          `json:"tags,omitempty" maxCount:"1024" maxBytes:"16384" maxTotalBytes:"262144" doc:"Tags: up to 1,024, each up to 16 KiB, and 256 KiB in total."`
	Version   string            `json:"version,omitempty" maxBytes:"255" doc:"Version of the application, such as 1.4.2."`
	Zone      string            `json:"zone,omitempty" maxBytes:"255" doc:"Zone in which the instance runs; callers in the same zone prefer it."`
	Metadata  map[string]string `json:"metadata,omitempty" maxCount:"16384" maxKeyBytes:"1048576" maxBytes:"1048576" maxTotalBytes:"1048576" setting:"naming.max_metadata_bytes" doc:"Key-value metadata, up to 16 KiB in total (naming.max_metadata_bytes)."`
	Data      string            `json:"data,omitempty" maxBytes:"65536" doc:"Opaque application data, up to 64 KiB."`
	Disabled  bool              `json:"disabled,omitempty" doc:"Keep the instance registered but send it no requests."`
	// Persistent instances are replicated through the Raft log. All other instances are called ephemeral.
	Persistent bool    `json:"persistent,omitempty" doc:"Keep the instance until it is deregistered, regardless of its client. Changing it requires a leader, and health checks determine its status."`
	Checks     []Check `json:"checks,omitempty" maxCount:"64" doc:"Health checks, up to 64. The worst result determines the instance's status."`
}

// StaticCheck is the type of a check whose status changes only when its instance is registered again.
const StaticCheck = "static"

// Check defines a health check of an instance. The servers run all types of check except static and
// ttl, whose results the instance reports itself.
type Check struct {
	Name      string              `json:"name,omitempty" maxBytes:"255" doc:"Check name, unique within the instance. Default: the check type."`
	Type      string              `json:"type" enum:"http,tcp,grpc,ttl,static" doc:"Check type. http: a 2xx status passes and 429 warns. tcp: a connection succeeds. grpc: the gRPC health service. ttl: the instance reports its own status. static: the check of a persistent instance keeps its initial status."`
	Target    string              `json:"target,omitempty" maxBytes:"8192" secret:"http_url" doc:"What to check: a URL for http, or host:port for tcp and grpc (grpc may add /SERVICE). Default: the instance's address and port."`
	Method    string              `json:"method,omitempty" maxBytes:"64" doc:"Request method of an http check. Default: GET."`
	Headers   map[string][]string `json:"headers,omitempty" maxCount:"256" maxKeyBytes:"1024" maxBytes:"16384" maxTotalBytes:"65536" secret:"by_name" secretNames:"SecretHeaders" doc:"Request headers of an http check."`
	Body      string              `json:"body,omitempty" maxBytes:"65536" doc:"Request body of an http check."`
	TLSVerify *bool               `json:"tls_verify,omitempty" doc:"Verify the target's TLS certificate. Default: true."`
	Interval  operation.Duration  `json:"interval,omitempty" doc:"Interval between checks, or the time within which a ttl check must be reported. Default: 10s."`
	Timeout   operation.Duration  `json:"timeout,omitempty" doc:"Timeout of one check. Default: 5s, or the interval if that is shorter."`
	Passes    int                 `json:"passes,omitempty" doc:"Consecutive successes after which the check is passing. Default: 1."`
	Failures  int                 `json:"failures,omitempty" doc:"Consecutive failures after which the check is critical. Default: 3."`
	// RemoveAfter removes an ephemeral instance once this check has been critical for this long.
	RemoveAfter operation.Duration `json:"remove_after,omitempty" doc:"How long the check may be critical before the instance is removed. Default: never removed."`
	Initial     string             `json:"initial,omitempty" enum:"passing,warning,critical" doc:"Status before the first result. Default: passing for ttl checks and persistent instances, otherwise critical."`

	SecretHeaders *[]string `json:"secret_headers,omitempty" maxCount:"256" maxBytes:"1024" maxTotalBytes:"65536" doc:"Names of further headers whose values are encrypted and shown as (hidden). A file adds those that come from a reference. Without this field, the stored names stay."`
	CheckOptions
}

// CheckOptions are the options that only the checks of ephemeral instances have.
type CheckOptions struct {
	FollowRedirects bool   `json:"follow_redirects,omitempty" doc:"Follow up to 10 redirects in an http check. Ephemeral instances only."`
	TLS             bool   `json:"tls,omitempty" doc:"Use TLS in a tcp or grpc check. Ephemeral instances only."`
	TLSServerName   string `json:"tls_server_name,omitempty" maxBytes:"255" doc:"Name to send and to verify in the TLS handshake. Default: the host of the target. Ephemeral instances only."`
	Localhost       string `json:"localhost,omitempty" maxBytes:"255" doc:"Host to connect to when the target or a redirect names localhost or a loopback address. Default: the node that runs the check. Ephemeral instances only."`
	WarnAfter       int    `json:"warn_after,omitempty" doc:"Consecutive failures after which the check is in warning, until it becomes critical. Default: never. Ephemeral instances only."`
	Undamped        bool   `json:"undamped,omitempty" doc:"Disable flap damping, so that a flapping check needs no extra successes to pass. Ephemeral instances only."`
}

// CheckResult is a health check with its latest result.
type CheckResult struct {
	Check
	Status string    `json:"status" enum:"passing,warning,critical" doc:"Status of the check."`
	Output string    `json:"output,omitempty" doc:"Latest output of the check, up to 8 KiB."`
	Since  time.Time `json:"since,omitzero" doc:"When the status last changed."`
	Node   string    `json:"node,omitempty" doc:"Node that runs the check."`
}

// Instance is a registered instance with its health and any operator override.
type Instance struct {
	Service string `json:"service" doc:"Service name, spelled as it was first registered."`
	Area    string `json:"area" doc:"Area in which the instance is registered."`
	InstanceSpec
	Status     string        `json:"status" enum:"passing,warning,critical" doc:"Health status of the instance."`
	Reason     string        `json:"reason,omitempty" doc:"Why the instance is not passing."`
	Results    []CheckResult `json:"check_results,omitempty" doc:"The instance's health checks with their results."`
	Client     string        `json:"client,omitempty" doc:"ID of the client whose heartbeats keep the instance alive."`
	Node       string        `json:"node,omitempty" doc:"Node that receives the client's heartbeats."`
	Registered time.Time     `json:"registered,omitzero" doc:"When the instance was registered."`
	Draining   bool          `json:"draining,omitempty" doc:"Whether an operator is draining the instance, so that it gets no new requests."`
	Edited     *Edit         `json:"edited,omitempty" doc:"Operator override, which takes precedence over the registered values."`
	// Token changes whenever the instance is registered again with different values.
	Token string `json:"token,omitempty" doc:"Token that identifies this registration."`
}

// Registration is an instance to register.
type Registration struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name: 1 to 255 letters, digits, . _ - : or $; case-insensitive."`
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	InstanceSpec
}

// Times holds the heartbeat timeouts of a client.
type Times struct {
	UnhealthyAfter operation.Duration `json:"unhealthy_after,omitempty" doc:"Time without a heartbeat after which the client's instances become critical. Default: 15s."`
	RemoveAfter    operation.Duration `json:"remove_after,omitempty" doc:"Time without a heartbeat after which the client's instances are removed. Default: 30s."`
	Forever        bool               `json:"forever,omitempty" doc:"Require no heartbeats: the instances stay until they are deregistered or a health check removes them."`
}

// RegisterRequest registers instances of one client process. The client's other instances remain registered.
type RegisterRequest struct {
	Client    string         `json:"client,omitempty" maxBytes:"255" doc:"Client ID of the process, whose heartbeats keep all its instances alive. Default: one client per instance, derived from its area, service and ID."`
	Instances []Registration `json:"instances" maxCount:"1000" doc:"Instances to register, 1 to 1,000."`
	Times
	New    bool     `json:"new,omitempty" doc:"Fail if one of the instances already exists. Only for persistent instances."`
	Tokens []string `json:"tokens,omitempty" maxCount:"1000" maxBytes:"256" doc:"Tokens of the client's earlier registrations of these instances, in the same order. If set, an instance stays with a client that has registered it since."`
	// Caller is the caller's address, which replaces wildcard addresses such as 0.0.0.0. Listeners set it.
	Caller string `json:"-"`
	// KeptChecks names ttl checks whose TTL this registration does not restart. Listeners set it.
	KeptChecks []string `json:"-"`
}

// Registered is the response to a [RegisterRequest].
type Registered struct {
	Instances []RegisteredInstance `json:"instances" doc:"Registered instances, in request order."`
	Interval  operation.Duration   `json:"interval" doc:"Interval at which to send heartbeats."`
}

// RegisteredInstance identifies a registered instance, with the client ID and token to send in heartbeats.
type RegisteredInstance struct {
	Service string `json:"service" doc:"Service name."`
	Area    string `json:"area" doc:"Area of the service."`
	ID      string `json:"id" doc:"Instance ID."`
	Client  string `json:"client" doc:"ID of the client to which the instance belongs. Its heartbeats keep an ephemeral instance alive."`
	Token   string `json:"token,omitempty" doc:"Token that identifies this registration in heartbeats."`
}

// HeartbeatRequest keeps all instances of a client alive.
type HeartbeatRequest struct {
	Client string `json:"client" maxBytes:"255" doc:"Client ID of the process."`
	// Tokens is optional. It lets a node detect that its registrations differ from the client's.
	Tokens []string `json:"tokens,omitempty" maxCount:"100000" maxBytes:"256" doc:"Tokens of the client's registrations. If the node is missing one of them, it returns register_again."`
}

// HeartbeatAnswer is the response to a [HeartbeatRequest].
type HeartbeatAnswer struct {
	Instances int                `json:"instances" doc:"Number of instances that the heartbeat keeps alive."`
	Interval  operation.Duration `json:"interval" doc:"Time after which to send the next heartbeat."`
}

// ReportRequest reports the result of a ttl check, or of a check that ran elsewhere.
type ReportRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ID      string `json:"id" maxBytes:"255" doc:"Instance ID."`
	Check   string `json:"check,omitempty" maxBytes:"255" doc:"Check name. Default: ttl."`
	Status  string `json:"status" enum:"passing,warning,critical" doc:"Result of the check."`
	Output  string `json:"output,omitempty" maxBytes:"1048576" doc:"Output of the check. The first 8 KiB are kept."`
	Client  string `json:"client,omitempty" maxBytes:"255" doc:"Client ID that the registration returned. If set, the report is rejected once another client has registered the instance."`
}

// DeregisterRequest deregisters an instance.
type DeregisterRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ID      string `json:"id" maxBytes:"255" doc:"Instance ID."`
	Client  string `json:"client,omitempty" maxBytes:"255" doc:"Client ID that the registration returned. If set, the instance stays once another client has registered it."`
}

// DeregisterClientRequest deregisters all instances of a client process.
type DeregisterClientRequest struct {
	Client string `json:"client" maxBytes:"255" doc:"Client ID of the process."`
}

// Deregistered reports how many instances were deregistered. Unknown instances are not counted.
type Deregistered struct {
	Instances int `json:"instances" doc:"Number of instances that were deregistered."`
}
