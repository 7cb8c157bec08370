// Package table holds the replicated state of the etcd listener: the client URLs of the nodes, and the
// members that were added with MemberAdd. Users and roles are shared with all listeners, and are in
// services/access.
//
// The package defines the encoding of rows and payloads. A new field needs a new command kind with a
// higher cluster version (see services/state/DESIGN.md). Appliers are pure: they read only the transaction,
// the command and constants, and make all checks before they write. Reads use an in-memory index, which
// is part of each view.
package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables.
const (
	Members   state.TableID = 0xb3 // node ID → NodeURLs
	Announced state.TableID = 0xb4 // member ID (8 bytes) → AddedMember
)

// The command kinds, with their payloads. The result of each is an Outcome.
const (
	KindMember       command.Kind = 0x20b0 // NodeURLs
	KindMemberAdd    command.Kind = 0x20b2 // AddedMember: ID, URLs, Learner
	KindMemberUpdate command.Kind = 0x20b3 // AddedMember: ID, URLs
	KindMemberStart  command.Kind = 0x20b4 // AddedMember: ID, Node, Joined
	KindMemberForget command.Kind = 0x20b5 // AddedMember: ID, Node, Joined
)

// NodeURLs holds a node's ID and the client URLs of its etcd listener.
type NodeURLs struct {
	ID   string
	URLs []string
}

// Outcome is the result of a command. A command writes nothing unless its outcome is accesstable.OK.
type Outcome = accesstable.Outcome

// The outcomes of member commands. They are numbered after those of user and role commands.
const (
	MemberExists Outcome = iota + 16
	MemberNotFound
	MemberStarted  // a node that the command does not name has joined as the member
	MemberInvalid  // the ID, the URLs or the node is invalid
	AddressTaken   // another unstarted member has the address
	TooManyMembers // MaxAddedMembers is reached
)

// Register declares tables, appliers and index.
func Register(reg *state.Registry) {
	reg.Table(Members, "etcd_members")
	reg.Table(Announced, "etcd_announced")

	reg.Handle(KindMember, "etcd_member", 1, withOutcome(applyClientURLs))
	reg.Handle(KindMemberAdd, "etcd_member_add", 1, withOutcome(applyMemberAdd))
	reg.Handle(KindMemberUpdate, "etcd_member_update", 1, memberApplier((*AddedMember).hasURLs, applyMemberUpdate))
	reg.Handle(KindMemberStart, "etcd_member_start", 1, memberApplier((*AddedMember).hasNode, applyMemberStart))
	reg.Handle(KindMemberForget, "etcd_member_forget", 1, memberApplier((*AddedMember).alwaysValid, applyMemberForget))

	reg.Audited(KindMemberAdd, KindMemberUpdate, KindMemberForget)
	reg.Essential(KindMemberForget)
	reg.Unaudited("nodes report their own URLs and startup", KindMember, KindMemberStart)
	reg.HandleGuard(KindLeaseGuard, "etcd_lease_guarded", 1, checkLeaseGuard)
	reg.AddIndex(IndexName, []state.TableID{Members, Announced}, func() state.Index { return &index{} })
	reg.Current(IndexName) // requests read it without a view
}

// withOutcome returns an applier that passes the payload to apply, and encodes the Outcome as its result.
func withOutcome[P any, F record.Pointer[P]](apply func(tx *state.Tx, p P) (Outcome, error)) state.Applier {
	return statetable.Decoded[P, F](func(tx *state.Tx, p P) ([]byte, error) {
		out, err := apply(tx, p)
		if err != nil {
			return nil, err
		}
		return accesstable.EncodeResult(tx, out)
	})
}
