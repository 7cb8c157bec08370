package raftnode

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/replica"
)

// defaultMaxLag applies if Options.MaxLag is not set.
const defaultMaxLag = 5 * time.Second

// lagMeter measures how old a node's state may be. Its evidence are marks, which come from exchanges
// that take place anyway: a follower's read rounds, the pings between nodes, and a leader's heartbeats. A
// mark has the moment at which this node sent its request, so no delay can make the state look newer.
type lagMeter struct {
	node     *Node
	maxLag   time.Duration
	onChange func() // see Options.OnLagChange
	started  time.Time
	marks    markStore

	acksMu sync.Mutex
	acks   map[string]confirmation      // by follower: its latest response to a heartbeat
	lease  atomic.Pointer[confirmation] // the latest moment at which a majority followed this node

	wasCurrent atomic.Bool   // at the latest measurement
	changed    chan struct{} // signaled when wasCurrent changes

	fellBehind    atomic.Pointer[context.Context]
	endFellBehind context.CancelFunc // only check uses it and wasBehind
	wasBehind     bool
}

func newLagMeter(n *Node, opts *Options) *lagMeter {
	m := &lagMeter{
		node: n, maxLag: defaultMaxLag, onChange: func() {}, started: time.Now(),
		acks: map[string]confirmation{}, changed: make(chan struct{}, 1), wasBehind: true,
	}
	if opts.MaxLag > 0 {
		m.maxLag = opts.MaxLag
	}
	if opts.OnLagChange != nil {
		m.onChange = opts.OnLagChange
	}

	m.renewFellBehind()
	return m
}

// Lag implements replica.LagMonitor.
func (n *Node) Lag() replica.Lag {
	known := n.lag.marks.load()
	applied, _ := n.machine.Applied()
	lag := n.lag.measure(known, applied)

	// Whoever was told this result must hear of the next change, however brief this one is.
	if n.lag.wasCurrent.Load() != lag.IsCurrent() {
		n.lag.wasCurrent.Store(lag.IsCurrent())
		wake.Notify(n.lag.changed)
	}
	return lag
}

// UntilBehind implements replica.LagMonitor.
func (n *Node) UntilBehind() context.Context { return *n.lag.fellBehind.Load() }

// NoteProgress tells this node that another one had applied index when it responded to a request that was sent
// at the given moment, and by how much it lagged then.
func (n *Node) NoteProgress(sent time.Time, index uint64, lag replica.Lag) {
	var moment time.Time
	if lag.Known {
		moment = sent.Add(-lag.Age)
	}
	n.lag.note(moment, max(index, 1)) // see fetchReadIndex
}

func (m *lagMeter) note(moment time.Time, index uint64) {
	applied, _ := m.node.machine.Applied()
	m.marks.add(mark{moment, index}, applied)
}

// measure returns the lag of a state at index. known must have been loaded before index was, because
// the marks that the state has passed are dropped.
func (m *lagMeter) measure(known marks, index uint64) replica.Lag {
	if commit, ok := m.leasedIndex(); ok && index >= commit {
		return replica.Lag{Known: true}
	}

	lag := replica.Lag{Entries: m.missingEntries(index), Leaderless: m.node.leader.current() == ""}
	since := m.started
	if i := known.reachedBy(index); i >= 0 {
		lag.Known = true
		since = known[i].moment
	}
	lag.Age = time.Since(since)
	lag.Behind = !lag.Known || lag.Age > m.maxLag
	return lag
}

// explainTimeout returns why a request has run out of time: that this node is behind its leader, or else fallback.
func (m *lagMeter) explainTimeout(fallback string) string {
	n := m.node
	leader := n.leader.current()
	if leader == "" || leader == n.id {
		return fallback
	}
	if lag := n.Lag(); !lag.Behind && lag.Entries == 0 {
		return fallback
	}
	return fmt.Sprintf("this node (%s) is behind the leader (%s) and did not catch up in time; use another node", n.id, leader)
}

