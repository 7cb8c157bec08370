// Package identity stores a node's identity in DataDir/node.json: its ID, its incarnation (the random ID
// of this data directory), its cluster, and the incarnations of the peers that it has accepted.
//
// The file is replaced atomically: write a temporary file, sync, rename, sync the directory. A Store is
// safe for concurrent use. Only services/peer imports this package.
package identity

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
)

// FileName is the name of the identity file in the data directory.
const FileName = "node.json"

// Phase is the stage of a node's membership.
type Phase string

const (
	// New means that the node has never been part of a cluster.
	New Phase = "new"
	// Joining means that the node was admitted, but may not have received any log entries yet.
	Joining Phase = "joining"
	// Member means that the node has Raft state. If that is missing, the data directory is damaged.
	Member Phase = "member"
)

// Identity is the content of the file.
type Identity struct {
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"`
	Phase       Phase  `json:"phase"`
	// Joined is the store revision at which the node entered the member table, or 0 for an initial node.
	Joined uint64 `json:"joined"`
	// JoinedAsReplica is set if the node was admitted as a read replica. It stays set after a promotion.
	JoinedAsReplica bool `json:"joined_as_replica,omitempty"`
	// Stamps detect a stale copy of the data directory.
	Stamps table.Stamps `json:"stamps"`
	// Peers maps the IDs of accepted peers to their incarnations, so that a peer that returns with an
	// empty data directory is rejected even before the member table has its incarnation.
	Peers map[string]string `json:"peers,omitempty"`
}

// Store caches and updates the identity file.
type Store struct {
	path    string
	inc     table.Incarnation
	created bool

	mu  sync.Mutex
	cur Identity
}

// Open reads the identity file, or creates it with a new incarnation.
func Open(dir, nodeID string) (*Store, error) {
	s := &Store{path: filepath.Join(dir, FileName)}
	err := datafile.LoadJSON(s.path, &s.cur)
	if errors.Is(err, fs.ErrNotExist) {
		return s, s.create(nodeID)
	}
	if err != nil {
		return nil, s.corruptError(err)
	}

	if s.inc, err = table.ParseIncarnation(s.cur.Incarnation); err != nil || s.inc.IsZero() {
		return nil, s.corruptError(errors.New("its incarnation is not valid"))
	}
	if s.cur.NodeID != nodeID {
		return nil, errs.New(errs.IdentityRefused,
			"the data directory belongs to node %q (%s), but node.id is %q; correct node.id or node.data_dir", s.cur.NodeID, s.path, nodeID)
	}
	switch s.cur.Phase {
	case New, Joining, Member:
	default:
		return nil, s.corruptError(errors.New("its phase is unknown"))
	}
	return s, nil
}

// Create writes the identity file of a node that was admitted to a cluster before its first start.
func Create(dir string, i Identity) error {
	i.Stamps = table.Stamps{}.Renew(mathrand.Uint32())
	s := &Store{path: filepath.Join(dir, FileName), cur: i}
	return s.save()
}

func (s *Store) corruptError(cause error) error {
	return errs.DataFile(s.path, cause,
		"restore it from a backup, or remove this node from the cluster and rejoin with an empty data directory")
}

func (s *Store) create(nodeID string) error {
	if err := os.MkdirAll(filepath.Dir(s.path), 0o700); err != nil {
		return errs.DataFile("the data directory "+filepath.Dir(s.path), err, "")
	}
	s.created = true
	rand.Read(s.inc[:]) // never fails (crypto/rand)
	s.cur = Identity{
		NodeID:      nodeID,
		Incarnation: s.inc.String(),
		Phase:       New,
		Stamps:      table.Stamps{}.Renew(mathrand.Uint32()),
		Peers:       map[string]string{},
	}
	return s.save()
}

// Get returns a copy of the identity.
func (s *Store) Get() Identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cur
	c.Peers = maps.Clone(s.cur.Peers)
	return c
}

// Created reports whether Open created the file.
func (s *Store) Created() bool { return s.created }

// Incarnation returns this node's incarnation.
func (s *Store) Incarnation() table.Incarnation { return s.inc }

// Pinned returns the incarnation with which a peer was accepted.
func (s *Store) Pinned(id string) (table.Incarnation, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inc, err := table.ParseIncarnation(s.cur.Peers[id])
	return inc, err == nil
}

// RenewStamps generates and stores the next stamp.
func (s *Store) RenewStamps() error {
	return s.Update(func(i *Identity) { i.Stamps = i.Stamps.Renew(mathrand.Uint32()) })
}

// Update applies change to the identity, and syncs any difference to disk before it returns. On an error
// the cached identity is unchanged.
func (s *Store) Update(change func(*Identity)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	next := s.cur
	next.Peers = maps.Clone(s.cur.Peers)
	if next.Peers == nil {
		next.Peers = map[string]string{}
	}
	change(&next)
	if next.NodeID == s.cur.NodeID && next.ClusterID == s.cur.ClusterID && next.Phase == s.cur.Phase &&
		next.Joined == s.cur.Joined && next.JoinedAsReplica == s.cur.JoinedAsReplica && next.Stamps == s.cur.Stamps && maps.Equal(next.Peers, s.cur.Peers) {
		return nil
	}

	prev := s.cur
	s.cur = next
	if err := s.save(); err != nil {
		s.cur = prev
		return err
	}
	return nil
}

func (s *Store) save() error {
	if err := datafile.SaveJSON(s.path, s.cur); err != nil {
		return errs.DataFile(s.path, err, "")
	}
	return nil
}
