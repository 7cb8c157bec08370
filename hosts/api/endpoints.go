package api

import "nekoq/services/operation"

// GetEndpoints lets an agent follow changes of the cluster's nodes and CAs.
var GetEndpoints = operation.Call[operation.Empty, Endpoints]{
	Name: "hosts.agent_endpoints", Method: 0x082f, NativeOnly: forAgents, Summary: "Get the addresses and CA certificates of the client ports",
	InMaintenance: true,
	Text:          "The certificates are public. Only hosts get the addresses.", Needs: operation.Public[operation.Empty],
}

// Endpoints tell an agent where the nodes are and how to verify them.
type Endpoints struct {
	Addresses []string `json:"addresses,omitempty" doc:"Client port addresses of all nodes. Empty for a LocalSwitch."`
	Trust
}

// Trust is what verifies the certificates of the client ports. It is empty without TLS.
type Trust struct {
	Certificates string `json:"certificates,omitempty" doc:"Trusted certificates in PEM format."`
	SystemRoots  bool   `json:"system_roots,omitempty" doc:"True if the operator supplies the server certificate, so that the CAs of the operating system are trusted too."`
}
