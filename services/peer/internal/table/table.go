// Package table holds the replicated membership tables and their appliers: the cluster ID, the members,
// tombstones of removed nodes, the trust configuration and invitations.
//
// It follows the determinism rules of the state machine: an applier reads only the transaction and the
// command, checks first and writes last. Only services/peer imports it.
package table

import (
	"cmp"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables.
const (
	Cluster state.TableID = 16 // "cluster_id" -> ID
	Members state.TableID = 17 // node ID -> Member
	Removed state.TableID = 18 // node ID, 0, incarnation -> revision of the removal

	Security    state.TableID = 19 // "trust" -> Trust
	Invitations state.TableID = 20 // invitation ID -> Invitation
)

// The commands.
const (
	KindInit     command.Kind = 0x0101 // sets the cluster ID and the initial members, once
	KindJoin     command.Kind = 0x0102 // adds a member as joining
	KindObserve  command.Kind = 0x0103 // updates a member's addresses, versions and stamp
	KindSetState command.Kind = 0x0104 // joining or replica -> voter, any -> leaving
	KindRemove   command.Kind = 0x0105 // replaces a member with a tombstone
	KindSetTrust command.Kind = 0x0106 // replaces the trust configuration
	KindInvite   command.Kind = 0x0107 // stores the invitation for a join token
	KindAdmit    command.Kind = 0x0108 // redeems an invitation and adds the member in the invited role

	KindJoinReplica command.Kind = 0x0109 // adds a member as a read replica
)

// These limits affect the results of appliers, so they are fixed as part of cluster version 1.
const (
	MaxMembers = 64
	MaxID      = 63  // bytes of a node ID
	MaxAddress = 262 // bytes of an address: a host name of 255, a colon, a port, a spare
)

// Register declares the tables and appliers.
func Register(reg *state.Registry) {
	reg.Table(Cluster, "peer.cluster")
	reg.Table(Members, "peer.members")
	reg.Table(Removed, "peer.removed")
	reg.Handle(KindInit, "cluster.init", 1, statetable.Decoded(applyInit))
	reg.Handle(KindJoin, "member.join", 1, statetable.Decoded(applyJoin))
	reg.Handle(KindJoinReplica, "member.join_replica", clusterversion.ReadReplicas, statetable.Decoded(applyJoinReplica))
	reg.Handle(KindObserve, "member.observe", 1, statetable.Decoded(applyObserve))
	reg.Handle(KindSetState, "member.set_state", 1, statetable.Decoded(applySetState))
	reg.Handle(KindRemove, "member.remove", 1, statetable.Decoded(applyRemove))

	reg.Table(Security, "peer.security")
	reg.Table(Invitations, "peer.invitations")
	reg.Handle(KindSetTrust, "cluster.trust", 1, statetable.Decoded(applySetTrust))
	reg.Handle(KindInvite, "member.invite", 1, statetable.WithCommand(applyInvite))
	reg.Handle(KindAdmit, "member.admit", 1, statetable.Decoded(applyAdmit))
	reg.Essential(KindInit, KindJoin, KindJoinReplica, KindObserve, KindSetState, KindRemove, KindSetTrust, KindInvite, KindAdmit)

	reg.AuditedAs(describe, KindInit, KindJoin, KindJoinReplica, KindSetState, KindRemove, KindSetTrust, KindInvite, KindAdmit)
	reg.Unaudited("it stores what nodes report about themselves", KindObserve)
	reg.Periodic(KindObserve)
	reg.AfterHandover(KindJoin, KindJoinReplica, KindObserve, KindSetState, KindRemove, KindInvite, KindAdmit)
	reg.OnRestored(clearMembership)
	state.Payload[Invitation](reg, KindInvite)
	statetable.OnClockStep(reg, Invitations, func(i *Invitation, from, now int64) { i.Expires += int64(i.Rewound.Follow(from, now)) })
}

// initCluster is the payload of KindInit.
type initCluster struct {
	clusterID string
	members   []Member
}

// Fields defines the stored encoding.
func (p *initCluster) Fields(c *record.Codec) {
	c.String(&p.clusterID)
	record.List(c, &p.members, record.Struct)
}

// setState is the payload of KindSetState.
type setState struct {
	id          string
	incarnation Incarnation
	to          State
}

// Fields defines the stored encoding.
func (p *setState) Fields(c *record.Codec) {
	c.String(&p.id)
	p.incarnation.Fields(c)
	record.Uint(c, &p.to)
}

// remove is the payload of KindRemove.
type remove struct {
	id          string
	incarnation Incarnation
}

// Fields defines the stored encoding.
func (p *remove) Fields(c *record.Codec) {
	c.String(&p.id)
	p.incarnation.Fields(c)
}

// Init builds the command that sets the cluster ID and the initial members.
func Init(clusterID string, members []Member) command.Command {
	return command.Command{Kind: KindInit, Payload: record.Encode(&initCluster{clusterID, members})}
}

// Join builds the command that adds m as joining. Its result is the revision at which m was added (see
// DecodeJoined); a retry returns the same revision.
func Join(m Member) command.Command {
	return command.Command{Kind: KindJoin, Payload: record.Encode(&m)}
}

// JoinReplica is Join for a read replica.
func JoinReplica(m Member) command.Command {
	return command.Command{Kind: KindJoinReplica, Payload: record.Encode(&m)}
}

// Observe builds the command that updates a member's addresses, versions and stamp and, if not known yet,
// its incarnation and key.
func Observe(m Member) command.Command {
	return command.Command{Kind: KindObserve, Payload: record.Encode(&m)}
}

// SetState builds the command that changes a member's state.
func SetState(id string, inc Incarnation, to State) command.Command {
	return command.Command{Kind: KindSetState, Payload: record.Encode(&setState{id, inc, to})}
}

// Remove builds the command that removes a member.
func Remove(id string, inc Incarnation) command.Command {
	return command.Command{Kind: KindRemove, Payload: record.Encode(&remove{id, inc})}
}

// DecodeJoined reads the result of Join.
func DecodeJoined(data []byte) (revision uint64, err error) {
	return revision, record.DecodeUints("the result of a join", data, &revision)
}

func encodeJoined(revision uint64) []byte { return record.AppendUints(nil, revision) }

func applyInit(tx *state.Tx, p initCluster) ([]byte, error) {
	if len(p.members) > MaxMembers {
		return nil, errs.Invalid("members", len(p.members), "at most 64")
	}
	for _, m := range p.members {
		if err := checkMember(m); err != nil {
			return nil, err
		}
	}
	if p.clusterID == "" || len(p.clusterID) > MaxID {
		return nil, errs.Invalid("cluster_id", p.clusterID, "1 to 63 bytes")
	}
	if existing, ok := tx.Get(Cluster, clusterIDKey); ok {
		if string(existing) == p.clusterID {
			return nil, nil
		}
		return nil, errs.New(errs.AlreadyExists, "the cluster already has the ID %s", existing)
	}

	tx.Put(Cluster, clusterIDKey, []byte(p.clusterID))
	for _, m := range p.members {
		m.Joined = tx.Next()
		if m.State != Joining {
			m.State = Voter
		}
		putMember(tx, m)
	}
	return nil, nil
}

func applyJoin(tx *state.Tx, m Member) ([]byte, error)        { return addMember(tx, m, Joining) }
func applyJoinReplica(tx *state.Tx, m Member) ([]byte, error) { return addMember(tx, m, Replica) }

// addMember adds a node as Joining or Replica, and returns the result of Join.
func addMember(tx *state.Tx, m Member, role State) ([]byte, error) {
	m.State = role
	if err := checkMember(m); err != nil {
		return nil, err
	}
	if m.Incarnation.IsZero() {
		return nil, errs.Invalid("incarnation", m.Incarnation, "a non-zero value")
	}
	if _, ok := tx.Get(Cluster, clusterIDKey); !ok {
		return nil, errs.New(errs.FailedPrecond, "the cluster has no ID yet; try again")
	}
	if err := checkNotRemoved(tx, m); err != nil {
		return nil, err
	}

	// Look for a member with the same ID or address.
	var count int
	var addressOwner string
	var existing *Member
	err := statetable.Each(tx, Members, nil, nil, func(other *Member) {
		count++
		switch {
		case other.ID == m.ID:
			existing = other
		case other.Address == m.Address:
			addressOwner = other.ID
		}
	})
	if err != nil {
		return nil, err
	}
	if existing != nil {
		return rejoin(tx, *existing, m)
	}
	if addressOwner != "" {
		return nil, errs.New(errs.Conflict, "node %s cannot join at %s: node %s already has that address; choose another (--advertise)",
			m.ID, m.Address, addressOwner)
	}
	if count >= MaxMembers {
		return nil, errs.New(errs.Exhausted, "the cluster already has the maximum of %d nodes", MaxMembers)
	}

	m.Joined = tx.Next()
	putMember(tx, m)
	return encodeJoined(m.Joined), nil
}

// rejoin handles a join with the ID of an existing member. It treats the same incarnation as a retry, and
// rejects any other.
func rejoin(tx *state.Tx, existing, m Member) ([]byte, error) {
	if err := checkIncarnation(existing, m.Incarnation); err != nil {
		return nil, err
	}
	if existing.State.IsLeaving() {
		return nil, errs.New(errs.Conflict, "node %s is being removed; wait until the removal is complete", m.ID)
	}
	if m.State == Replica && existing.State != Replica {
		return nil, errs.New(errs.Conflict, "node %s was admitted as a voter; remove it before it joins as a read replica", m.ID)
	}
	putIfChanged(tx, existing, merge(existing, m))
	return encodeJoined(existing.Joined), nil
}

func applyObserve(tx *state.Tx, m Member) ([]byte, error) {
	if err := checkMember(m); err != nil {
		return nil, err
	}
	existing, err := getMember(tx, m.ID, m.Incarnation)
	if err != nil {
		return nil, err
	}
	putIfChanged(tx, existing, merge(existing, m))
	return nil, nil
}

func applySetState(tx *state.Tx, p setState) ([]byte, error) {
	existing, err := getMember(tx, p.id, p.incarnation)
	if err != nil {
		return nil, err
	}

	next := existing
	switch {
	case p.to == existing.State:
		return nil, nil
	case p.to == Leaving && existing.State.IsReplica():
		next.State = leavingReplica
	case p.to == Leaving, p.to == Voter && !existing.State.IsLeaving():
		next.State = p.to
	default:
		return nil, errs.New(errs.Conflict, "node %s is %s and cannot become %s", p.id, existing.State, p.to)
	}
	putIfChanged(tx, existing, next)
	return nil, nil
}

func applyRemove(tx *state.Tx, p remove) ([]byte, error) {
	if _, done := tx.Get(Removed, tombstoneKey(p.id, p.incarnation)); done {
		return nil, nil
	}
	existing, err := getMember(tx, p.id, p.incarnation)
	if err != nil {
		return nil, err
	}

	tx.Delete(Members, []byte(p.id))
	tx.Put(Removed, tombstoneKey(p.id, existing.Incarnation), record.AppendUints(nil, tx.Next()))
	return nil, nil
}

func checkMember(m Member) error {
	if err := CheckID("node_id", m.ID); err != nil {
		return err
	}
	for _, a := range [...]struct{ field, value string }{
		{"address", m.Address}, {"http_address", m.HTTP}, {"native_address", m.Native}, {"software", m.Software},
	} {
		if len(a.value) > MaxAddress {
			return errs.Invalid(a.field, a.value, "at most 262 bytes")
		}
	}
	return nil
}

// CheckID returns an error unless id is a valid node ID: 1 to 63 bytes of a-z, 0-9, "-", "_" and ".",
// beginning with a letter or a digit.
func CheckID(field, id string) error {
	const want = `1 to 63 characters from a-z, 0-9, "-", "_" and ".", starting with a letter or digit`
	if id == "" || len(id) > MaxID {
		return errs.Invalid(field, id, want)
	}
	for i := range len(id) {
		c := id[i]
		alnum := (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')
		separator := i > 0 && (c == '-' || c == '_' || c == '.')
		if !alnum && !separator {
			return errs.Invalid(field, id, want)
		}
	}
	return nil
}

func checkNotRemoved(tx *state.Tx, m Member) error {
	if _, ok := tx.Get(Removed, tombstoneKey(m.ID, m.Incarnation)); ok {
		return errs.New(errs.IdentityRefused,
			"node %s with incarnation %s was removed from the cluster; it can rejoin only with an empty data directory", m.ID, m.Incarnation)
	}
	return nil
}

// checkIncarnation returns an error if the member has another incarnation. An unknown (zero) incarnation
// in the table matches any.
func checkIncarnation(existing Member, inc Incarnation) error {
	if existing.Incarnation.IsZero() || existing.Incarnation == inc {
		return nil
	}
	return errs.New(errs.IdentityRefused,
		"the cluster knows node %s by incarnation %s, not %s", existing.ID, existing.Incarnation, inc)
}

// getMember returns a member's row. It fails if the member is missing or has another incarnation.
func getMember(tx *state.Tx, id string, inc Incarnation) (Member, error) {
	row, ok := tx.Get(Members, []byte(id))
	if !ok {
		return Member{}, errs.New(errs.NotFound, "node %q not found in the cluster", id)
	}
	m, err := record.Decode[Member](row)
	if err != nil {
		return m, err
	}
	return m, checkIncarnation(m, inc)
}

func putMember(tx *state.Tx, m Member) { tx.Put(Members, []byte(m.ID), record.Encode(&m)) }

// merge returns existing updated with the non-empty fields of m. The incarnation and the key are set only
// once, and the stamp only advances.
func merge(existing, m Member) Member {
	next := existing
	next.Incarnation = cmp.Or(next.Incarnation, m.Incarnation)

	next.Address = cmp.Or(m.Address, next.Address)
	next.HTTP = cmp.Or(m.HTTP, next.HTTP)
	next.Native = cmp.Or(m.Native, next.Native)
	next.Software = cmp.Or(m.Software, next.Software)

	next.Version = cmp.Or(m.Version, next.Version)
	next.Key = cmp.Or(next.Key, m.Key)
	if m.Stamp>>32 > next.Stamp>>32 {
		next.Stamp = m.Stamp
	}
	return next
}

func putIfChanged(tx *state.Tx, existing, next Member) {
	if next != existing {
		putMember(tx, next)
	}
}
