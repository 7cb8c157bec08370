package broker

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/services/console"
	"nekoq/services/errs"
)

// When a write fails for lack of disk space or file descriptors, nats-server disables one or all streams
// until its next start, and reports that only in its log. The broker watches the log, and restarts the
// server when files can be written again.

const (
	minRestartInterval = 30 * time.Second // a restart disconnects all clients
	probeBytes         = 8 << 20          // the size of a stream's block
)

// streamHealth tracks the conditions that make streams unavailable.
type streamHealth struct {
	disabled    atomic.Bool
	unmoved     atomic.Bool // streams have not been moved into the cluster yet; see move.go
	lastRestart time.Time   // used only by the goroutine that starts the server
}

// observeLogLine checks whether a server error or warning says that streams were disabled.
func (h *streamHealth) observeLogLine(format string) {
	if strings.Contains(format, "will be DISABLED") || strings.Contains(format, "Critical write error") {
		h.disabled.Store(true)
	}
}

// rules returns the console rules that report unavailable streams.
func (s *supervisor) rules() []console.Rule {
	node := s.deps.NodeID
	ruleFor := func(active *atomic.Bool, n console.Notice) console.Rule {
		n.Subject, n.Link = node, console.Link("cluster", node+"/log")
		return console.Rule{Code: n.Code, Judge: func(context.Context) []console.Notice {
			if !active.Load() {
				return nil
			}
			return []console.Notice{n}
		}}
	}

	return []console.Rule{
		ruleFor(&s.health.disabled, console.Notice{
			Code: "streams_given_up", Severity: console.Bad,
			Text:   "Event logs, JetStream streams and MQTT may be unavailable on node " + node + ": a write to their files failed",
			Remedy: "Free disk space for " + s.deps.Folder + ", or check the log for another cause. The NATS listener then restarts automatically",
		}),
		ruleFor(&s.space.rejecting, console.Notice{
			Code: "streams_disk_full", Severity: console.Bad,
			Text:   "Event logs, JetStream streams and MQTT reject new messages on node " + node + ", to keep the disk reserve free",
			Remedy: "Purge or delete streams, or free space on the disks of the data directories",
		}),
		ruleFor(&s.health.unmoved, console.Notice{
			Code: "streams_not_moved", Severity: console.Bad,
			Text:   "Event logs, JetStream streams or MQTT sessions from before node " + node + " joined the cluster have not been moved into it yet",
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
	if !s.health.disabled.Load() || now.Sub(s.health.lastRestart) < minRestartInterval {
		return false
	}
	probe := filepath.Join(s.deps.Folder, "probe")
	if errors.Join(os.MkdirAll(s.deps.Folder, 0o700), os.WriteFile(probe, make([]byte, probeBytes), 0o600), os.Remove(probe)) != nil {
		return false
	}

	s.log.Warn("nats: streams are writable again; restarting the listener, so clients will reconnect")
	s.stopServer()
	s.health.lastRestart = now
	s.health.disabled.Store(false)
	return true
}

// superviseStandalone restarts a standalone server that has disabled streams. In a cluster, followCluster does that.
func (s *supervisor) superviseStandalone() {
	tick := s.deps.Clock.NewTicker(clusterPoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C():
		case <-s.ctx.Done():
			return
		}

		if !s.stopForRestart() {
			continue
		}
		if err := s.startServer(nil); err != nil && s.ctx.Err() == nil && !s.retryIfDiskFull(err) {
			s.fail(err)
			return
		}
	}
}
