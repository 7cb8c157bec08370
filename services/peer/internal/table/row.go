package table

import (
	"encoding/hex"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Incarnation is the random ID of a node's data directory. It distinguishes a node from an earlier one
// with the same node ID. The zero value means "not seen yet".
type Incarnation [16]byte

// IsZero reports whether the incarnation is unknown.
func (i Incarnation) IsZero() bool { return i == Incarnation{} }

// String returns 32 lower-case hex digits.
func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

// ParseIncarnation parses the output of String.
func ParseIncarnation(s string) (Incarnation, error) {
	var i Incarnation
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(i) {
		return i, errs.Invalid("incarnation", s, "32 hex digits")
	}
	copy(i[:], b)
	return i, nil
}

// Fields defines the stored encoding.
func (i *Incarnation) Fields(c *record.Codec) { fixedBytes(c, i[:]) }

// State is the stage of a member's join or removal.
type State uint8

const (
	// Voter counts towards the quorum.
	Voter State = 1
	// Joining receives the log and does not vote until it has caught up.
	Joining State = 2
	// Leaving is being removed.
	Leaving State = 3
	// Replica is a read replica. It receives the log, and does not vote unless an operator promotes it.
	Replica State = 4
	// leavingReplica is Leaving for a read replica.
	leavingReplica State = 5
)

// IsLeaving reports whether the member is being removed.
func (s State) IsLeaving() bool { return s == Leaving || s == leavingReplica }

// IsReplica reports whether the member is a read replica, even one that is being removed.
func (s State) IsReplica() bool { return s == Replica || s == leavingReplica }

func (s State) String() string {
	switch s {
	case Voter:
		return "voter"
	case Joining:
		return "joining"
	case Leaving, leavingReplica:
		return "leaving"
	case Replica:
		return "replica"
	}
	return "unknown"
}

// Member is one row of the member table.
type Member struct {
	ID          string
	Incarnation Incarnation
	// Address is the advertised node-to-node address. HTTP and Native (the client port) are the addresses
	// for clients.
	Address, HTTP, Native string
	// Version is the newest cluster version that the node supports, or 0 if unknown.
	Version  uint32
	Software string
	State    State
	// Joined is the store revision at which the member entered the table.
	Joined uint64
	// Stamp is the latest stamp of the member's data directory. The member proposes it itself.
	Stamp Stamp
	// Key is the hash of the public key in the node's certificates, or zero without TLS. Once set, it
	// never changes for an incarnation.
	Key pki.Pin
}

// Fields defines the stored encoding.
func (m *Member) Fields(c *record.Codec) {
	c.String(&m.ID)
	m.Incarnation.Fields(c)
	c.String(&m.Address)
	c.String(&m.HTTP)
	c.String(&m.Native)
	record.Uint(c, &m.Version)
	c.String(&m.Software)
	record.Uint(c, &m.State)
	c.Uint(&m.Joined)
	record.Uint(c, &m.Stamp)
	fixedBytes(c, m.Key[:])
}

// Snapshot is an immutable, decoded copy of all membership tables.
type Snapshot struct {
	ClusterID string
	// Members is keyed by node ID. Order lists the IDs in ascending order.
	Members map[string]Member
	Order   []string
	removed map[string]uint64
	// removedIDs holds the node IDs of all removed incarnations.
	removedIDs map[string]bool
	// Trust has no CAs in an insecure cluster.
	Trust       Trust
	Invitations map[[8]byte]Invitation
	// Revision and ClusterVersion come from the view from which the snapshot was read.
	Revision       uint64
	ClusterVersion uint32
}

// Removed reports whether that incarnation of the node was removed, and at which revision.
func (s *Snapshot) Removed(id string, inc Incarnation) (uint64, bool) {
	rev, ok := s.removed[string(tombstoneKey(id, inc))]
	return rev, ok
}

// RemovedID reports whether any incarnation of the node was removed.
func (s *Snapshot) RemovedID(id string) bool {
	return s.removedIDs[id]
}

// Read decodes the tables.
func Read(r state.Reader) (*Snapshot, error) {
	s := &Snapshot{
		Members: map[string]Member{}, removed: map[string]uint64{}, removedIDs: map[string]bool{},
		Revision: r.Revision(), ClusterVersion: r.ClusterVersion(), Invitations: map[[8]byte]Invitation{},
	}
	if id, ok := r.Get(Cluster, clusterIDKey); ok {
		s.ClusterID = string(id)
	}

	err := statetable.Each(r, Members, nil, nil, func(m *Member) {
		s.Members[m.ID] = *m
		s.Order = append(s.Order, m.ID)
	})
	if err != nil {
		return nil, err
	}

	if s.Trust, err = readTrust(r); err != nil {
		return nil, err
	}
	if err := statetable.Each(r, Invitations, nil, nil, func(i *Invitation) { s.Invitations[i.ID] = *i }); err != nil {
		return nil, err
	}

	r.Scan(Removed, nil, nil, func(k, v []byte) bool {
		var revision uint64
		err = record.DecodeUints("a removed node", v, &revision)
		id, _, _ := strings.Cut(string(k), "\x00")
		s.removed[string(k)] = revision
		s.removedIDs[id] = true
		return err == nil
	})
	return s, err
}

var clusterIDKey = []byte("cluster_id")

// tombstoneKey returns a key of the Removed table. The separator is a zero byte, which IDs cannot contain.
func tombstoneKey(id string, inc Incarnation) []byte {
	k := append(make([]byte, 0, len(id)+1+len(inc)), id...)
	k = append(k, 0)
	return append(k, inc[:]...)
}
