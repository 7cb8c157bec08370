package table

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/services/access/accesstable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The limits of added members. They affect the outcome of commands, so they cannot be settings.
const (
	MaxAddedMembers = 64  // the maximum size of a cluster
	MaxURLs         = 8   // for each member
	MaxURLBytes     = 280 // a scheme, an address of 262 bytes, and some slack
)

// AddedMember is a member that was added with MemberAdd; ID is its etcd member ID. It is unstarted until
// a node joins at one of its addresses. After that, the row preserves the ID for as long as the node is
// in the cluster.
type AddedMember struct {
	ID      uint64
	URLs    []string // "http://host:port", sorted, without duplicate addresses
	Learner bool
	// Revision is the store revision at which URLs was written. Only a node that joins later can become this member.
	Revision uint64
	// Node is the node that joined as this member, and Joined is the store revision of its join. A node
	// that is removed and joins again is a different member.
	Node   string
	Joined uint64
}

// Started reports whether the row records that a node has joined as this member.
func (e *AddedMember) Started() bool { return e.Node != "" }

// HasAddress reports whether one of the member's URLs has the given host:port.
func (e *AddedMember) HasAddress(address string) bool {
	return slices.ContainsFunc(e.URLs, func(u string) bool { return AddressOf(u) == address })
}

// AddressOf returns the host:port of a peer URL.
func AddressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

func memberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func getAddedMember(tx *state.Tx, id uint64) (e AddedMember, ok bool, err error) {
	return statetable.Read[AddedMember](tx, Announced, memberKey(id))
}

func putAddedMember(tx *state.Tx, e AddedMember) {
	tx.Put(Announced, memberKey(e.ID), record.Encode(&e))
}

// eachAddedMember calls f for each added member in ID order, until f returns false.
func eachAddedMember(tx *state.Tx, f func(e *AddedMember) bool) error {
	return statetable.Scan(tx, Announced, nil, nil, func(_ []byte, e AddedMember) bool { return f(&e) })
}

// validURLs reports whether urls is within the limits and has the form of AddedMember.URLs.
func validURLs(urls []string) bool {
	if len(urls) == 0 || len(urls) > MaxURLs || !slices.IsSorted(urls) {
		return false
	}
	for i, u := range urls {
		scheme, address, ok := strings.Cut(u, "://")
		isHTTP := scheme == "http" || scheme == "https"
		if !ok || !isHTTP || address == "" || len(u) > MaxURLBytes {
			return false
		}
		if slices.ContainsFunc(urls[:i], func(o string) bool { return AddressOf(o) == address }) {
			return false
		}
	}
	return true
}

func (e *AddedMember) hasURLs() bool     { return validURLs(e.URLs) }
func (e *AddedMember) hasNode() bool     { return accesstable.ValidName(e.Node) && e.Joined != 0 }
func (e *AddedMember) alwaysValid() bool { return true }

// addressTaken reports whether another unstarted member has one of the addresses of e. The addresses of
// joined nodes are in the cluster's member table, and the proposer must check them.
func addressTaken(tx *state.Tx, e *AddedMember) (taken bool, err error) {
	err = eachAddedMember(tx, func(o *AddedMember) bool {
		taken = o.ID != e.ID && !o.Started() && slices.ContainsFunc(e.URLs, func(u string) bool { return o.HasAddress(AddressOf(u)) })
		return !taken
	})
	return taken, err
}

// applyMemberAdd stores a new, unstarted member.
func applyMemberAdd(tx *state.Tx, p AddedMember) (Outcome, error) {
	if p.ID == 0 || !p.hasURLs() {
		return MemberInvalid, nil
	}

	if _, ok, err := getAddedMember(tx, p.ID); err != nil || ok {
		return MemberExists, err
	}
	if taken, err := addressTaken(tx, &p); err != nil || taken {
		return AddressTaken, err
	}

	if statetable.Count(tx, Announced, nil, nil) >= MaxAddedMembers {
		return TooManyMembers, nil
	}

	putAddedMember(tx, AddedMember{ID: p.ID, URLs: p.URLs, Learner: p.Learner, Revision: tx.Next()})
	auditMember(tx, &p, state.Created)
	return accesstable.OK, nil
}

// memberApplier returns the applier of a command on an existing added member. It validates the payload p,
// loads the member's row e, and calls apply.
func memberApplier(valid func(p *AddedMember) bool, apply func(tx *state.Tx, e AddedMember, p *AddedMember) (Outcome, error)) state.Applier {
	return withOutcome(func(tx *state.Tx, p AddedMember) (Outcome, error) {
		if !valid(&p) {
			return MemberInvalid, nil
		}

		e, ok, err := getAddedMember(tx, p.ID)
		if err != nil || !ok {
			return MemberNotFound, err
		}
		return apply(tx, e, &p)
	})
}

// applyMemberUpdate changes the peer URLs of an unstarted member.
func applyMemberUpdate(tx *state.Tx, e AddedMember, p *AddedMember) (Outcome, error) {
	switch {
	case e.Started():
		return MemberStarted, nil
	case slices.Equal(e.URLs, p.URLs):
		return accesstable.OK, nil
	}
	if taken, err := addressTaken(tx, p); err != nil || taken {
		return AddressTaken, err
	}
	e.URLs = p.URLs
	e.Revision = tx.Next()
	putAddedMember(tx, e)
	auditMember(tx, p, state.Changed)
	return accesstable.OK, nil
}

// applyMemberStart records which node joined as a member. It is idempotent.
func applyMemberStart(tx *state.Tx, e AddedMember, p *AddedMember) (Outcome, error) {
	switch {
	case e.Node == p.Node && e.Joined == p.Joined:
		return accesstable.OK, nil
	case e.Started():
		return MemberStarted, nil
	}

	// A node must not join as two members.
	duplicate := false
	err := eachAddedMember(tx, func(o *AddedMember) bool {
		duplicate = o.Node == p.Node && o.Joined == p.Joined
		return !duplicate
	})
	if err != nil || duplicate {
		return MemberExists, err
	}

	e.Node = p.Node
	e.Joined = p.Joined
	putAddedMember(tx, e)
	return accesstable.OK, nil
}

// applyMemberForget deletes a member's row, if its Node and Joined match the payload. Both are zero for
// an unstarted member.
func applyMemberForget(tx *state.Tx, e AddedMember, p *AddedMember) (Outcome, error) {
	if e.Node != p.Node || e.Joined != p.Joined {
		return MemberStarted, nil
	}
	tx.Delete(Announced, memberKey(p.ID))
	auditMember(tx, &e, state.Deleted)
	return accesstable.OK, nil
}

// auditMember records a change of an added member in the audit log, under its etcd member ID.
func auditMember(tx *state.Tx, e *AddedMember, action string) {
	tx.Note(state.Note{Kind: "system", Name: fmt.Appendf(nil, "member/%x", e.ID), Action: action, Detail: strings.Join(e.URLs, " ")})
}

// applyClientURLs stores the client URLs of a node, or deletes its row if the payload has none.
func applyClientURLs(tx *state.Tx, p NodeURLs) (Outcome, error) {
	if !accesstable.ValidName(p.ID) {
		return accesstable.InvalidManagement, nil
	}
	if len(p.URLs) == 0 {
		tx.Delete(Members, []byte(p.ID))
		return accesstable.OK, nil
	}

	row := record.Encode(&p)
	if old, ok := tx.Get(Members, []byte(p.ID)); ok && bytes.Equal(old, row) {
		return accesstable.OK, nil
	}
	tx.Put(Members, []byte(p.ID), row)
	return accesstable.OK, nil
}
