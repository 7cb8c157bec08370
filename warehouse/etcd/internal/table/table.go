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
	"nekoq/services/access/accesstable"

	"nekoq/services/command"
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

	for _, k := range []struct {
		kind  command.Kind
		name  string
		apply applier
	}{
		{KindMember, "etcd_member", applyClientURLs},
		{KindMemberAdd, "etcd_member_add", applyMemberAdd},
		{KindMemberUpdate, "etcd_member_update", memberApplier((*AddedMember).hasURLs, applyMemberUpdate)},
		{KindMemberStart, "etcd_member_start", memberApplier((*AddedMember).hasNode, applyMemberStart)},
		{KindMemberForget, "etcd_member_forget", memberApplier((*AddedMember).alwaysValid, applyMemberForget)},
	} {
		reg.Handle(k.kind, k.name, 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
			out, err := k.apply(tx, cmd.Payload)
			if err != nil {
				return nil, err
			}
			return accesstable.EncodeResult(tx, out)
		})
	}

	reg.Audited(KindMemberAdd, KindMemberUpdate, KindMemberForget)
	reg.Unaudited("nodes report their own URLs and startup", KindMember, KindMemberStart)
	reg.HandleGuard(KindLeaseGuard, "etcd_lease_guarded", 1, checkLeaseGuard)
	reg.AddIndex(IndexName, []state.TableID{Members, Announced}, func() state.Index { return &index{} })
	reg.Current(IndexName) // requests read it without a view
}

// applier applies the payload of one command.
type applier func(tx *state.Tx, payload []byte) (Outcome, error)
