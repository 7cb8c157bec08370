package api

import (
	"time"

	"nekoq/services/operation"
)

// ClaimRequest acquires a lock or campaigns in an election. Repeating it with the same lease changes nothing.
type ClaimRequest struct {
	Kind   TokenKind           `json:"-"` // TokenLock or TokenElection; implied by the operation
	Name   string              `json:"name" maxBytes:"512" doc:"Name of the lock or election."`
	Holder string              `json:"holder" maxBytes:"1024" doc:"Name of the caller, such as host1:4711. Other clients can see it."`
	Lease  uint64              `json:"lease,string,omitempty" doc:"Lease to attach the claim to. If omitted, the server grants a lease with the given ttl."`
	TTL    *operation.Duration `json:"ttl,omitempty" doc:"TTL of the lease that the server grants, from 1s to 24h. Default 10s. Cannot be combined with lease."`
	Wait   operation.Duration  `json:"wait,omitempty" doc:"Maximum time to wait in the queue, up to 1h. If omitted, the request returns immediately."`
	Stay   bool                `json:"stay,omitempty" doc:"Keep the place in the queue if the wait expires."`
}

// Waits returns how long the request may block in the queue of waiters. Request deadlines must allow for this time.
func (r *ClaimRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// Claim is the state of a lock or election.
type Claim struct {
	Held    bool      `json:"held" doc:"Whether the caller holds the lock or leads the election."`
	Holder  string    `json:"holder" doc:"Name of the current holder. Empty if there is none."`
	Token   uint64    `json:"token" doc:"Fencing token of the current holder. 0 if there is none."`
	Since   time.Time `json:"since,omitzero"`
	Lease   uint64    `json:"lease,string,omitempty" doc:"Lease of the caller's claim, which the caller must keep alive. Absent if the claim was withdrawn along with its server-granted lease. In a read, the holder's lease."`
	Own     uint64    `json:"own_token,omitempty" doc:"Fencing token of the caller's claim, whether held or waiting."`
	Waiting []string  `json:"waiting" doc:"Clients queued behind the holder."`
	// Revision is the key revision at which this state was read.
	Revision uint64 `json:"revision" doc:"Revision of the key-value store."`
}

// ReleaseRequest releases a lock or resigns from an election.
type ReleaseRequest struct {
	Kind   TokenKind `json:"-"`
	Name   string    `json:"name" maxBytes:"512" doc:"Name of the lock or election."`
	Lease  uint64    `json:"lease,string" required:"true" doc:"Lease of the claim."`
	Token  uint64    `json:"token,omitempty" doc:"Release the claim only if it has this fencing token."`
	Revoke bool      `json:"revoke,omitempty" doc:"Also revoke the lease."`
}

// GetClaimRequest reads the holder of a lock or the leader of an election.
type GetClaimRequest struct {
	Kind  TokenKind `json:"-"`
	Name  string    `json:"name" maxBytes:"512" doc:"Name of the lock or election."`
	Stale bool      `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// WatchClaimRequest streams the state of a lock or election, starting with the current state.
type WatchClaimRequest struct {
	Kind  TokenKind `json:"-"`
	Name  string    `json:"name" maxBytes:"512" doc:"Name of the lock or election."`
	Token *uint64   `json:"token,omitempty" doc:"Last fencing token that the caller saw, or 0 for no holder. The watch first reports a holder that differs from it."`
}

// ListClaimsRequest lists the locks or elections that are currently held.
type ListClaimsRequest struct {
	Kind  TokenKind `json:"-"`
	Stale bool      `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
	operation.Page
}

// ClaimList is a page of locks or elections, sorted by name.
type ClaimList struct {
	Claims []NamedClaim `json:"claims" doc:"Locks or elections that are currently held."`
	operation.Next
}

// NamedClaim is a lock or election with its name.
type NamedClaim struct {
	Name string `json:"name" doc:"Name of the lock or election."`
	Claim
}
