package broker

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/backoff"
	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/console"
	"nekoq/services/errs"
)

// When a write fails for lack of disk space or file descriptors, nats-server disables one or all streams
// until its next start. The supervisor finds that with the server's health check, and restarts it when
// files can be written again. The node stays ready meanwhile, because all else works.

const (
	// A restart disconnects all clients, so the pause after it doubles while restarts do not help.
	minRestartPause = 30 * time.Second
	maxRestartPause = 16 * time.Minute

	probeBytes = 8 << 20 // the size of a stream's block

	// healthInterval is how often all streams are checked while the server logs no error.
	healthInterval = 30 * time.Second
)

// streamHealth tracks the conditions that make streams unavailable.
type streamHealth struct {
	disabled  atomic.Bool
	suspected atomic.Bool // the server has logged some error since the last check
	unmoved   atomic.Bool // streams have not been moved into the cluster yet; see custody.Mover

	// Only the goroutine that starts the server uses these.
	lastRestart  time.Time
	restartPause time.Duration
	restarts     int // in a row, each soon after the one before
}

func (h *streamHealth) suspect() { h.suspected.Store(true) }

func (h *streamHealth) recordRestart(now time.Time) {
	if now.Sub(h.lastRestart) >= 2*h.restartPause {
		h.restarts = 0
	}
	h.lastRestart = now
	h.restartPause = backoff.Delay(minRestartPause, maxRestartPause, h.restarts)
	h.restarts++
	h.disabled.Store(false)
}

// watchWrites notices when the server has disabled streams.
func (s *supervisor) watchWrites() {
	for checked := s.deps.Clock.Now(); sleep.UntilTick(s.ctx, s.deps.Clock, clusterPoll); {
		srv := s.running.CurrentServer()
		now := s.deps.Clock.Now()
		if srv == nil || s.health.disabled.Load() || s.readReplica.Load() {
			continue
		}

		var cause string
		if !srv.JetStreamEnabled() {
			cause = "JetStream has shut down"
		} else if s.health.suspected.Swap(false) || now.Sub(checked) >= healthInterval {
			cause = s.checkStreams(srv)
			checked = now
		}

		if cause != "" && srv == s.running.CurrentServer() { // otherwise it was stopped on purpose
			s.log.Error("nats: streams are disabled until the listener restarts", "cause", cause)
			s.health.disabled.Store(true)
		}
	}
}

// checkStreams describes a failed write, or returns "". It waits for a stuck stream, and reports it meanwhile.
func (s *supervisor) checkStreams(srv *server.Server) (writeError string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = srv.Jsz(nil) // it locks every stream
		writeError = natsserver.WriteError(srv)
	}()

	select {
	case <-done:
	case <-time.After(replicas.StuckAfter):
		s.monitor.Stuck.Store(true)
		// The other nodes get no survey from this one now, so they would find no leader of these streams.
		for _, stream := range natsserver.StoredStreams(filepath.Dir(srv.StoreDir())) {
			go func() { _ = srv.JetStreamStepdownStream(server.DEFAULT_GLOBAL_ACCOUNT, stream) }() // it fails without a cluster
		}
		<-done
		s.monitor.Stuck.Store(false)
	}
	return writeError
}

// rules returns the console rules that report unavailable streams.
func (s *supervisor) rules() []console.Rule {
	node := s.deps.NodeID
	ruleFor := func(active *atomic.Bool, n console.Notice) console.Rule {
		n.Subject = node
		n.Link = cmp.Or(n.Link, console.Link("cluster", node+"/log"))
		return console.Rule{Code: n.Code, Judge: func(context.Context) []console.Notice {
			if !active.Load() {
				return nil
			}
			return []console.Notice{n}
		}}
	}

	return []console.Rule{
		custody.DamageRule(s.running, node, s.deps.Folder),
		ruleFor(&s.health.disabled, console.Notice{
			Code: "streams_given_up", Severity: console.Bad,
			Text:   "Event logs and JetStream streams may be unavailable on node " + node + ": a write to their files failed",
			Remedy: "Free disk space for " + s.deps.Folder + ", or check the log for another cause. The NATS listener then restarts automatically",
		}),
		ruleFor(&s.monitor.Stuck, console.Notice{
			Code: "streams_stuck", Severity: console.Bad,
			Text:   "A JetStream stream on node " + node + " does not respond. Requests for it can block the JetStream API",
			Remedy: "If this lasts, restart the node",
		}),
		ruleFor(&s.space.rejecting, console.Notice{
			Code: "streams_disk_full", Severity: console.Bad, Link: console.Link("cluster", node+"/disk"),
			Text:   "Event logs and JetStream streams reject new messages on node " + node + ", to keep the disk reserve free or to stay within mq.nats.stream_bytes",
			Remedy: "Free the space of what uses the most on the nodes that are full, or enlarge their disks or that limit",
		}),
		ruleFor(&s.health.unmoved, console.Notice{
			Code: "streams_not_moved", Severity: console.Bad,
			Text:   "Event logs or JetStream streams from before node " + node + " joined the cluster or was restored have not been moved into place yet",
			Remedy: "Keep their clients disconnected until this alert clears. If it persists, the node's log names the stream and the fix",
		}),
	}
}

// retryIfDiskFull reports whether a start failed because the disk is full. If so, it arranges a retry
// when space is available.
func (s *supervisor) retryIfDiskFull(err error) bool {
	if !errs.DiskFull(err) {
		return false
	}
	s.log.Error("nats: the listener stays closed until disk space is freed", "error", err)
	s.health.disabled.Store(true)
	return true
}

// stopForRestart stops a server that has disabled streams, if a test write succeeds. If it returns true,
// the caller must start a new server.
func (s *supervisor) stopForRestart() (stopped bool) {
	now := s.deps.Clock.Now()
	if !s.health.disabled.Load() || now.Sub(s.health.lastRestart) < s.health.restartPause {
		return false
	}
	probe := filepath.Join(s.deps.Folder, "probe")
	if errors.Join(os.MkdirAll(s.deps.Folder, 0o700), os.WriteFile(probe, make([]byte, probeBytes), 0o600), os.Remove(probe)) != nil {
		return false
	}

	s.log.Warn("nats: streams are writable again; restarting the listener, so clients will reconnect")
	s.stopServer()
	s.health.recordRestart(now)
	return true
}

// superviseStandalone restarts a standalone server that has disabled streams. In a cluster, followCluster does that.
func (s *supervisor) superviseStandalone() {
	for sleep.UntilTick(s.ctx, s.deps.Clock, clusterPoll) {
		if !s.stopForRestart() {
			continue
		}
		if err := s.startServer(nil); err != nil && s.ctx.Err() == nil && !s.retryIfDiskFull(err) {
			s.fail(err)
			return
		}
	}
}
