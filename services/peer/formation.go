package peer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/identity"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/wire"
)

// formation takes a node from its start to a running Raft node. A node without Raft state first bootstraps a
// cluster with its initial peers, or joins one.
type formation struct {
	env
	dataDir     string
	attached    *Attached
	identity    *identity.Store
	trust       *trust.Keeper
	tasks       *taskGroup
	roster      *roster
	clocks      *clockSync
	pinger      *pinger
	hello       func(target string) handshake.Hello
	dialAddress func(ctx context.Context, addr, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error)
	fail        func(error)

	ctx          context.Context // ends with tasks.ctx, or earlier on drain
	cancel       context.CancelFunc
	done         chan struct{}          // closed when run returns
	started      atomic.Bool            // run was started
	formed       atomic.Bool            // Raft was started
	bootstrapped atomic.Bool            // this process has created the cluster
	waitReason   atomic.Pointer[string] // what run is waiting for
}

// start forms the cluster in the background.
func (f *formation) start() {
	started := f.tasks.spawn(f.run)
	f.started.Store(started)
}

// drain implements Service.Drain.
func (f *formation) drain(ctx context.Context) error {
	f.cancel()
	if !f.started.Load() {
		return nil
	}
	if !wake.Wait(ctx, f.done) {
		return errs.From(ctx.Err())
	}
	return nil
}

// checkDataDir checks that the identity file is consistent with the Raft state. A node that has lost
// either must not vote, because it may have voted before.
func (f *formation) checkDataDir() error {
	id := f.identity.Get()
	hasState := f.attached.Raft.HasState()
	switch {
	case hasState && f.identity.Created():
		return errs.New(errs.Corrupt,
			"data directory %s has a Raft log but no %s; restore that file, or run `nekoq cluster remove %s` on a live node and rejoin with an empty data directory (`nekoq cluster invite`)",
			f.dataDir, identity.FileName, f.nodeID)
	case !hasState && id.Phase == identity.Member:
		return errs.New(errs.Corrupt,
			"node %[1]s belonged to cluster %[2]s, but its Raft log is missing from %[3]s; restore the directory, or run `nekoq cluster remove %[1]s` on a live node and rejoin with an empty data directory (`nekoq cluster invite`)",
			f.nodeID, id.ClusterID, f.dataDir)
	case !hasState && id.Phase == identity.New && len(f.cfg.Join) == 0 && len(f.roster.peers) == 0:
		return errs.New(errs.InvalidArgument,
			"cluster.peers and cluster.join are both empty: the first start of an insecure node needs the list of initial nodes (peers = [\"%s=%s\", ...]) or the address of an existing node (join)",
			f.nodeID, f.hello("").Address)
	}
	return f.checkReplicaSetting()
}

// checkReplicaSetting rejects cluster.replica unless this node has joined as a read replica, or is about to.
// A promoted node may keep the setting, since the quorum may depend on its next start.
func (f *formation) checkReplicaSetting() error {
	id := f.identity.Get()
	asksToJoin := id.Phase == identity.New && !f.attached.Raft.HasState() && len(f.cfg.Join) > 0 && !f.trust.Secured()
	if !f.cfg.Replica || id.JoinedAsReplica || asksToJoin {
		return nil
	}
	return errs.New(errs.InvalidArgument,
		"cluster.replica: node %[1]s entered its cluster as a voter, and cannot become a read replica. Remove the setting, "+
			"or run `nekoq cluster remove %[1]s` and rejoin with an empty data directory (`nekoq cluster invite --replica`)", f.nodeID)
}

// run bootstraps or joins a cluster if necessary, and then starts Raft.
func (f *formation) run() {
	defer close(f.done)
	id := f.identity.Get()
	var err error

	switch {
	case f.attached.Raft.HasState():
		err = f.identity.Update(func(i *identity.Identity) { i.Phase = identity.Member })
	case len(f.cfg.Join) > 0 && !f.trust.Secured():
		err = f.join()
	case id.Phase == identity.Joining:
		// The node was already admitted, with a join token or through cluster.join. The leader will contact it.
		f.tasks.spawn(f.announce)
	default:
		err = f.firstStart()
	}

	if f.ctx.Err() != nil {
		return
	}
	if err == nil {
		err = f.attached.Raft.Start()
	}
	if err != nil {
		reason := err.Error()
		f.waitReason.Store(&reason) // before fail, because the receiver of Failed may call Ready
		f.fail(err)
		return
	}

	f.clocks.compare()
	f.formed.Store(true)
}

