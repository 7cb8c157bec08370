package api

import (
	"nekoq/services/operation"
)

// GrantRequest creates a lease.
type GrantRequest struct {
	ID  uint64             `json:"id,string,omitempty" doc:"Lease ID, from 1 to 9223372036854775807. If omitted, the server chooses one."`
	TTL operation.Duration `json:"ttl" doc:"Time to live, from 1s to 9000000000s."`
}

// LeaseRequest names a lease.
type LeaseRequest struct {
	ID uint64 `json:"id,string" doc:"ID of the lease."`
}

// GetLeaseRequest reads a lease and its remaining time.
type GetLeaseRequest struct {
	ID   uint64 `json:"id,string" doc:"ID of the lease."`
	Keys bool   `json:"keys,omitempty" doc:"Include the keys attached to the lease."`
}

// Lease is a renewable time to live. The keys, locks and election claims attached to it are removed when
// it expires or is revoked.
type Lease struct {
	ID        uint64             `json:"id,string" doc:"ID of the lease."`
	TTL       operation.Duration `json:"ttl" doc:"Time to live that the lease was granted with."`
	Remaining operation.Duration `json:"remaining" doc:"Time until the lease expires."`
	Token     uint64             `json:"token" doc:"Store revision of the grant, usable as a fencing token."`
	Revision  uint64             `json:"revision" doc:"Revision of the key-value store."`
	Keys      []string           `json:"keys,omitzero" doc:"Keys attached to the lease, if requested."`
}

// ListLeasesRequest lists leases, sorted by ID.
type ListLeasesRequest struct {
	Detail bool `json:"detail,omitempty" doc:"Include each lease's remaining time and attached keys, locks and elections."`
	Stale  bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
	operation.Page
}

// LeaseList is a page of lease IDs.
type LeaseList struct {
	Leases   []string      `json:"leases" doc:"Lease IDs in ascending order."`
	Details  []LeaseDetail `json:"details,omitzero" doc:"Details of the same leases, if detail was requested."`
	Revision uint64        `json:"revision" doc:"Revision of the key-value store."`
	operation.Next
}

// LeaseDetail describes a lease in a [LeaseList], with its first keys, its locks and its elections.
type LeaseDetail struct {
	Lease
	KeyCount  uint64   `json:"key_count" doc:"Number of attached keys. The keys field lists the first 20."`
	Locks     []string `json:"locks,omitempty" doc:"Locks held or awaited with this lease."`
	Elections []string `json:"elections,omitempty" doc:"Elections in which this lease is a candidate."`

	AwaitedLocks     []string `json:"awaited_locks,omitempty" doc:"Those of its locks for which it only waits."`
	AwaitedElections []string `json:"awaited_elections,omitempty" doc:"Those of its elections that it does not lead."`

	Purpose LeasePurpose `json:"purpose,omitempty" enum:"amqp,mqtt,jobs" doc:"What the server has granted the lease for: a node's AMQP or MQTT connections, or the runs of a node or worker that executes jobs. Absent for a client's lease."`
	Node    string       `json:"node,omitempty" doc:"For amqp and mqtt: the node that has the connections."`
}

// LeasePurpose says what depends on a lease that the server has granted for its own use.
type LeasePurpose string

// The purposes of the server's own leases.
const (
	LeaseOfAMQP LeasePurpose = "amqp"
	LeaseOfMQTT LeasePurpose = "mqtt"
	LeaseOfJobs LeasePurpose = "jobs"
)
