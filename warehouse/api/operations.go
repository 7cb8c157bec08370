package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

const route = "/v1/warehouse"

// The operations on leases.
var (
	GrantLease = operation.Call[GrantRequest, Lease]{
		Name: "warehouse.lease_grant", Method: 0x020a, Effect: operation.Write, Status: 201, Route: "POST " + route + "/leases",
		Summary: "Grant a lease", Text: "Keys, locks and elections can be attached to a lease. They are removed when it expires or is revoked.",
		Needs: onLeases[GrantRequest](auth.Write),
	}
	KeepLease = operation.Call[LeaseRequest, Lease]{
		Name: "warehouse.lease_keepalive", Method: 0x020b, Effect: operation.Repeat, Route: "POST " + route + "/leases/{id}/keepalive",
		Summary: "Keep a lease alive", Text: "Resets the lease to its full TTL.", Needs: onLeases[LeaseRequest](auth.Write), InMaintenance: true,
	}
	RevokeLease = operation.Call[LeaseRequest, Changed]{
		Name: "warehouse.lease_revoke", Method: 0x020c, Effect: operation.Write, Route: "DELETE " + route + "/leases/{id}", InMaintenance: true,
		Summary: "Revoke a lease", Text: "Deletes the attached keys in one revision.", Needs: onLeases[LeaseRequest](auth.Write),
	}
	GetLease = operation.Call[GetLeaseRequest, Lease]{
		Name: "warehouse.lease_get", Method: 0x020d, Route: "GET " + route + "/leases/{id}",
		Summary: "Get a lease and its remaining time", Needs: onLeases[GetLeaseRequest](auth.Read),
	}
	ListLeases = operation.Call[ListLeasesRequest, LeaseList]{
		Name: "warehouse.lease_list", Method: 0x020e, Route: "GET " + route + "/leases",
		Summary: "List leases",
		Text:    "Returns a page of lease IDs, excluding the implicit leases of keys with a TTL. With detail, includes each lease's remaining time and attachments.",
		Needs:   onLeases[ListLeasesRequest](auth.Read),
	}
)

// Claims is the set of operations on either locks or elections.
type Claims struct {
	Kind    TokenKind
	List    operation.Call[ListClaimsRequest, ClaimList]
	Acquire operation.Call[ClaimRequest, Claim]
	Release operation.Call[ReleaseRequest, Changed]
	Get     operation.Call[GetClaimRequest, Claim]
	Watch   operation.Stream[WatchClaimRequest, Claim]
}

// Locks and Elections have the same operations under different names and routes.
var (
	Locks     = newClaims(TokenLock, 0x0210, 0x0222, "lock", "Get a lock", "Acquire a lock")
	Elections = newClaims(TokenElection, 0x0214, 0x0223, "election", "Get the leader of an election", "Campaign in an election")
)

// newClaims declares the operations for one kind of claim. Acquire, Release, Get and Watch get
// consecutive method numbers, starting at firstMethod.
func newClaims(kind TokenKind, firstMethod, listMethod wire.Method, noun, getSummary, acquireSummary string) Claims {
	path := route + "/" + noun + "s/{name}"
	on := func(a auth.Action, name string) []auth.Demand { return []auth.Demand{OnToken(a, kind, name)} }

	return Claims{
		Kind: kind,

		List: operation.Call[ListClaimsRequest, ClaimList]{
			Name: "warehouse." + noun + "_list", Method: listMethod, Effect: operation.ReadMuch,
			Route: "GET " + route + "/" + noun + "s", Summary: "List " + noun + "s",
			Text: "Returns those that are currently held, each with its holder, fencing token and waiters.", Partial: true,
			Needs: func(*ListClaimsRequest) []auth.Demand {
				all := OnToken(auth.Read, kind, "")
				all.Resource.End = "\xff"
				return []auth.Demand{all}
			},
		},

		Acquire: operation.Call[ClaimRequest, Claim]{
			Name: "warehouse." + noun + "_acquire", Method: firstMethod, Effect: operation.Repeat, Route: "PUT " + path, Summary: acquireSummary,
			Text: "Returns the current holder; held reports whether that is the caller. The token is a fencing token that increases with each new holder. " +
				"The claim lasts as long as its lease, which the caller must keep alive. Repeating the request with the same lease is idempotent.",
			Needs: func(r *ClaimRequest) []auth.Demand { return on(auth.Write, r.Name) },
		},

		Release: operation.Call[ReleaseRequest, Changed]{
			Name: "warehouse." + noun + "_release", Method: firstMethod + 1, InMaintenance: true,
			Effect: operation.Write, Route: "DELETE " + path, Summary: "Release a claim",
			Text:  "Releases the claim of the given lease and, if given, token. Returns not_leader if there is no such claim.",
			Needs: func(r *ReleaseRequest) []auth.Demand { return on(auth.Write, r.Name) },
		},

		Get: operation.Call[GetClaimRequest, Claim]{
			Name: "warehouse." + noun + "_get", Method: firstMethod + 2, Route: "GET " + path,
			Summary: getSummary, Text: "Returns the holder, its fencing token and the waiters.",
			Needs: func(r *GetClaimRequest) []auth.Demand { return on(auth.Read, r.Name) },
		},

		Watch: operation.Stream[WatchClaimRequest, Claim]{
			Name: "warehouse." + noun + "_watch", Method: firstMethod + 3, Route: "GET " + path, Summary: "Watch the holder", IsWatch: true,
			Text:  "With wait, this is a long poll that returns when the holder's fencing token differs from token or the wait expires. With Accept: text/event-stream, it streams every change of holder.",
			Needs: func(r *WatchClaimRequest) []auth.Demand { return on(auth.Watch, r.Name) },
		},
	}
}

