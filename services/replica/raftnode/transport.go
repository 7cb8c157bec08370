package raftnode

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// transport wraps hashicorp/raft's network transport. Further changes to its behaviour are in
// heartbeats.go, pipelines.go, placeholders.go, reachability.go, resend.go and solevoter.go.
//
// The heartbeat fast path is disabled. It handles heartbeats on the connection's goroutine, where one
// with a newer term races with raft's main loop (hashicorp/raft issue 695), so that two nodes may commit
// different entries.
//
// Requests are limited in bytes, whereas raft only counts entries. The concrete type is embedded to
// expose RequestPreVote, without which raft disables pre-vote.
type transport struct {
	*raft.NetworkTransport
	maxBytes      int64
	electionTime  time.Duration
	reachability  *reachability
	pipelines     *pipelines
	inbox         chan raft.RPC                     // all RPCs for raft; nil without enableLoopback
	backtracked   sync.Map                          // raft.ServerID → term; see allowBacktrack
	waitToResend  func(term uint64) bool            // Node.waitToResend; nil disables resending
	beginSnapshot func(raft.ServerID) (end func())  // Node.beginSnapshotSend
	onHeartbeat   func(raft.ServerID, confirmation) // a follower has accepted one

	heartbeatDelay func(id raft.ServerID, term uint64) time.Duration // heartbeatPacer.delay
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

func newTransport(peers Peers, addr string, cfg Config, log hclog.Logger) *transport {
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:                  &streamLayer{ln: peers.RaftListener(), peers: peers, addr: raftAddr(addr), open: map[net.Conn]struct{}{}},
			MaxPool:                 4,
			MaxRPCsInFlight:         2 * maxWindow, // a hint may follow each request
			Timeout:                 cfg.TransportTimeout,
			Logger:                  log,
			MsgpackUseNewTimeFormat: true,
		}),
		reachability:   &reachability{isFollower: func(raft.ServerID, uint64) bool { return false }},
		beginSnapshot:  func(raft.ServerID) func() { return func() {} },
		onHeartbeat:    func(raft.ServerID, confirmation) {},
		maxBytes:       cfg.MaxAppendBytes,
		electionTime:   cfg.ElectionTimeout,
		heartbeatDelay: func(raft.ServerID, uint64) time.Duration { return 0 },
	}
	t.pipelines = newPipelines(t.NetworkTransport)
	return t
}

// AppendEntriesPipeline disables raft's own pipelining. It can hang for the rest of a term and block the
// shutdown, because its sender waits for the decoder, which waits for a reader that exited when a
// follower rejected an entry.
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// SetHeartbeatHandler does nothing, which disables raft's heartbeat fast path.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

var errInstalling = errors.New("a snapshot from another term is being installed")

// interceptHeartbeats responds to heartbeats on raft's behalf while its main loop is blocked installing a
// snapshot. That can take so long that a leader that needs this node for its quorum would step down.
// Responding is safe: the term cannot change while the loop is blocked, a heartbeat of that term comes
// from its only leader, and the response says only that this node is alive.
func (t *transport) interceptHeartbeats(term func() uint64) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		req, ok := rpc.Command.(*raft.AppendEntriesRequest)
		if current := term(); ok && req.Term == current {
			rpc.Respond(&raft.AppendEntriesResponse{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
				Term:      current,
				Success:   true,
			}, nil)
			return
		}
		rpc.Respond(&raft.AppendEntriesResponse{}, errInstalling)
	})
}

// stopInterceptingHeartbeats routes heartbeats to raft's main loop again.
func (t *transport) stopInterceptingHeartbeats() { t.NetworkTransport.SetHeartbeatHandler(nil) }

