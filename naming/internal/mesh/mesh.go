// Package mesh replicates the registry of ephemeral instances between the nodes of a cluster.
//
// Each node streams the changes of every peer. It also compares digests with each peer periodically, and
// copies the buckets that stay different (anti-entropy). A starting node copies a peer's table before it
// is ready. Replication needs neither a leader nor a quorum.
package mesh

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/internal/leader"
	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Peers is the transport to the other nodes.
type Peers interface {
	// Others returns the IDs of the other nodes.
	Others() []string
	// Silence returns the time since any node last had contact with the given node.
	Silence(id string) time.Duration
	Call(ctx context.Context, id string, m wire.Method, req []byte) ([]byte, error)
	Stream(ctx context.Context, id string, m wire.Method, req []byte) (*wire.Stream, error)
	// StreamBulk is like Stream, but uses a different connection than calls do.
	StreamBulk(ctx context.Context, id string, m wire.Method, req []byte) (*wire.Stream, error)
}

// Options configures a Mesh.
type Options struct {
	Registry *registry.Registry
	Peers    Peers
	Clock    clock.Clock
	Logger   *slog.Logger
	// ReadyAfter is how long a starting node waits for a peer with a complete table.
	ReadyAfter time.Duration
	// IsNewCluster ends that wait if it returns true. It may be nil.
	IsNewCluster func() bool
	// IsRestored reports that the registry has again what this node knew before it started. The wait also ends
	// when that holds for all nodes. It may be nil.
	IsRestored func() bool
	// IsReadReplica reports the nodes that own no keys, and for which no write waits. It may be nil.
	IsReadReplica func(node string) bool
	// LostAfter is the time without contact after which a node's instances are hidden. TombstoneRetention is how
	// long tombstones are kept.
	LostAfter, TombstoneRetention time.Duration
}

// The methods of the replication protocol, in the range reserved for peer calls.
const (
	methodChanges wire.Method = 0x0f80 // streams the change log
	methodCopy    wire.Method = 0x0f81 // streams the entries of selected buckets
	methodDigest  wire.Method = 0x0f82
	methodPush    wire.Method = 0x0f83 // merges a chunk immediately
	methodLock    wire.Method = 0x0f84 // holds a lock while the stream is open
	methodPing    wire.Method = 0x0f85
)

const (
	changesChunkBytes = 64 << 10
	copyChunkBytes    = 256 << 10
	// batchInterval is the minimum time between two batches of changes that are not full.
	batchInterval = 20 * time.Millisecond
	// digestInterval is how often digests are compared.
	digestInterval = 2 * time.Second
	// livenessTimeout is the time without contact after which a node's share of the keys moves to other nodes.
	livenessTimeout = 10 * time.Second
	// catchUpTimeout limits how long the instances of a lost node stay hidden after it returns. It
	// matters if the node's changes arrive only through other nodes.
	catchUpTimeout = 3 * digestInterval
	// ackTimeout limits how long a deregistration or a broadcast waits for a peer to acknowledge it.
	ackTimeout = 200 * time.Millisecond
)

// Mesh replicates one node's registry. It is safe for concurrent use.
type Mesh struct {
	opts Options
	reg  *registry.Registry
	log  *slog.Logger

	ready atomic.Bool // the node serves queries
	state atomic.Int32

	mu            sync.Mutex
	started       time.Time
	links         map[string]*link
	lost          map[string]time.Time // nodes whose instances are hidden, and when each was last found silent
	syncStarted   time.Time            // when this node began to wait for a complete copy
	lastContact   time.Time            // when a peer last sent changes or a digest
	isolatedSince time.Time            // start of an isolation longer than TombstoneRetention; otherwise zero

	running        sync.WaitGroup
	copyMu         clock.Mutex  // one copy at a time
	completeCopies atomic.Int32 // copies in progress from peers with a complete table
	locks          sync.Map     // by key, a channel that the last in line closes
}

// The states of a node's table.
const (
	stateStarting = iota // may lack entries
	stateComplete
	stateOutdated // after a long isolation; may hold instances that peers have removed
)

