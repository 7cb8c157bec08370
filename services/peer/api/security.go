package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// How nodes come in, and how they know each other.
var (
	Invite = operation.Call[InviteRequest, Invitation]{
		Name: "system.invite", Method: wire.MethodInvite, Effect: operation.Repeat, Status: 201, Route: "POST /v1/system/cluster/invitations",
		Summary: "Invite a new node: the answer has the command by which it joins",
		Text: "In a secure cluster the command has a token that works once, and is shown only here. An earlier invitation of the same node ends. " +
			"An insecure cluster has no tokens: the command starts a node that asks to be taken in.",
		Needs: func(r *InviteRequest) []auth.Demand { return onMember(r.ID) },
	}
	GetSecurity = operation.Call[operation.Empty, Security]{
		Name: "system.security", Method: wire.MethodSecurity, Route: "GET /v1/system/cluster/security",
		Summary: "How the nodes know each other: authorities, keys, invitations, and what a change of them waits for",
		Needs:   demand[operation.Empty](auth.Read, "cluster"),
	}
	ChangeSecurity = operation.Call[SecurityRequest, Security]{
		Name: "system.security_change", Method: wire.MethodSecurityChange, Effect: operation.Repeat, Route: "POST /v1/system/cluster/security",
		Summary: "Begin to secure the cluster, or to give it another authority or cluster key",
		Text:    "That goes on step by step and without a stop; each step waits until all members are through with the one before.",
		Needs:   (*SecurityRequest).needs,
	}
)

// InviteRequest is for a node that is to join.
type InviteRequest struct {
	ID   string             `json:"id,omitempty" doc:"Id of the new node; without it the next free one of n1, n2, …"`
	TTL  operation.Duration `json:"ttl,omitzero" doc:"How long the token lasts, 1m to 720h; 24h without it."`
	Host string             `json:"host,omitempty" doc:"Host name or IP address of the new node, where it doesn't know that by itself."`
}

// Invitation is how a node joins.
type Invitation struct {
	ID      string    `json:"id" doc:"Id that the new node gets."`
	Expires time.Time `json:"expires,omitzero" doc:"When the token ends."`
	Used    bool      `json:"used,omitempty" doc:"True when the node has joined."`
	Token   string    `json:"token,omitempty" doc:"The join token, shown once."`
	Command []string  `json:"command,omitempty" doc:"Program and arguments."`
	Line    string    `json:"line,omitempty" doc:"The command for a shell."`
}

// Security is how the nodes of a cluster know each other.
type Security struct {
	ClusterID string `json:"cluster_id" doc:"Id of the cluster."`
	// Phase is that of the change from an insecure cluster to a secure one.
	Phase       string            `json:"phase" enum:"plain,certificates,connections,secure" doc:"plain: nodes have no certificates. certificates: they get them. connections: they leave those without TLS. secure: nothing else is taken."`
	WaitsFor    string            `json:"waits_for,omitempty" doc:"What a change under way waits for; absent when none is."`
	Authorities []Authority       `json:"authorities" doc:"Authorities that the cluster trusts, oldest first."`
	Key         string            `json:"key,omitempty" doc:"Id of the cluster key that seals secrets."`
	Invitations []Invitation      `json:"invitations" doc:"Invitations that have not ended, without their tokens."`
	Nodes       []NodeCertificate `json:"nodes,omitempty" doc:"Certificates of the members that live."`
}

// NodeCertificate is the certificate by which other nodes know a member.
type NodeCertificate struct {
	ID        string    `json:"id" doc:"Id of the node."`
	Authority string    `json:"authority" doc:"Pin of the authority that has signed it."`
	Until     time.Time `json:"until" doc:"When it ends."`
	Behind    bool      `json:"behind,omitempty" doc:"True until the node has taken over the last step of a change."`
}

// Authority signs the certificates of nodes and doors.
type Authority struct {
	Pin         string    `json:"pin" doc:"SHA-256 of its public key."`
	Subject     string    `json:"subject" doc:"Its name."`
	Signs       bool      `json:"signs" doc:"True for the one that signs now."`
	ByHand      bool      `json:"by_hand,omitempty" doc:"True where its key stays outside the cluster."`
	From        time.Time `json:"from" doc:"Beginning of its certificate."`
	Until       time.Time `json:"until" doc:"End of its certificate."`
	Leaves      time.Time `json:"leaves,omitzero" doc:"When the cluster trusts it no more."`
	Certificate string    `json:"certificate" doc:"Its certificate as PEM, for clients."`
}

// SecurityRequest is what is to change.
type SecurityRequest struct {
	Change  string             `json:"change" required:"true" enum:"secure,authority,key" doc:"secure: give an insecure cluster certificates. authority: another authority. key: another cluster key."`
	KeepOld operation.Duration `json:"keep_old,omitzero" doc:"How long the old authority stays trusted after the last node has left it; 720h without it."`

	Certificate string `json:"certificate,omitempty" doc:"For authority: one that a company has issued, followed by those above it, as PEM. Without it the cluster makes one."`
	Key         string `json:"key,omitempty" doc:"Private key of that certificate, as PEM. It is kept sealed, and never shown."`
	ByHand      bool   `json:"by_hand,omitempty" doc:"For authority, with certificate and without key: the key stays outside, and certificates are signed by hand."`
	SelfSigned  bool   `json:"self_signed,omitempty" doc:"For authority: the cluster makes one, though a company has issued the present one."`
}

// HasAuthority tells whether the request brings a company's authority, or a part of one.
func (r *SecurityRequest) HasAuthority() bool { return r.Certificate != "" || r.Key != "" || r.ByHand }

// needs: who brings an authority can sign a client certificate for any user, which is to give rights.
func (r *SecurityRequest) needs() []auth.Demand {
	demands := demand[SecurityRequest](auth.Admin, "security")(r)
	if r.HasAuthority() {
		demands = append(demands, auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "auth", Kind: "users"}})
	}
	return demands
}