// AppendEntries implements raft.Transport. It may shorten req.Entries, which works because raft derives
// the follower's progress from req afterwards.
func (t *transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if refersToPlaceholder(req) {
		return errTruncatedTail
	}
	if len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 {
		return t.sendHeartbeat(id, target, req, resp)
	}

	to := raft.Server{ID: id, Address: target}
	if t.pipelines.respond(to, req, resp) {
		return nil
	}

	// A follower commits up to the end of its own log, which may differ from the leader's after req.
	t.limitBytes(req)
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, lastEntry(req).index)

	err := t.sendUntilStored(id, target, req, resp)
	if err == nil && resp.Success {
		t.pipelines.start(to, req)
		return nil
	}

	t.pipelines.stop(id)
	if err != nil {
		t.reachability.noteFailure(id, req.Term)
		t.reachability.waitUntilReachable(id, req.Term)
	}
	return err
}

// TimeoutNow implements raft.Transport. raft accepts no writes until it returns, even if it has given up the
// transfer long before. A target whose disk hangs may not respond at all, so it gets only one election timeout.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	sent := make(chan error, 1)
	go func() { sent <- t.NetworkTransport.TimeoutNow(id, target, req, new(raft.TimeoutNowResponse)) }() // raft reads no response

	select {
	case err := <-sent:
		return err
	case <-time.After(t.electionTime):
		return os.ErrDeadlineExceeded
	}
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	t.pipelines.stop(id) // the snapshot replaces the log that the pipeline was extending
	end := t.beginSnapshot(id)
	defer end()
	return t.NetworkTransport.InstallSnapshot(id, target, req, resp, data)
}

func (t *transport) sendHeartbeat(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	<-time.After(t.heartbeatDelay(id, req.Term))
	start := time.Now()
	if err := t.NetworkTransport.AppendEntries(id, target, req, resp); err != nil {
		t.pipelines.stop(id) // the follower may have restarted
		t.reachability.noteFailure(id, req.Term)
		return err
	}

	t.reachability.noteHeartbeat(id)
	t.pipelines.noteRoundTrip(id, time.Since(start))
	if resp.Success && resp.Term == req.Term {
		t.onHeartbeat(id, confirmation{term: req.Term, began: start})
		t.pipelines.noteContact(id, req.Term)
	}
	return nil
}

// limitBytes shortens req to t.maxBytes, but keeps at least one entry.
func (t *transport) limitBytes(req *raft.AppendEntriesRequest) {
	var bytes int64
	for i, e := range req.Entries {
		bytes += int64(len(e.Data))
		if bytes > t.maxBytes && i > 0 {
			req.Entries = req.Entries[:i]
			return
		}
	}
}

// raftAddr is a node's advertised address as a net.Addr.
type raftAddr string

func (a raftAddr) Network() string { return "tcp" }
func (a raftAddr) String() string  { return string(a) }

// streamLayer implements raft.StreamLayer over the cluster port. It tracks its connections in order to
// close them, because raft's transport leaves accepted connections open when it closes.
type streamLayer struct {
	ln    net.Listener
	peers Peers
	addr  raftAddr

	mu     sync.Mutex
	closed bool
	open   map[net.Conn]struct{}
}

func (s *streamLayer) Addr() net.Addr { return s.addr }

func (s *streamLayer) Accept() (net.Conn, error) {
	c, err := s.ln.Accept()
	if err != nil {
		return nil, err
	}

	return s.track(c)
}

func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	c, err := s.peers.DialRaft(ctx, string(address))
	if err != nil {
		return nil, err
	}

	return s.track(c)
}

func (s *streamLayer) track(c net.Conn) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, net.ErrClosed
	}

	tracked := &trackedConn{Conn: c, layer: s}
	s.open[tracked] = struct{}{}
	return tracked, nil
}

func (s *streamLayer) Close() error {
	s.mu.Lock()
	s.closed = true
	conns := slices.Collect(maps.Keys(s.open))
	s.mu.Unlock()

	err := s.ln.Close()
	for _, c := range conns {
		_ = c.Close()
	}
	return err
}

type trackedConn struct {
	net.Conn
	layer *streamLayer
}

func (c *trackedConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.open, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}
