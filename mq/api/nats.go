package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// GetNATS returns the status of a node's NATS listener.
var GetNATS = operation.Call[NATSRequest, NATS]{
	Name: "mq.nats_get", Method: 0x0530, Route: "GET " + route + "/nats", Summary: "Get the status and connections of the NATS listener",
	Needs: func(*NATSRequest) []auth.Demand { return onListener(auth.Read) }, InMaintenance: true,
}

// NATSRequest names the node whose NATS listener to inspect.
type NATSRequest struct{ operation.OnNode }

// NATS is the status of a node's NATS listener.
type NATS struct {
	Node        string           `json:"node" doc:"ID of the node."`
	Serving     bool             `json:"serving" doc:"Whether the listener accepts connections. A starting node first waits for the NATS listeners of the other nodes."`
	Address     string           `json:"address,omitempty" doc:"Address that clients connect to."`
	RoutesPort  int              `json:"routes_port,omitempty" doc:"Port for routes from the other nodes."`
	Clustered   bool             `json:"clustered,omitempty" doc:"Whether the node has joined JetStream's cluster."`
	Routes      int              `json:"routes" doc:"Number of route connections to the other nodes."`
	Connections []NATSConnection `json:"connections" doc:"Client connections. At most 1,000 are listed."`
	Truncated   bool             `json:"truncated,omitempty" doc:"There are more connections than are listed."`
}

// NATSConnection is a client connection to the NATS listener.
type NATSConnection struct {
	ID            uint64    `json:"id" doc:"ID of the connection on its node."`
	Kind          string    `json:"kind" doc:"Protocol: nats, mqtt or websocket."`
	Address       string    `json:"address" doc:"Remote address of the client."`
	Name          string    `json:"name,omitempty" doc:"Name that the client reports, or its MQTT client ID."`
	User          string    `json:"user,omitempty" doc:"Authenticated user."`
	Language      string    `json:"language,omitempty" doc:"Language of the client library."`
	Version       string    `json:"version,omitempty" doc:"Version of the client library."`
	Since         time.Time `json:"since" doc:"Time at which the client connected."`
	Subscriptions int       `json:"subscriptions" doc:"Number of subscriptions."`
	In            int64     `json:"in" doc:"Messages received from the client."`
	Out           int64     `json:"out" doc:"Messages sent to the client."`
	Pending       int       `json:"pending_bytes" doc:"Bytes waiting to be sent to the client."`
}
