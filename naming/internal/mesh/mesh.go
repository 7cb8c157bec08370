// Package mesh keeps the registries of a cluster's nodes alike.
//
// Each node follows the changes of each other one, over a stream that it opens there, and now
// and then compares digests with it: what differs for no reason is copied. A node that starts
// copies everything before it is ready. Nothing here needs a leader or a majority.
//
// A Mesh is safe for concurrent use. Package naming imports it.
package mesh

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/internal/registry"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Peers are the other nodes.
type Peers interface {
	// Others are their ids.
	Others() []string
	// Silence gives for how long nobody has heard a node.
	Silence(id string) time.Duration
	Call(ctx context.Context, id string, m wire.Method, req []byte) ([]byte, error)
	Stream(ctx context.Context, id string, m wire.Method, req []byte) (*wire.Stream, error)
	// StreamBulk is Stream beside the connection that calls take.
	StreamBulk(ctx context.Context, id string, m wire.Method, req []byte) (*wire.Stream, error)
}

// Options of a Mesh.
type Options struct {
	Registry *registry.Registry
	Peers    Peers
	Clock    clock.Clock
	Logger   *slog.Logger
	// ReadyAfter is how long a starting node waits for somebody who has a copy for it.
	ReadyAfter time.Duration
	// LostAfter hides the instances of a node that nobody hears, EndsKept is how long ends are
	// remembered.
	LostAfter, EndsKept time.Duration
}

// The calls between nodes, in the range of peer calls.
const (
	methodChanges wire.Method = 0x0f80 // stream: what changes here
	methodCopy    wire.Method = 0x0f81 // stream: everything, or some buckets
	methodDigest  wire.Method = 0x0f82
	methodTell    wire.Method = 0x0f83 // take a chunk now
)

const (
	changesBytes = 64 << 10
	copyBytes    = 256 << 10
	// pace is the shortest time between two small batches of changes.
	pace = 20 * time.Millisecond
	// roundEach is how often digests are compared.
	roundEach = 2 * time.Second
	// aliveFor is how long a node counts as alive after it was last heard, for work that one of
	// the live nodes does.
	aliveFor = 10 * time.Second
	// catchUpWait is how long the instances of a lost node that is heard again stay hidden at most. It
	// is for a node whose changes come only over others.
	catchUpWait = 3 * roundEach
	// ackWait is how long the end of an instance waits for a second node that has it.
	ackWait = 200 * time.Millisecond
)

// Mesh is this node among the others.
type Mesh struct {
	o   Options
	reg *registry.Registry
	log *slog.Logger

	ready atomic.Bool // queries are answered
	state atomic.Int32

	mu      sync.Mutex
	started time.Time
	links   map[string]*link
	lost    map[string]time.Time // nodes whose instances are hidden, and when each was last found silent
	began   time.Time            // when this node began to look for a copy
	contact time.Time            // when another node was last heard
	alone   time.Time            // since when it was, if that was for too long; zero otherwise

	running sync.WaitGroup
	copying clock.Mutex  // one copy at a time
	whole   atomic.Int32 // copies under way from nodes that have everything
}

// What a node says of its own table.
const (
	starting = iota // it may lack much
	complete
	outdated // it was alone for so long that it may have what ended elsewhere
)

// New makes a mesh. Run keeps it going.
func New(o Options) *Mesh {
	now := o.Clock.Now()
	return &Mesh{o: o, reg: o.Registry, log: o.Logger, links: map[string]*link{}, lost: map[string]time.Time{}, started: now, began: now, contact: now}
}

// Ready tells whether this node has a copy.
func (m *Mesh) Ready() error {
	if m.ready.Load() {
		return nil
	}
	return errs.New(errs.NotReady, "node %s is still loading the service registry; try another node, or retry shortly", m.reg.Node())
}