// The operations on the store as a whole.
var (
	Compact = operation.Call[CompactRequest, Compacted]{
		Name: "warehouse.compact", Method: 0x0206, Effect: operation.Write, Route: "POST " + route + "/compact", Summary: "Compact the history",
		Text:  "Discards the history before the revision, so that reads and watches at older revisions are rejected. The space is freed in the background.",
		Needs: onAllKeys[CompactRequest](auth.Admin),
	}
	GetStatus = operation.Call[StatusRequest, Status]{
		Name: "warehouse.status", Method: 0x0207, Route: "GET " + route + "/status", InMaintenance: true,
		Summary: "Get the status of the key-value store", Needs: onAllKeys[StatusRequest](auth.Read),
	}
	Diff = operation.Call[DiffRequest, Differences]{
		Name: "warehouse.diff", Long: true, Method: 0x021d, Effect: operation.ReadMuch,
		Route: "GET " + route + "/diff", Summary: "List the keys that differ between two revisions",
		Text:  "Compares one key, a prefix or a range. If none is given, compares all keys.",
		Needs: func(r *DiffRequest) []auth.Demand { return []auth.Demand{OnKeys(auth.Read, r.Span)} },
	}
	RollBack = operation.Call[RollbackRequest, Rollback]{
		Name: "warehouse.rollback", Long: true, Method: 0x021e, Effect: operation.Write,
		Route: "POST " + route + "/rollback", Summary: "Roll back a key or a prefix",
		Text: "Restores the keys to their state at the revision, in one new revision. Keys that did not exist then are deleted. " +
			`Example: {"prefix":"app/","revision":120}. With dry_run, reports the changes without applying them.`,
		Needs: func(r *RollbackRequest) []auth.Demand {
			needs := []auth.Demand{OnKeys(auth.Write, r.Span), OnKeys(auth.Delete, r.Span)} // a rollback deletes keys that were created later
			if r.DryRun {
				needs = append(needs, OnKeys(auth.Read, r.Span)) // a dry run reveals key names
			}
			return needs
		},
	}
	ListQuotas = operation.Call[operation.Empty, QuotaList]{
		Name: "warehouse.quota_list", Method: 0x0218, Route: "GET " + route + "/quotas",
		Summary: "List quotas", Text: "Includes the current usage of each quota.",
		Needs: onAllKeys[operation.Empty](auth.Read),
	}
	SetQuota = operation.Call[Quota, Quota]{
		Name: "warehouse.quota_set", Method: 0x0219, Effect: operation.Write,
		Route: "PUT " + route + "/quotas", Summary: "Set the quota of a prefix",
		Text:  "A limit that is 0 or omitted is unlimited; omitting all limits removes the quota. Writes beyond a size limit are rejected with quota_exceeded, and writes above the rate with too_many_requests.",
		Needs: onAllKeys[Quota](auth.Admin),
	}
	GetSpace = operation.Call[operation.Empty, Space]{
		Name: "warehouse.space", Method: 0x021a, Route: "GET " + route + "/space", Summary: "Get the storage usage",
		Text:  "Returns the store-wide size limit, the usage that counts towards it (keys, values and history), active space alerts, and the size of this node's state file.",
		Needs: onAllKeys[operation.Empty](auth.Read),
	}
	SetSpaceLimit = operation.Call[SpaceLimit, Space]{
		Name: "warehouse.limit_set", Method: 0x021b, Effect: operation.Write,
		Route: "PUT " + route + "/space", Summary: "Set the store-wide size limit",
		Text:  "0 restores the default of 8 GiB. At the limit, puts are rejected; deletes and compaction still work.",
		Needs: onAllKeys[SpaceLimit](auth.Admin),
	}
	Defragment = operation.Call[operation.Empty, Space]{
		Name: "warehouse.defrag", Long: true, Method: 0x021c, Effect: operation.Repeat, InMaintenance: true,
		Route: "POST " + route + "/defrag", Summary: "Defragment this node's state file",
		Text: "Returns free space to the file system. The node keeps serving requests.", Needs: onAllKeys[operation.Empty](auth.Admin),
	}
)