// setWaitReason sets the reason that Ready reports while the cluster forms, and logs it if it changed.
func (f *formation) setWaitReason(format string, args ...any) {
	reason := fmt.Sprintf(format, args...)
	if old := f.waitReason.Swap(&reason); old == nil || *old != reason {
		f.log.Info(reason)
	}
}

// waitingFor explains why the cluster is not formed yet.
func (f *formation) waitingFor() string {
	if reason := f.waitReason.Load(); reason != nil {
		return *reason
	}
	return "the cluster is being formed"
}

// probeResult summarizes the responses of the initial peers. This node counts as having responded.
type probeResult struct {
	responded   int
	unreachable []string
	cluster     string // ID of the cluster, if it already exists
}

// firstStart bootstraps the cluster, unless a node of cluster.peers reports that it already exists. It
// waits for all peers to respond or, after bootstrap_wait, for a majority. Thus a node that has lost its
// disk is rejected by any peer that remembers it, and an isolated node keeps waiting.
func (f *formation) firstStart() error {
	start := f.clock.Now()
	for {
		p, err := f.probePeers()
		if err != nil {
			return err
		}
		if p.cluster != "" {
			f.log.Info("the cluster already exists; this node is joining it", "cluster", p.cluster)
			return nil
		}

		waitIsOver := f.clock.Now().Sub(start) >= f.cfg.BootstrapWait
		hasMajority := p.responded >= len(f.roster.peers)/2+1
		if len(p.unreachable) == 0 || (waitIsOver && hasMajority) {
			return f.bootstrap()
		}

		f.setWaitReason("first start: waiting for %s (have %d of %d nodes; a majority is enough after %s)",
			strings.Join(p.unreachable, ", "), p.responded, len(f.roster.peers), f.cfg.BootstrapWait)
		if !sleep.On(f.ctx, f.clock, min(f.cfg.RedialMax, 200*time.Millisecond)) {
			return f.ctx.Err()
		}
	}
}

// probePeers pings all initial peers. It returns an error if a handshake is rejected permanently.
func (f *formation) probePeers() (probeResult, error) {
	p := probeResult{responded: 1}
	var mu sync.Mutex
	var wg sync.WaitGroup
	var fatal error

	for _, peer := range f.roster.peers {
		if peer.ID == f.nodeID {
			continue
		}
		wg.Go(func() {
			r, err := f.pinger.ping(f.ctx, peer.ID)
			mu.Lock()
			defer mu.Unlock()
			rejection, permanent := asRejection(err)
			switch {
			case err == nil:
				p.responded++
				p.cluster = cmp.Or(r.ClusterID, p.cluster)
			case permanent:
				if fatal == nil || rejection.Error() < fatal.Error() {
					fatal = rejection
				}
			default:
				p.unreachable = append(p.unreachable, peer.ID)
			}
		})
	}

	wg.Wait()
	if f.ctx.Err() != nil {
		return p, f.ctx.Err()
	}
	return p, fatal
}

// asRejection returns the handshake rejection in err, if any, and reports whether it is permanent.
func asRejection(err error) (*handshake.RejectedError, bool) {
	r, ok := errors.AsType[*handshake.RejectedError](err)
	return r, ok && r.Verdict.Reason != handshake.Busy
}

func (f *formation) bootstrap() error {
	servers := make([]Server, len(f.roster.peers))
	for i, p := range f.roster.peers {
		servers[i] = Server{ID: p.ID, Addr: p.ID, Voter: true}
	}
	if err := f.attached.Raft.Bootstrap(servers); err != nil {
		return err
	}

	f.bootstrapped.Store(true)
	f.log.Info("bootstrapping the cluster", "nodes", peerIDs(f.roster.peers))
	return f.identity.Update(func(i *identity.Identity) { i.Phase = identity.Member })
}

// Bootstrapped reports whether this process has created the cluster.
func (s *Service) Bootstrapped() bool { return s.formation.bootstrapped.Load() }

// joinRequest describes a node that asks to join an insecure cluster.
type joinRequest struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	Address     string `json:"address"`
	HTTP        string `json:"http_address"`
	Native      string `json:"native_address"`
	Version     uint32 `json:"supported_version"`
	Software    string `json:"software"`
	Token       string `json:"token,omitempty"` // cluster.join_token
	Replica     bool   `json:"replica,omitempty"`
}

