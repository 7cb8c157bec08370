package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on the link of this cluster to its parent.
var (
	Attach = operation.Call[AttachRequest, Uplink]{
		Name: "hosts.uplink_attach", Method: 0x0830, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/uplink", Summary: "Attach this cluster to a parent cluster",
		Text: "This cluster enrols as one host of the parent, and runs the parent's commands as its own user parent. Rejected if it would form a loop.",
		Needs: func(*AttachRequest) []auth.Demand {
			// Whoever chooses the parent can act as its user.
			return append(need(auth.Admin, uplinkResource), need(auth.Admin, auth.Resource{Service: "auth", Kind: "users", Name: ParentUser})...)
		},
	}
	Detach = operation.Call[operation.Empty, operation.Empty]{
		Name: "hosts.uplink_detach", Method: 0x0831, Effect: operation.Write,
		Route: "DELETE " + route + "/uplink", Summary: "Detach this cluster from its parent",
		Text:  "Deletes this cluster's key. The parent lists it as an offline host until it is removed there.",
		Needs: func(*operation.Empty) []auth.Demand { return need(auth.Admin, uplinkResource) },
	}
	GetUplink = operation.Call[UplinkRequest, Uplink]{
		Name: "hosts.uplink_get", Method: 0x0832, Route: "GET " + route + "/uplink", Summary: "Get the state of the link to the parent cluster",
		Text:  "The leader holds the link, so other nodes ask it.",
		Needs: func(*UplinkRequest) []auth.Demand { return need(auth.Read, uplinkResource) },
	}
)

var uplinkResource = auth.Resource{Service: "system", Kind: "uplink"}

// ParentUser is the user of a child cluster whose permissions apply to the commands of its parent.
const ParentUser = "parent"

// AttachRequest attaches this cluster to a parent.
type AttachRequest struct {
	Token string `json:"token" maxBytes:"2048" doc:"Enrolment token of the parent."`
	Name  string `json:"name,omitempty" maxBytes:"63" doc:"Name of this cluster among the parent's hosts. Defaults to cluster- and the start of its ID."`
}

// UplinkRequest asks for the state of the link.
type UplinkRequest struct {
	operation.OnNode
}

// The values of Uplink.State.
const (
	UplinkDetached   = "detached"
	UplinkRestored   = "restored" // detached by a restore from a backup
	UplinkConnecting = "connecting"
	UplinkConnected  = "connected"
)

// Uplink is the link of a cluster to its parent.
type Uplink struct {
	State     string    `json:"state" enum:"detached,restored,connecting,connected" doc:"State of the link. A restore from a backup detaches the cluster and leaves the state restored."`
	ID        string    `json:"id,omitempty" doc:"ID of this cluster in the tree. Absent if it has never been part of one."`
	Name      string    `json:"name,omitempty" doc:"Name of this cluster among the parent's hosts."`
	Addresses []string  `json:"addresses,omitempty" doc:"Addresses of the parent, from the token."`
	Ancestors []string  `json:"ancestors,omitempty" doc:"IDs of the clusters above this one, from the root to the parent, as last reported."`
	Attached  time.Time `json:"attached,omitzero" doc:"When the cluster was attached."`
	Error     string    `json:"error,omitempty" doc:"Why the link is not connected."`
}
