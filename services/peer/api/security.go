package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Operations that invite nodes and manage the cluster's CAs and keys.
var (
	Invite = operation.Call[InviteRequest, Invitation]{
		Name: "system.invite", Method: wire.MethodInvite, Effect: operation.Repeat, Status: 201, Route: "POST /v1/system/cluster/invitations",
		Summary: "Invite a new node and get its join command", InMaintenance: true,
		Text: "In a secure cluster, the command contains a single-use join token that is returned only once. Any earlier invitation for the same node is revoked. " +
			"An insecure cluster has no join tokens: the command starts a node that asks to join.",
		Needs: func(r *InviteRequest) []auth.Demand { return needsMemberAdmin(r.ID) },
	}
	GetSecurity = operation.Call[operation.Empty, Security]{
		Name: "system.security", Method: wire.MethodSecurity, Route: "GET /v1/system/cluster/security", InMaintenance: true,
		Summary: "Get the cluster's CAs, keys, invitations and rotation progress",
		Needs:   operation.OnSystem[operation.Empty](auth.Read, "cluster"),
	}
	ChangeSecurity = operation.Call[SecurityRequest, Security]{
		Name: "system.security_change", Method: wire.MethodSecurityChange, Effect: operation.Repeat, Route: "POST /v1/system/cluster/security",
		Summary: "Start securing the cluster, or rotating its CA or cluster key", InMaintenance: true,
		Text:  "The change proceeds in steps without downtime; each step waits until all nodes have completed the previous one.",
		Needs: (*SecurityRequest).needs,
	}
)

// InviteRequest describes the node to invite.
type InviteRequest struct {
	ID   string             `json:"id,omitempty" maxBytes:"256" doc:"ID of the new node. Default: the next free one of n1, n2, …"`
	TTL  operation.Duration `json:"ttl,omitzero" doc:"Lifetime of the join token, from 1m to 720h. Default: 24h."`
	Host string             `json:"host,omitempty" maxBytes:"256" doc:"Host name or IP address of the new node, if it cannot determine this itself."`

	Replica bool `json:"replica,omitempty" doc:"Whether the node joins as a read replica, which does not vote."`
}

// Invitation holds the token and the command with which a new node joins.
type Invitation struct {
	ID      string    `json:"id" doc:"ID assigned to the new node."`
	Expires time.Time `json:"expires,omitzero" doc:"When the join token expires."`
	Used    bool      `json:"used,omitempty" doc:"Whether the node has joined."`
	Replica bool      `json:"replica,omitempty" doc:"Whether the node joins as a read replica."`
	Token   string    `json:"token,omitempty" doc:"The join token; returned only once."`
	Command []string  `json:"command,omitempty" doc:"The join command as a list: executable and arguments."`
	Line    string    `json:"line,omitempty" doc:"The join command as a shell command line."`
}

// Security describes a cluster's CAs, key, invitations and node certificates.
type Security struct {
	ClusterID string `json:"cluster_id" doc:"Cluster ID."`
	// Phase is the stage of the migration from an insecure cluster to a secure one.
	Phase       string            `json:"phase" enum:"plain,certificates,connections,secure" doc:"Security phase. plain: nodes have no certificates. certificates: nodes are getting them. connections: nodes are replacing plaintext connections. secure: nodes accept only TLS from each other."`
	WaitsFor    string            `json:"waits_for,omitempty" doc:"What a change in progress is waiting for; absent if no change is in progress."`
	Authorities []Authority       `json:"authorities" doc:"Certificate authorities (CAs) that the cluster trusts, oldest first."`
	Key         string            `json:"key,omitempty" doc:"ID of the cluster key that encrypts secrets."`
	Invitations []Invitation      `json:"invitations" doc:"Unexpired invitations, without their join tokens."`
	Nodes       []NodeCertificate `json:"nodes,omitempty" doc:"Certificates of the nodes that are alive."`
}

// NodeCertificate describes the certificate with which a member authenticates to other nodes.
type NodeCertificate struct {
	ID        string    `json:"id" doc:"Node ID."`
	Authority string    `json:"authority" doc:"Pin of the CA that signed the certificate."`
	Until     time.Time `json:"until" doc:"When the certificate expires."`
	Behind    bool      `json:"behind,omitempty" doc:"Whether the node has yet to apply the latest step of a change."`
}

// Authority describes a certificate authority (CA) that signs node and listener certificates.
type Authority struct {
	Pin         string    `json:"pin" doc:"SHA-256 hash of the CA's public key."`
	Subject     string    `json:"subject" doc:"Subject name of the CA."`
	Signs       bool      `json:"signs" doc:"Whether this is the CA that currently signs certificates."`
	ByHand      bool      `json:"by_hand,omitempty" doc:"Whether the CA's private key is kept outside the cluster."`
	From        time.Time `json:"from" doc:"Start of the CA certificate's validity."`
	Until       time.Time `json:"until" doc:"When the CA certificate expires."`
	Leaves      time.Time `json:"leaves,omitzero" doc:"When the cluster stops trusting the CA."`
	Certificate string    `json:"certificate" doc:"The CA certificate as PEM, for clients."`
}

// SecurityRequest starts securing a cluster, or rotating its CA or cluster key.
type SecurityRequest struct {
	Change  string             `json:"change" required:"true" enum:"secure,authority,key" doc:"Change to start. secure: issue certificates to an insecure cluster. authority: rotate the CA. key: rotate the cluster key."`
	KeepOld operation.Duration `json:"keep_old,omitzero" doc:"How long the old CA stays trusted after the last node has stopped using it. Default: 720h."`

	Certificate string `json:"certificate,omitempty" maxBytes:"32768" doc:"For change authority: a CA certificate issued by your organisation, followed by its chain, as PEM. If omitted, the cluster generates a CA."`
	Key         string `json:"key,omitempty" maxBytes:"32768" doc:"Private key of the CA certificate, as PEM. It is stored encrypted and never returned."`
	ByHand      bool   `json:"by_hand,omitempty" doc:"For change authority, with certificate and without key: the CA key stays outside the cluster, and certificates are signed manually."`
	SelfSigned  bool   `json:"self_signed,omitempty" doc:"For change authority: generate a self-signed CA even though the current one was issued externally."`
}

// HasAuthority reports whether the request sets any field of an externally issued CA.
func (r *SecurityRequest) HasAuthority() bool { return r.Certificate != "" || r.Key != "" || r.ByHand }

// needs returns the required permissions. Supplying a CA also requires permission to administer users,
// because the CA's owner can sign a client certificate for any user.
func (r *SecurityRequest) needs() []auth.Demand {
	demands := operation.OnSystem[SecurityRequest](auth.Admin, "security")(r)
	if r.HasAuthority() {
		demands = append(demands, auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "auth", Kind: "users"}})
	}
	return demands
}