// New returns a mesh. Call Run to start replication.
func New(opts Options) *Mesh {
	now := opts.Clock.Now()
	return &Mesh{
		opts:        opts,
		reg:         opts.Registry,
		log:         opts.Logger,
		links:       map[string]*link{},
		lost:        map[string]time.Time{},
		started:     now,
		syncStarted: now,
		lastContact: now,
	}
}

// Ready returns an error until the node has copied a complete table or has given up waiting for one.
func (m *Mesh) Ready() error {
	if m.ready.Load() {
		return nil
	}
	return errs.New(errs.NotReady, "node %s is still loading the service registry; try another node, or retry shortly", m.reg.Node())
}

// Run replicates from all peers until ctx ends. If no peer supplies a complete table at startup, it calls
// onNoCopy, which may be nil, before the node becomes ready.
func (m *Mesh) Run(ctx context.Context, onNoCopy func()) {
	defer m.running.Wait()
	loop := leader.Loop{Clock: m.opts.Clock, Interval: 200 * time.Millisecond}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		m.mu.Lock()
		others := m.opts.Peers.Others()
		for _, id := range others {
			if m.links[id] == nil {
				l := &link{m: m, peer: id}
				m.links[id] = l
				m.running.Go(func() { l.run(ctx) })
			}
		}
		m.updateState(others, onNoCopy)
		m.mu.Unlock()
		return leader.Wait()
	})
}

// updateState ends the wait for a complete copy after ReadyAfter, and detects a long isolation. m.mu must be held.
func (m *Mesh) updateState(others []string, onNoCopy func()) {
	now := m.opts.Clock.Now()
	lacksNothing := !m.ready.Load() && ((m.opts.IsNewCluster != nil && m.opts.IsNewCluster()) || m.areAllRestored(others))
	if m.state.Load() != stateComplete && (lacksNothing || now.Sub(m.syncStarted) >= m.opts.ReadyAfter) && m.completeCopies.Load() == 0 {
		if onNoCopy != nil && !m.ready.Load() {
			onNoCopy()
		}
		m.markComplete("no other node has a copy")
	}

	// A node that is isolated for longer than tombstones are kept can miss removals for good.
	if len(others) > 0 && m.isolatedSince.IsZero() && now.Sub(m.lastContact) > m.opts.TombstoneRetention {
		m.isolatedSince = m.lastContact
		m.log.Warn("this node has had no contact with other nodes for a long time; it will copy their instances again when they return",
			"since", m.lastContact)
	}
}

func (m *Mesh) isRestored() bool { return m.opts.IsRestored != nil && m.opts.IsRestored() }

func (m *Mesh) isReadReplica(node string) bool {
	return m.opts.IsReadReplica != nil && m.opts.IsReadReplica(node)
}

// areAllRestored reports whether this node has all that any node knew before they restarted. m.mu must be held.
func (m *Mesh) areAllRestored(others []string) bool {
	uptime := m.uptime()
	return m.isRestored() && !slices.ContainsFunc(others, func(id string) bool {
		isLostReplica := m.isReadReplica(id) && min(m.opts.Peers.Silence(id), uptime) >= livenessTimeout
		return !m.links[id].restored.Load() && !isLostReplica
	})
}

// markComplete marks the table complete and the node ready. m.mu must be held.
func (m *Mesh) markComplete(reason string) {
	m.state.Store(stateComplete)
	m.isolatedSince = time.Time{}
	if !m.ready.Swap(true) {
		m.log.Info("service registry is ready", "reason", reason, "instances", m.reg.Counts().Instances)
	}
}

// recordContact records a message from a peer. After a long isolation it marks the table outdated, so
// that peers do not copy from this node before it has resynchronized.
func (m *Mesh) recordContact() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastContact = m.opts.Clock.Now()
	if !m.isolatedSince.IsZero() && m.state.Load() == stateComplete {
		m.state.Store(stateOutdated)
		m.syncStarted = m.lastContact
	}
}

// advertisedState returns the table state that is reported to peers.
func (m *Mesh) advertisedState() int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isolatedSince.IsZero() {
		return stateOutdated
	}
	return m.state.Load()
}

