package peer

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"nekoq/services/peer/internal/table"
	"nekoq/services/state"
)

// roster knows which nodes belong to the cluster, their roles and their addresses. It caches the replicated
// member table, and falls back on cluster.peers and on handshakes until that is filled.
type roster struct {
	env
	attached *Attached
	// onRefresh is called with refreshMu held. If it returns false, the next refreshIfChanged calls it again.
	onRefresh func(old, snap *table.Snapshot) bool

	peers        []Peer            // cluster.peers
	staticPeers  map[string]string // node ID -> address, from cluster.peers without this node
	learnedAddrs sync.Map          // node ID -> address, from handshakes and the join response; not persisted

	// This node may learn of its own role and of its removal before its table has them.
	selfIsReplica atomic.Bool
	removedReason atomic.Pointer[string]

	refreshMu   sync.Mutex // serializes refreshes, so that an older view never replaces a newer one
	refreshedAt uint64     // Store.Written at the last refresh; guarded by refreshMu
	snapshot    atomic.Pointer[table.Snapshot]
}

func newRoster(e env, attached *Attached, onRefresh func(old, snap *table.Snapshot) bool) *roster {
	peers, _ := ParsePeers(e.cfg.Peers) // New has validated them
	r := &roster{
		env:         e,
		attached:    attached,
		onRefresh:   onRefresh,
		peers:       peers,
		staticPeers: map[string]string{},
	}
	for _, p := range peers {
		if p.ID != e.nodeID {
			r.staticPeers[p.ID] = p.Address
		}
	}
	r.snapshot.Store(&table.Snapshot{})
	return r
}

// current returns the member table as of the last refresh.
func (r *roster) current() *table.Snapshot { return r.snapshot.Load() }

// peerTables lists the tables from which a table.Snapshot is read.
var peerTables = []state.TableID{table.Cluster, table.Members, table.Removed, table.Security, table.Invitations}

// refreshIfChanged is a cheaper refresh for loops. Unless the tables were written since the last refresh,
// it only advances the snapshot's revision.
func (r *roster) refreshIfChanged() *table.Snapshot {
	if r.attached.Store == nil {
		return r.current()
	}
	r.refreshMu.Lock()
	writtenAt, revision := r.attached.Store.Written(peerTables...)
	if writtenAt != r.refreshedAt {
		r.refreshMu.Unlock()
		return r.refresh()
	}
	defer r.refreshMu.Unlock()
	snap := *r.current()
	snap.Revision = max(snap.Revision, revision) // a refresh may have seen a later batch than Written reports
	r.snapshot.Store(&snap)
	return &snap
}

// refresh rereads the member table, and passes it to onRefresh.
func (r *roster) refresh() *table.Snapshot {
	if r.attached.Store == nil {
		return r.current()
	}

	r.refreshMu.Lock()
	defer r.refreshMu.Unlock()
	writtenAt, _ := r.attached.Store.Written(peerTables...)
	v := r.attached.Store.View()
	if v == nil { // the state is closed
		return r.current()
	}
	snap, err := table.Read(v)
	v.Release()
	if err != nil {
		r.log.Error("cannot read the membership table", "error", err)
		return r.current()
	}

	r.refreshedAt = writtenAt
	old := r.snapshot.Swap(snap)
	if !r.onRefresh(old, snap) {
		r.refreshedAt = 0
	}
	return snap
}

// list returns the members, or the nodes of cluster.peers until the member table is initialized.
func (r *roster) list(snap *table.Snapshot) []table.Member {
	var out []table.Member
	for _, id := range snap.Order {
		out = append(out, snap.Members[id])
	}
	if snap.ClusterID == "" {
		for _, p := range r.peers {
			out = append(out, table.Member{ID: p.ID, Address: p.Address, State: table.Voter})
		}
	}
	return out
}

// others implements Service.Others.
func (r *roster) others() []string {
	if r.isRemoved() {
		return nil
	}

	snap := r.current()
	out := slices.DeleteFunc(slices.Clone(snap.Order), func(id string) bool { return id == r.nodeID })

	if snap.ClusterID == "" {
		out = slices.AppendSeq(out, maps.Keys(r.staticPeers))
		for id := range r.learnedAddrs.Range { // from a join response or a handshake
			if _, ok := r.staticPeers[id.(string)]; !ok {
				out = append(out, id.(string))
			}
		}
	}
	return out
}

// voters returns the IDs of the voters in the Raft configuration.
func (r *roster) voters() (ids []string) {
	for _, srv := range r.attached.Raft.Servers() {
		if srv.Voter {
			ids = append(ids, srv.ID)
		}
	}
	return ids
}

// isReplica implements Service.IsReplica.
func (r *roster) isReplica(id string) bool {
	if id == r.nodeID {
		return r.selfIsReplica.Load()
	}
	return r.current().Members[id].State.IsReplica()
}

// isRemoved reports whether this node knows that it was removed from the cluster.
func (r *roster) isRemoved() bool { return r.removedReason.Load() != nil }

// learnAddress records the address that a node has announced.
func (r *roster) learnAddress(id, address string) { r.learnedAddrs.Store(id, address) }

// addresses returns the known addresses of a node in order of preference: from its latest hello, from the
// member table, and from cluster.peers.
func (r *roster) addresses(id string) []string {
	var out []string
	add := func(a string) {
		if a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	if h, ok := r.learnedAddrs.Load(id); ok {
		add(h.(string))
	}
	if m, ok := r.current().Members[id]; ok {
		add(m.Address)
	}
	add(r.staticPeers[id])
	return out
}

func (r *roster) nativeAddresses(ofReplicas bool) []string {
	var out []string
	for _, m := range r.current().Members {
		if m.Native != "" && r.isReplica(m.ID) == ofReplicas {
			out = append(out, m.Native)
		}
	}
	slices.Sort(out)
	return out
}