// Run follows all other nodes until ctx ends. alone is called when none of them has a copy for
// this node, nil for nothing.
func (m *Mesh) Run(ctx context.Context, alone func()) {
	defer m.running.Wait()
	ticker := m.o.Clock.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()
	for {
		m.mu.Lock()
		others := m.o.Peers.Others()
		for _, id := range others {
			if m.links[id] == nil {
				l := &link{m: m, peer: id}
				m.links[id] = l
				m.running.Go(func() { l.run(ctx) })
			}
		}
		m.judge(others, alone)
		m.mu.Unlock()

		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

// judge decides whether this node has everything that it can get. It is called with the lock.
func (m *Mesh) judge(others []string, alone func()) {
	now := m.o.Clock.Now()
	if m.state.Load() != complete && now.Sub(m.began) >= m.o.ReadyAfter && m.whole.Load() == 0 {
		if alone != nil && !m.ready.Load() {
			alone()
		}
		m.settle("no other node has a copy")
	}
	// Whoever was alone for longer than ends are remembered has instances that ended elsewhere.
	if len(others) > 0 && m.alone.IsZero() && now.Sub(m.contact) > m.o.EndsKept {
		m.alone = m.contact
		m.log.Warn("this node has had no contact with other nodes for a long time; it will copy their instances again when they return", "since", m.contact)
	}
}

// settle makes this node one that has everything. It is called with the lock.
func (m *Mesh) settle(why string) {
	m.state.Store(complete)
	m.alone = time.Time{}
	if !m.ready.Swap(true) {
		m.log.Info("service registry is ready", "reason", why, "instances", m.reg.Counts().Instances)
	}
}

// heard notes that another node answers. After a long time alone this node is not to be copied
// from until it has copied itself.
func (m *Mesh) heard() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.contact = m.o.Clock.Now()
	if !m.alone.IsZero() && m.state.Load() == complete {
		m.state.Store(outdated)
		m.began = m.contact
	}
}

// said is the state that other nodes are told.
func (m *Mesh) said() int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.alone.IsZero() {
		return outdated
	}
	return m.state.Load()
}

// follows are the nodes whose changes come here directly.
func (m *Mesh) follows() []string {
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

// Tell has other nodes take a chunk, and returns when one has it, or after 200 ms: it reaches
// them with the other changes in any case.
func (m *Mesh) Tell(ctx context.Context, chunk []byte) {
	others := m.o.Peers.Others()
	if len(chunk) == 0 || len(others) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, ackWait)
	defer cancel()

	taken := make(chan error, len(others))
	req := appendFrom(m.reg.Node(), chunk)
	for _, id := range others {
		go func() {
			_, err := m.o.Peers.Call(ctx, id, methodTell, req)
			taken <- err
		}()
	}

	for range others {
		if <-taken == nil {
			return
		}
	}
}

// Others is what the registry asks about other nodes, as they are now.
func (m *Mesh) Others() registry.Others {
	// A node that has just started has heard nobody yet: it takes none for lost.
	running := m.o.Clock.Now().Sub(m.started)
	silence := map[string]time.Duration{}
	for _, id := range m.o.Peers.Others() {
		silence[id] = min(m.o.Peers.Silence(id), running)
	}
	takes, live := m.taker(silence)
	m.keepLostUntilCaughtUp(silence)

	return registry.Others{
		Silent: func(node string) time.Duration {
			if d, member := silence[node]; member {
				return d
			}
			return min(m.o.Peers.Silence(node), running) // it was removed, and is heard no more
		},
		LostAfter: m.o.LostAfter,
		Takes:     takes,
		Live:      live,
	}
}

// keepLostUntilCaughtUp has a lost node count as silent until its changes have arrived. It answers pings
// before that, and what it has deregistered meanwhile would be listed again.
func (m *Mesh) keepLostUntilCaughtUp(silence map[string]time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.o.Clock.Now()

	for id, l := range m.links {
		lastSilent, wasLost := m.lost[id]
		silent, member := silence[id]
		switch {
		case silent > m.o.LostAfter:
			if !wasLost {
				l.caughtUp.Store(false)
			}
			m.lost[id] = now
		case member && wasLost && now.Sub(lastSilent) < catchUpWait && (!l.caughtUp.Load() || l.repair.Load()):
			silence[id] = m.o.LostAfter + 1
		default:
			delete(m.lost, id)
		}
	}
}

// taker tells whether this node is the one of the live ones that looks after a key. Each node
// decides alone. While they disagree about who lives, two do the same or nobody does.
func (m *Mesh) taker(silence map[string]time.Duration) (takes func(key uint64) bool, all uint64) {
	own := xxhash.Sum64String(m.reg.Node())
	var live []uint64
	for id, d := range silence {
		if d < aliveFor {
			hash := xxhash.Sum64String(id)
			live = append(live, hash)
			all += hash
		}
	}
	return func(key uint64) bool {
		mine := registry.Mix(key, own)
		return !slices.ContainsFunc(live, func(node uint64) bool { return registry.Mix(key, node) > mine })
	}, all
}

// HearsAll tells whether the changes of all other nodes come. Where packets vanish, it takes 2 s to notice.
func (m *Mesh) HearsAll() bool {
	followed := m.follows()
	return !slices.ContainsFunc(m.o.Peers.Others(), func(id string) bool {
		return !slices.Contains(followed, id) || m.o.Peers.Silence(id) > roundEach
	})
}