type joinResponse struct {
	ClusterID string        `json:"cluster_id"`
	Joined    uint64        `json:"joined"`
	Members   []trust.Known `json:"members"`
	Replica   bool          `json:"replica,omitempty"`
}

// join tries the addresses of cluster.join in turn until this node is admitted or rejected permanently.
func (f *formation) join() error {
	retry := backoff.Backoff{Min: f.cfg.RedialMin, Max: f.cfg.RedialMax}
	for {
		var lastErr error
		for _, addr := range f.cfg.Join {
			resp, err := f.joinAt(addr)
			if err == nil {
				return f.saveAdmission(resp)
			}
			if f.ctx.Err() != nil {
				return f.ctx.Err()
			}
			if !mayRetryJoin(err) {
				return errs.New(errs.CodeOf(err), "node %s cannot join through %s: %s", f.nodeID, addr, errs.From(err).Message).Wrap(err)
			}
			lastErr = fmt.Errorf("%s: %w", addr, err)
		}

		f.setWaitReason("joining: no node in cluster.join has admitted this node yet: %v", lastErr)
		if !sleep.On(f.ctx, f.clock, retry.Next()) {
			return f.ctx.Err()
		}
	}
}

// mayRetryJoin reports whether a later attempt to join may succeed after err.
func mayRetryJoin(err error) bool {
	if _, permanent := asRejection(err); permanent {
		return false
	}
	return errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown) || errs.Has(err, errs.FailedPrecond)
}

// joinAt sends a join request to the member at addr.
func (f *formation) joinAt(addr string) (joinResponse, error) {
	// The member may have to find the leader first, which takes an election at worst.
	ctx, cancel := context.WithTimeout(f.ctx, f.cfg.DialTimeout+f.cfg.HandshakeTimeout+4*f.cfg.CallTimeout)
	defer cancel()
	var out joinResponse

	c, _, err := f.dialAddress(ctx, addr, "", handshake.Guest)
	if err != nil {
		return out, err
	}
	conn, err := wire.NewConn(ctx, c, wire.Options{Agent: "nekoq-node " + f.nodeID, Limits: f.cfg.wireLimits()})
	if err != nil {
		return out, err
	}
	defer conn.Close()

	h := f.hello("")
	req, err := json.Marshal(joinRequest{
		ID: h.NodeID, Incarnation: h.Incarnation.String(), Address: h.Address, HTTP: h.HTTP, Native: h.Native,
		Version: h.Version, Software: h.Software, Token: f.cfg.JoinToken, Replica: f.cfg.Replica,
	})
	if err != nil {
		return out, errs.New(errs.Internal, "the join request cannot be encoded").Wrap(err)
	}

	b, err := conn.Call(ctx, methodJoin, req)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(b, &out); err != nil || out.ClusterID == "" {
		return out, errs.New(errs.ProtocolViolation, "the response of the node at %s cannot be decoded", addr)
	}
	return out, nil
}

// saveAdmission records the cluster ID and the members. It must run before Raft starts and other nodes connect.
func (f *formation) saveAdmission(resp joinResponse) error {
	f.log.Info("this node has joined the cluster", "cluster", resp.ClusterID, "revision", resp.Joined)
	for _, m := range resp.Members {
		if m.ID != f.nodeID {
			f.roster.learnAddress(m.ID, m.Address)
		}
	}
	f.roster.selfIsReplica.Store(resp.Replica)
	return f.identity.Update(func(i *identity.Identity) {
		i.ClusterID = resp.ClusterID
		i.Joined = resp.Joined
		i.Phase = identity.Joining
		i.JoinedAsReplica = resp.Replica
		for _, m := range resp.Members {
			if inc, err := table.ParseIncarnation(m.Incarnation); err == nil && !inc.IsZero() && m.ID != f.nodeID {
				i.Peers[m.ID] = m.Incarnation
			}
		}
	})
}

// announce connects once to each address of cluster.join, so that those members reset their backoff for
// dialling this new node.
func (f *formation) announce() {
	for _, address := range f.cfg.Join {
		if c, _, err := f.dialAddress(f.ctx, address, "", handshake.Calls); err == nil {
			c.Close()
		}
	}
}
