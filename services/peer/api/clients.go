package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Operations that list, redirect and block clients.
var (
	GetClients = operation.Call[ClientsRequest, ClientList]{
		Name: "system.clients", Method: wire.MethodClients, Route: "GET /v1/system/clients", InMaintenance: true,
		Summary: "List connected and blocked clients",
		Text:    "Lists the clients of all nodes, or of the one given as node. A client of an HTTP API has one entry for each host, with its connections and waiting requests. Any other connection has an entry of its own.",
		Needs:   operation.OnSystem[ClientsRequest](auth.Read, "clients"),
	}
	RedirectClients = operation.Call[RedirectRequest, Redirected]{
		Name: "system.clients_redirect", Method: wire.MethodClientsRedirect, InMaintenance: true,
		Effect: operation.Repeat, Route: "POST /v1/system/clients/redirect", Noted: "redirect",
		Summary: "Make clients reconnect, to another node if they know one",
		Text:    "Requests in progress complete first, except over NATS and AMQP. Without name and address it applies to all clients, for example before a node is stopped.",
		Needs:   operation.OnSystem[RedirectRequest](auth.Admin, "clients"),
	}
	RefuseClients = operation.Call[RefuseRequest, ClientList]{
		Name: "system.clients_refuse", Method: wire.MethodClientsRefuse, InMaintenance: true,
		Effect: operation.Repeat, Route: "POST /v1/system/clients/refuse", Noted: "refuse",
		Summary: "Block a client temporarily",
		Text:    "Rejects the client's requests, and ends its connections and waiting requests, on all nodes or on the one given as node. Root's CLI is exempt. The block does not survive a restart; for a permanent one, disable the user or set limits.rules.",
		Needs:   operation.OnSystem[RefuseRequest](auth.Admin, "clients"),
	}
)

// ClientsRequest selects one node, or all nodes if Node is empty.
type ClientsRequest struct {
	operation.OnNode
	All bool `json:"all,omitempty" doc:"List all clients, in place of up to 1,000 per node and listener."`
}

// Client describes a connection, or all HTTP connections that a user has from one host.
type Client struct {
	Node    string    `json:"node" doc:"Node to which the client is connected."`
	Door    string    `json:"door" doc:"Listener of the connection: native, http, etcd, consul, grpc, nats, amqp or amqp-management."`
	Name    string    `json:"name" doc:"User name, or anonymous."`
	Address string    `json:"address" doc:"Client address, without a port for an HTTP client."`
	Since   time.Time `json:"since" doc:"When the client connected."`

	Connections int `json:"connections,omitempty" doc:"Open connections of an HTTP client. Absent for an entry that is one connection."`
	Waiting     int `json:"waiting,omitempty" doc:"Long polls, event streams and blocking queries of an HTTP client."`

	ConnectionName string `json:"connection_name,omitempty" doc:"Name that an AMQP client has given its connection, up to 256 bytes."`
	VirtualHost    string `json:"vhost,omitempty" doc:"Virtual host that an AMQP connection has opened."`
}

// RefusedClient is a temporarily blocked user or address.
type RefusedClient struct {
	Node    string    `json:"node" doc:"Node that blocks the client."`
	Name    string    `json:"name,omitempty" doc:"Blocked user."`
	Address string    `json:"address,omitempty" doc:"Blocked address or network."`
	Until   time.Time `json:"until" doc:"When the block expires."`
}

// ClientList lists the connected and the blocked clients.
type ClientList struct {
	Clients []Client        `json:"clients" doc:"Clients, up to 1,000 per node and listener unless all is set."`
	Refused []RefusedClient `json:"refused" doc:"Temporarily blocked clients."`

	Truncated bool `json:"truncated,omitempty" doc:"True if clients were left out. The parameter all lists them."`
}

// RedirectRequest selects the clients that must reconnect, on one node or on all.
type RedirectRequest struct {
	operation.OnNode
	Name    string `json:"name,omitempty" maxBytes:"1024" doc:"Redirect only this user's connections."`
	Address string `json:"address,omitempty" maxBytes:"256" doc:"Redirect only connections from this address or network, such as 10.2.0.0/16. An address with a port selects one connection."`
}

// Redirected is the response of [RedirectClients].
type Redirected struct {
	Clients int `json:"clients" doc:"Number of connections that were told to reconnect."`
}

// RefuseRequest blocks a user or an address temporarily.
type RefuseRequest struct {
	operation.OnNode
	Name    string             `json:"name,omitempty" maxBytes:"1024" doc:"User to block."`
	Address string             `json:"address,omitempty" maxBytes:"256" doc:"Address or network to block, such as 10.2.0.0/16. If name is also set, both must match."`
	For     operation.Duration `json:"for" doc:"Duration of the block, up to 24h; 0s lifts it."`
}
