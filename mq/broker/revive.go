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

// After a write that failed, for want of space or descriptors, nats-server gives up one stream or all
// until its next start. It tells that in its log alone. So the door starts it anew when files can be
// written again.

const (
	revivePause = 30 * time.Second // between two such starts: all clients have to connect again
	probeBytes  = 8 << 20          // a block of a stream
)

// streamHealth is whether the server has given up streams.
type streamHealth struct {
	givenUp atomic.Bool
	unmoved atomic.Bool // streams wait outside of the cluster, see move.go
	revived time.Time   // of the goroutine that starts the server
}

// noteLine takes an error or a warning of the server.
func (h *streamHealth) noteLine(format string) {
	if strings.Contains(format, "will be DISABLED") || strings.Contains(format, "Critical write error") {
		h.givenUp.Store(true)
	}
}

// Rules give what needs attention.
func (d *Door) Rules() []console.Rule {
	while := func(holds *atomic.Bool, n console.Notice) console.Rule {
		n.Subject, n.Link = d.deps.NodeID, "/portal/cluster"
		return console.Rule{Code: n.Code, Judge: func(context.Context) []console.Notice {
			if !holds.Load() {
				return nil
			}
			return []console.Notice{n}
		}}
	}

	return []console.Rule{
		while(&d.health.givenUp, console.Notice{
			Code: "streams_given_up", Severity: console.Bad,
			Text:   "Event logs, JetStream streams and MQTT may be unavailable on this node: a write to their files failed",
			Remedy: "Free disk space for " + d.deps.Folder + ", or check the log for another cause. The NATS listener then restarts automatically",
		}),
		while(&d.space.rejecting, console.Notice{
			Code: "streams_disk_full", Severity: console.Bad,
			Text:   "Event logs, JetStream streams and MQTT reject new messages, to keep the disk reserve free",
			Remedy: "Purge or delete streams, or free space on the disks of the data directories",
		}),
		while(&d.health.unmoved, console.Notice{
			Code: "streams_not_moved", Severity: console.Bad,
			Text:   "Event logs, JetStream streams or MQTT sessions from before this node joined a cluster have not been moved into it yet",
			Remedy: "Keep their clients disconnected until this alert clears. If it persists, the node's log names the stream and the fix",
		}),
	}
}

// reviveLater reports whether a start has failed on a full disk. It is then repeated when space returns.
func (d *Door) reviveLater(err error) bool {
	if !errs.DiskFull(err) {
		return false
	}
	d.log.Error("nats: the listener stays closed until disk space is freed", "error", err)
	d.health.givenUp.Store(true)
	return true
}

// stopToRevive stops a server that has given up streams, if a new one would do better. The caller
// starts that.
func (d *Door) stopToRevive() (stopped bool) {
	now := d.deps.Clock.Now()
	if !d.health.givenUp.Load() || now.Sub(d.health.revived) < revivePause {
		return false
	}
	probe := filepath.Join(d.deps.Folder, "probe")
	if errors.Join(os.MkdirAll(d.deps.Folder, 0o700), os.WriteFile(probe, make([]byte, probeBytes), 0o600), os.Remove(probe)) != nil {
		return false
	}

	d.log.Warn("nats: streams are writable again; restarting the listener, so clients will reconnect")
	d.stopServer()
	d.health.revived = now
	d.health.givenUp.Store(false)
	return true
}

// reviveAlone is for a server outside of a cluster; in one, followCluster does it.
func (d *Door) reviveAlone() {
	tick := d.deps.Clock.NewTicker(clusterPoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C():
		case <-d.ctx.Done():
			return
		}

		if !d.stopToRevive() {
			continue
		}
		if err := d.startServer(nil); err != nil && d.ctx.Err() == nil && !d.reviveLater(err) {
			d.fail(err)
			return
		}
	}
}