// followedPeers returns the sorted IDs of the peers whose change streams are open.
func (m *Mesh) followedPeers() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []string
	for id, l := range m.links {
		if l.open.Load() {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// Push pushes a chunk to all voters, and waits up to ackTimeout for the first acknowledgement. Failures
// are ignored, because the change streams deliver the same entries.
func (m *Mesh) Push(ctx context.Context, chunk []byte) {
	if len(chunk) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()
	_ = m.withAnyVoter(func(peer string) error { return m.pushTo(ctx, peer, chunk) })
}

func (m *Mesh) pushTo(ctx context.Context, peer string, chunk []byte) error {
	_, err := m.opts.Peers.Call(ctx, peer, methodPush, withSender(m.reg.Node(), chunk))
	return err
}

// withAnyVoter calls f for all other voters at once, and returns at the first success.
func (m *Mesh) withAnyVoter(f func(peer string) error) (err error) {
	others := slices.DeleteFunc(slices.Clone(m.opts.Peers.Others()), m.isReadReplica)
	results := make(chan error, len(others))
	for _, id := range others {
		go func() { results <- f(id) }()
	}

	for range others {
		if err = <-results; err == nil {
			break
		}
	}
	return err
}

// Others returns the current liveness of the peers, in the form that the registry needs.
func (m *Mesh) Others() registry.ClusterView {
	// Cap silence at the uptime, so that a node that has just started considers no peer lost.
	uptime := m.uptime()
	silence := map[string]time.Duration{}
	for _, id := range m.opts.Peers.Others() {
		silence[id] = min(m.opts.Peers.Silence(id), uptime)
	}
	owns, live := m.keyOwnership(silence)
	m.keepLostUntilCaughtUp(silence)

	return registry.ClusterView{
		Silent: func(node string) time.Duration {
			if d, member := silence[node]; member {
				return d
			}
			return min(m.opts.Peers.Silence(node), uptime) // the node was removed from the cluster
		},
		LostAfter:      m.opts.LostAfter,
		Owns:           owns,
		LiveHash:       live,
		SinceAgreement: m.sinceAgreement(),
	}
}

// keepLostUntilCaughtUp adjusts silence so that a returning node stays lost until its changes have
// arrived. It responds to pings earlier than that, and the instances that it has deregistered meanwhile
// would be listed again.
func (m *Mesh) keepLostUntilCaughtUp(silence map[string]time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.opts.Clock.Now()

	for id, l := range m.links {
		lastSilent, wasLost := m.lost[id]
		silent, member := silence[id]
		hasJustReturned := member && wasLost && now.Sub(lastSilent) < catchUpTimeout
		switch {
		case silent > m.opts.LostAfter:
			if !wasLost {
				l.caughtUp.Store(false)
			}
			m.lost[id] = now
		case hasJustReturned && (!l.caughtUp.Load() || l.copying.Load()):
			silence[id] = m.opts.LostAfter + 1
		default:
			delete(m.lost, id)
		}
	}
}

// keyOwnership assigns keys to live voters by rendezvous hashing. owns reports whether a key belongs to
// this node, and liveHash identifies the set of live peers. While nodes disagree about liveness, a key
// may have two owners or none.
func (m *Mesh) keyOwnership(silence map[string]time.Duration) (owns func(key uint64) bool, liveHash uint64) {
	if m.isReadReplica(m.reg.Node()) {
		return func(uint64) bool { return false }, 0
	}

	own := xxhash.Sum64String(m.reg.Node())
	var live []uint64
	for id, d := range silence {
		if d < livenessTimeout && !m.isReadReplica(id) {
			hash := xxhash.Sum64String(id)
			live = append(live, hash)
			liveHash += hash
		}
	}
	return func(key uint64) bool {
		score := registry.Mix(key, own)
		return !slices.ContainsFunc(live, func(node uint64) bool { return registry.Mix(key, node) > score })
	}, liveHash
}

// FollowsAllPeers reports whether this node receives the changes of every peer. Silent packet loss takes 2 s to detect.
func (m *Mesh) FollowsAllPeers() bool {
	followed := m.followedPeers()
	return !slices.ContainsFunc(m.opts.Peers.Others(), func(id string) bool {
		return !slices.Contains(followed, id) || m.opts.Peers.Silence(id) > digestInterval
	})
}
