package api

import (
	"cmp"
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on hosts. Those that name a host check the permission on its area in the service.
var (
	CreateInvite = operation.Call[InviteRequest, Invite]{
		Name: "hosts.invite_create", Method: 0x0800, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/invites", Summary: "Create an enrolment token",
		Text: "The token is returned once. Hosts that enrol with it get its area and labels.",
		Needs: func(r *InviteRequest) []auth.Demand {
			return need(auth.Admin, HostResource(cmp.Or(r.Area, DefaultArea), ""))
		},
	}
	ListInvites = operation.Call[operation.Empty, InviteList]{
		Name: "hosts.invite_list", Method: 0x0801, Route: "GET " + route + "/invites", Summary: "List the enrolment tokens that are still valid",
		Text: "Returns the tokens of the areas in which the caller has admin host/AREA/*.", Needs: operation.LoggedIn[operation.Empty],
	}
	DeleteInvite = operation.Call[DeleteInviteRequest, operation.Empty]{
		Name: "hosts.invite_delete", Method: 0x0802, Effect: operation.Write,
		Route: "DELETE " + route + "/invites/{invite}", Summary: "Revoke an enrolment token",
		Text: "Requires admin host/AREA/*. Enrolled hosts are unaffected.", Needs: operation.LoggedIn[DeleteInviteRequest],
	}
	ListHosts = operation.Call[ListHostsRequest, HostList]{
		Name: "hosts.host_list", Method: 0x0803, Route: "GET " + route + "/hosts", Summary: "List hosts", Partial: true,
		Needs: func(r *ListHostsRequest) []auth.Demand { return need(auth.Read, HostResource(r.Area, "")) },
	}
	GetHost = operation.Call[HostRequest, Host]{
		Name: "hosts.host_get", Method: 0x0804, Route: "GET " + route + "/hosts/{host}", Summary: "Get a host and its history",
		Text: "Requires read host/AREA/HOST.", Needs: operation.LoggedIn[HostRequest],
	}
	UpdateHost = operation.Call[UpdateHostRequest, Host]{
		Name: "hosts.host_update", Method: 0x0805, Effect: operation.Write,
		Route: "PATCH " + route + "/hosts/{host}", Summary: "Change the area or labels of a host",
		Text:  "Requires admin host/AREA/HOST, in the new area too: area and labels decide which apps and secrets a host gets.",
		Needs: operation.LoggedIn[UpdateHostRequest],
	}
	SetMaintenance = operation.Call[MaintenanceRequest, Host]{
		Name: "hosts.host_maintenance", Method: 0x0806, Effect: operation.Write,
		Route: "PUT " + route + "/hosts/{host}/maintenance", Summary: "Turn maintenance mode on or off",
		Text:  "Requires admin or write on host/AREA/HOST. In maintenance a host rejects new commands, finishes running ones, takes its apps out of discovery and gets no releases.",
		Needs: operation.LoggedIn[MaintenanceRequest],
	}
	RemoveHost = operation.Call[HostRequest, operation.Empty]{
		Name: "hosts.host_remove", Method: 0x0807, Effect: operation.Write,
		Route: "DELETE " + route + "/hosts/{host}", Summary: "Remove a host and revoke its key",
		Text: "Requires admin host/AREA/HOST.", Needs: operation.LoggedIn[HostRequest],
	}
	GetMetrics = operation.Call[MetricsRequest, MetricsHistory]{
		Name: "hosts.host_metrics", Method: 0x0808, Route: "GET " + route + "/hosts/{host}/metrics", Summary: "Get the metrics history of a host",
		Text:  "Requires read host/AREA/HOST. Merges the samples of all nodes, unless node is set, and names the nodes that did not respond. Returns at most the newest 12,000.",
		Needs: operation.LoggedIn[MetricsRequest],
	}
	ExchangeHeartbeats = operation.Call[Heartbeats, LastHeartbeats]{
		Name: "hosts.heartbeats", Method: 0x0809, Effect: operation.Repeat, NativeOnly: betweenNodes, Summary: "Pass heartbeats on to the leader",
		Needs: Internal[Heartbeats],
	}
	ListDisks = operation.Call[DisksRequest, Disks]{
		Name: "hosts.node_disks", Method: 0x080a, NativeOnly: betweenNodes, Summary: "Get the newest disk usage of hosts that a node knows",
		Needs: Internal[DisksRequest],
	}
)

// Limits of hosts.
const (
	MaxHosts      = 5000
	MaxInvites    = 1000
	MaxLabels     = 64
	MaxHostEvents = 100 // kept for each host
)

// InviteRequest creates an enrolment token.
type InviteRequest struct {
	Area      string             `json:"area,omitempty" maxBytes:"256" doc:"Area of the hosts that enrol. Defaults to default."`
	Labels    map[string]string  `json:"labels,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"Labels of the hosts that enrol."`
	Uses      int                `json:"uses,omitempty" doc:"Number of hosts that may enrol with the token, 1 to 5000. Defaults to 1."`
	TTL       operation.Duration `json:"ttl,omitempty" doc:"Lifetime of the token, 1s to 8760h. Defaults to 1h."`
	Addresses []string           `json:"addresses,omitempty" maxCount:"3" maxBytes:"260" doc:"Client port addresses (host:port) that agents dial. Defaults to those of up to three nodes."`
}

// Invite is an enrolment token.
type Invite struct {
	ID       string            `json:"id" doc:"ID of the token."`
	Token    string            `json:"token,omitempty" doc:"Argument for nekoq agent join. Returned only when the token is created."`
	Area     string            `json:"area" doc:"Area of the hosts that enrol."`
	Labels   map[string]string `json:"labels,omitempty" doc:"Labels of the hosts that enrol."`
	UsesLeft int               `json:"uses_left" doc:"Number of hosts that may still enrol."`
	Expires  time.Time         `json:"expires" doc:"When the token expires."`
}

// InviteList holds the valid enrolment tokens.
type InviteList struct {
	Invites []Invite `json:"invites" doc:"Tokens, without their secrets."`
}

// DeleteInviteRequest names an enrolment token.
type DeleteInviteRequest struct {
	Invite string `json:"invite" maxBytes:"16" doc:"ID of the token."`
}

// Facts describe a machine. Its agent reports them, so they decide no permission.
type Facts struct {
	Hostname     string `json:"hostname,omitempty" maxBytes:"256" doc:"Name that the operating system reports."`
	OS           string `json:"os,omitempty" maxBytes:"32" doc:"Operating system, as Go names it: linux."`
	Arch         string `json:"arch,omitempty" maxBytes:"32" doc:"Architecture, as Go names it: amd64, arm64."`
	Distribution string `json:"distribution,omitempty" maxBytes:"256" doc:"Name and version of the distribution."`
	Kernel       string `json:"kernel,omitempty" maxBytes:"256" doc:"Kernel version."`
	CPUs         int    `json:"cpus,omitempty" doc:"Number of logical processors."`
	MemoryBytes  int64  `json:"memory_bytes,omitempty" doc:"Size of the main memory."`
	Address      string `json:"address,omitempty" maxBytes:"256" doc:"Address under which the host's apps are registered in discovery."`
	AgentVersion string `json:"agent_version,omitempty" maxBytes:"128" doc:"Version of the agent."`
}

// Platform returns OS/ARCH, the key of an app's packages.
func (f *Facts) Platform() string { return f.OS + "/" + f.Arch }

// Host is an enrolled machine, or an attached cluster.
type Host struct {
	Name          string            `json:"name" doc:"Name, unique in the cluster."`
	Area          string            `json:"area" doc:"Area."`
	Labels        map[string]string `json:"labels,omitempty" doc:"Labels, set by the enrolment token or an operator."`
	Cluster       bool              `json:"cluster,omitempty" doc:"True for an attached child cluster."`
	Online        bool              `json:"online" doc:"Whether heartbeats arrive."`
	Since         time.Time         `json:"since" doc:"When the host last went online or offline."`
	LastHeartbeat time.Time         `json:"last_heartbeat,omitzero" doc:"Last heartbeat that the current leader has seen."`
	Maintenance   bool              `json:"maintenance,omitempty" doc:"Whether the host is in maintenance mode."`
	Enrolled      time.Time         `json:"enrolled" doc:"When the host enrolled."`
	Hardware      string            `json:"hardware" doc:"Hash of the machine ID and DMI UUID."`
	Facts         Facts             `json:"facts" doc:"What the agent reports about the machine."`
	History       []HostEvent       `json:"history,omitzero" doc:"The last 100 changes, newest first. Only when one host is requested."`
}

// The kinds of HostEvent.
const (
	EventEnrolled       = "enrolled"
	EventOnline         = "online"
	EventOffline        = "offline"
	EventMaintenanceOn  = "maintenance_on"
	EventMaintenanceOff = "maintenance_off"
)

// HostEvent is a change in a host's history.
type HostEvent struct {
	Time  time.Time `json:"time" doc:"When it happened."`
	Event string    `json:"event" enum:"enrolled,online,offline,maintenance_on,maintenance_off" doc:"What happened."`
}

// ListHostsRequest asks for a page of hosts.
type ListHostsRequest struct {
	operation.Page
	Area   string   `json:"area,omitempty" maxBytes:"256" doc:"Only hosts in this area or below it."`
	Labels []string `json:"label,omitempty" maxCount:"64" maxBytes:"320" doc:"Only hosts with all of these labels, each as NAME=VALUE."`
}

// HostList is a page of hosts.
type HostList struct {
	Hosts []Host `json:"hosts" doc:"Hosts in the order of their names."`
	operation.Next
}

// HostRequest names a host.
type HostRequest struct {
	Host string `json:"host" maxBytes:"63" doc:"Name of the host."`
}

// UpdateHostRequest changes a host.
type UpdateHostRequest struct {
	HostRequest
	Area         string            `json:"area,omitempty" maxBytes:"256" doc:"New area."`
	Labels       map[string]string `json:"labels,omitempty" maxCount:"64" maxKeyBytes:"63" maxBytes:"256" doc:"Labels to add or change."`
	RemoveLabels []string          `json:"remove_labels,omitempty" maxCount:"64" maxBytes:"63" doc:"Names of labels to remove."`
}

// MaintenanceRequest turns maintenance mode on or off.
type MaintenanceRequest struct {
	HostRequest
	On bool `json:"on" doc:"True to enter maintenance mode, false to leave it."`
}

// Sample is the load of a host at one time.
type Sample struct {
	Time            time.Time `json:"time,omitzero" doc:"When the node received the sample."`
	CPU             float64   `json:"cpu" doc:"Share of all processors that was busy since the previous sample, 0 to 1."`
	Load            float64   `json:"load" doc:"Load average over one minute."`
	MemoryUsedBytes int64     `json:"memory_used_bytes" doc:"Memory in use, without caches."`
	MemoryBytes     int64     `json:"memory_bytes" doc:"Size of the main memory."`
	DiskUsedBytes   int64     `json:"disk_used_bytes" doc:"Used space on the file system of the agent's data directory."`
	DiskBytes       int64     `json:"disk_bytes" doc:"Size of that file system, without the space that only root may use."`
}

// MetricsRequest asks for the samples of a host.
type MetricsRequest struct {
	HostRequest
	operation.OnNode
	Since operation.Duration `json:"since,omitempty" doc:"How far to look back, up to 168h. Defaults to 1h."`
}

// MetricsHistory holds the samples of a host.
type MetricsHistory struct {
	Samples      []Sample `json:"samples" doc:"Samples, oldest first."`
	MissingNodes []string `json:"missing_nodes,omitempty" doc:"Nodes that did not respond, so that their samples are missing."`
}

// DisksRequest asks a node for the disk usage of hosts.
type DisksRequest struct{ operation.OnNode }

// Disks is the response to ListDisks.
type Disks struct {
	Hosts map[string]DiskUsage `json:"hosts,omitempty" doc:"Disk usage by host."`
}

// DiskUsage is the part of a sample that alerts watch.
type DiskUsage struct {
	Enrolment uint64    `json:"enrolment" doc:"Revision of the host's enrolment."`
	Time      time.Time `json:"time" doc:"When a node received the sample."`
	Used      float64   `json:"used" doc:"Share of the disk that is in use, 0 to 1."`
}

// Heartbeats are what a node passes on to the leader.
type Heartbeats struct {
	operation.OnNode
	Hosts []string `json:"hosts,omitempty" maxCount:"5000" maxBytes:"63" doc:"Hosts that sent a heartbeat since the last call."`
	Query bool     `json:"query,omitempty" doc:"Return the last heartbeat of every host."`
}

// LastHeartbeats is the leader's view.
type LastHeartbeats struct {
	Last map[string]time.Time `json:"last,omitempty" doc:"Time of the last heartbeat by host."`
}