// missingEntries returns the number of entries after index that this node knows to be committed.
func (m *lagMeter) missingEntries(index uint64) uint64 {
	committed := m.marks.committed.Load()
	if r := m.node.raft.Load(); r != nil {
		// No-ops and barriers at the end of the log never reach the state.
		commit, logs := r.CommitIndex(), m.node.logs
		if commit > index && (commit < logs.last.Load() || commit-index > logs.countStatelessTail()) {
			committed = max(committed, commit)
		}
	}
	return max(committed, index) - index
}

// leasedIndex returns the commit index if this node leads, and no other can have been elected: it is the only
// voter, or a majority followed it within the lease. Raft's own state is not enough, because a leader
// that was frozen has yet to step down.
func (m *lagMeter) leasedIndex() (index uint64, ok bool) {
	n := m.node
	index, term, err := n.readIndex()
	if err != nil || !n.leads(term) {
		return 0, false
	}

	lease := m.lease.Load()
	isLeased := lease != nil && lease.term == term && time.Since(lease.began) < n.cfg.LeaderLease
	return index, isLeased || n.voterSet(term).sole()
}

// noteHeartbeat records that a follower has accepted a heartbeat.
func (m *lagMeter) noteHeartbeat(follower raft.ServerID, ack confirmation) {
	index, term, err := m.node.readIndex()
	if err != nil || term != ack.term {
		return
	}
	voters := m.node.voterSet(term)

	m.acksMu.Lock()
	defer m.acksMu.Unlock()
	m.acks[string(follower)] = ack

	var moments []time.Time
	for _, id := range voters.ids {
		if id == m.node.id {
			moments = append(moments, time.Now())
		} else if m.acks[id].term == term {
			moments = append(moments, m.acks[id].began)
		}
	}
	if majority := len(voters.ids)/2 + 1; len(moments) >= majority {
		slices.SortFunc(moments, time.Time.Compare)
		m.noteLeadership(confirmation{term: term, began: moments[len(moments)-majority]}, index)
	}
}

// haveResponded reports whether each of the followers has accepted a heartbeat that is at most maxAge old.
func (m *lagMeter) haveResponded(followers []string, maxAge time.Duration) bool {
	m.acksMu.Lock()
	defer m.acksMu.Unlock()
	return !slices.ContainsFunc(followers, func(id string) bool { return time.Since(m.acks[id].began) > maxAge })
}

// noteLeadership records that a majority followed this node, whose commit index was at most index then.
func (m *lagMeter) noteLeadership(c confirmation, index uint64) {
	m.lease.Store(&c)
	m.note(c.began, index)
}

// check runs at each poll of the leader, since a node also falls behind when nothing happens.
func (m *lagMeter) check() {
	now := time.Now()
	if index, ok := m.node.confirmAsSoleVoter(); ok {
		m.note(now, index)
	}

	isBehind := m.node.Lag().Behind
	if isBehind && !m.wasBehind {
		end := m.endFellBehind
		m.renewFellBehind()
		end()
	}
	m.wasBehind = isBehind
}

func (m *lagMeter) renewFellBehind() {
	ctx, end := context.WithCancel(context.Background())
	m.fellBehind.Store(&ctx)
	m.endFellBehind = end
}

// announce reports changes of replica.Lag.IsCurrent until the node stops.
func (m *lagMeter) announce() {
	for wake.Wait(m.node.ctx, m.changed) {
		m.onChange()
	}
}

// askNewLeaders gets a mark from each new leader, so that a node is current without waiting for the next ping.
func (m *lagMeter) askNewLeaders() {
	n := m.node
	retry := leaderBackoff
	for n.ctx.Err() == nil {
		leaderChanged := n.leader.watch()
		if id := n.leader.current(); id != "" && id != n.id {
			if _, err := n.readsAsFollower.waitForRound(n.ctx); err != nil {
				if n.waitToRetry(n.ctx, retry.Next()) != nil {
					return
				}
				continue
			}
		}

		retry = leaderBackoff
		wake.Wait(n.ctx, leaderChanged)
	}
}
