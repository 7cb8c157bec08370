package peer

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// A leader without disk space rejects writes for the whole cluster, and one with a slow disk delays them all, even
// if the other voters are healthy. So every node reports its free space and the time of its syncs in ping
// responses, and such a leader transfers leadership to a voter that does better.

const (
	// diskTransferRetryDelay is the maximum wait after a failed leadership transfer.
	diskTransferRetryDelay = 5 * time.Second
	// slowAsLeaderFor is how long a node counts as slow after it has handed over for that reason. A disk may be
	// slow only now and then, or only under a leader's load, and the leadership would then go round in circles.
	slowAsLeaderFor = 10 * time.Minute
)

// leaderMonitor makes this node step down as the leader if its disk is full or slow or its clock is wrong, and
// another voter can take over.
type leaderMonitor struct {
	env
	attached *Attached
	roster   *roster
	health   *health
	clocks   *clockSync

	noSuccessorReason atomic.Pointer[string]    // why no voter can take over while this leader's disk is full
	slowHandoverAt    atomic.Pointer[time.Time] // when this node last handed over because of its slow disk
}

// diskStatus returns this node's disk space, or nil if it is not measured.
func (m *leaderMonitor) diskStatus() *api.Disk {
	if m.attached.Disk == nil {
		return nil
	}
	free, reserve, full := m.attached.Disk()
	d := &api.Disk{FreeBytes: free, ReserveBytes: reserve, Full: full != nil}
	if full == nil {
		return d
	}
	d.Reason = full.Error()
	if p := m.noSuccessorReason.Load(); p != nil {
		d.Reason += *p
	}
	return d
}

// syncStatus returns how long this node's syncs take, or nil if that is unknown.
func (m *leaderMonitor) syncStatus() *api.Syncs {
	if m.attached.SyncTimes == nil {
		return nil
	}
	low, high, ok := m.attached.SyncTimes()
	if !ok {
		return nil
	}

	at := m.slowHandoverAt.Load()
	slowAsLeader := at != nil && m.clock.Now().Sub(*at).Abs() < slowAsLeaderFor
	return &api.Syncs{Low: operation.Duration(low), High: operation.Duration(high), SlowAsLeader: slowAsLeader}
}

// watchDisk runs on the leader, and transfers leadership if the disk is slow, or has been full for a whole ping
// interval. By then every voter has reported its free space.
func (m *leaderMonitor) watchDisk(ctx context.Context) {
	defer m.noSuccessorReason.Store(nil)
	var fullSince time.Time // zero while there is space
	for sleep.UntilTick(ctx, m.clock, m.cfg.PingInterval/2) {
		d := m.diskStatus()
		now := m.clock.Now()
		if d == nil || !d.Full {
			fullSince = time.Time{}
			m.noSuccessorReason.Store(nil)
			m.transferIfDiskIsSlow(ctx)
			continue
		}

		if fullSince.IsZero() {
			fullSince = now
		}
		if now.Sub(fullSince) < m.cfg.PingInterval {
			continue
		}

		if !m.transferOnFullDisk(ctx, d) {
			sleep.On(ctx, m.clock, min(diskTransferRetryDelay, 5*m.cfg.PingInterval))
		}
	}
}

// candidate describes a voter as of its latest report.
func (m *leaderMonitor) candidate(id string) candidate {
	return candidate{id, m.health.alive(id), m.health.get(id).report, m.clocks.isFar(id)}
}

// candidates returns the other voters.
func (m *leaderMonitor) candidates() (voters []candidate) {
	for _, id := range m.roster.voters() {
		if id != m.nodeID {
			voters = append(voters, m.candidate(id))
		}
	}
	return voters
}

// successor is pickSuccessor for the other voters, as of their latest reports.
func (m *leaderMonitor) successor(applied uint64) (id string, reasons []string) {
	return pickSuccessor(m.candidates(), applied, uint64(m.cfg.CatchUpEntries))
}

// transferOnFullDisk transfers leadership to a voter with free space, and reports whether it succeeded.
// If no voter is eligible, it records and logs why.
func (m *leaderMonitor) transferOnFullDisk(ctx context.Context, d *api.Disk) bool {
	applied, _ := m.attached.Store.Applied()
	id, reasons := m.successor(applied)
	if id == "" {
		note := "; no other voter can take over: " + strings.Join(reasons, ", ")
		if len(reasons) == 0 {
			note = "; there is no other voter"
		}
		m.noSuccessorReason.Store(&note)
		m.metrics.countHandover("nobody")
		if m.logLimit.allow("no room") { // a fixed key, because the numbers in note keep changing
			m.log.Error("the leader is out of disk space and rejects writes"+note, "free_bytes", d.FreeBytes, "reserve_bytes", d.ReserveBytes)
		}
		return false
	}

	m.log.Warn("the leader is out of disk space; transferring leadership",
		"to", id, "free_bytes", d.FreeBytes, "reserve_bytes", d.ReserveBytes)
	return m.transferTo(ctx, id)
}

// transferIfDiskIsSlow transfers leadership if this node's syncs have been slow for some time, and the other
// voters' have not.
func (m *leaderMonitor) transferIfDiskIsSlow(ctx context.Context) {
	own := m.syncStatus()
	if own == nil || time.Duration(own.Low) < slowSync {
		return
	}

	applied, _ := m.attached.Store.Applied()
	id := pickFasterSuccessor(m.candidates(), time.Duration(own.Low), applied, uint64(m.cfg.CatchUpEntries))
	if id == "" {
		return
	}

	m.log.Warn("the leader's disk is slow; transferring leadership", "to", id, "sync", time.Duration(own.Low).Round(time.Millisecond))
	m.slowHandoverAt.Store(new(m.clock.Now())) // first, because a transfer that times out may still succeed
	if !m.transferTo(ctx, id) {
		sleep.On(ctx, m.clock, diskTransferRetryDelay)
	}
}

// transferTo transfers leadership because of this node's disk, and reports whether it succeeded.
func (m *leaderMonitor) transferTo(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.CallTimeout)
	defer cancel()
	if err := m.attached.Raft.TransferLeadership(ctx, id); err != nil {
		m.metrics.countHandover("failed")
		m.log.Warn("leadership transfer failed; retrying", "to", id, "error", err)
		return false
	}
	m.metrics.countHandover("done")
	return true
}

// watchClock runs on the leader, and transfers leadership while the machine's clock is wrong and a voter can take over.
func (m *leaderMonitor) watchClock(ctx context.Context) {
	var applied uint64 // as of the previous round, because the voters' reports are up to one interval old
	for sleep.UntilTick(ctx, m.clock, m.cfg.PingInterval) {
		if id, _ := m.successor(applied); id != "" && m.clocks.ownIsWrong.Load() {
			m.log.Warn("the leader's clock is far from the cluster's time; transferring leadership", "to", id)
			if m.attached.Raft.TransferLeadership(ctx, id) != nil {
				sleep.On(ctx, m.clock, diskTransferRetryDelay)
			}
		}
		applied, _ = m.attached.Store.Applied()
	}
}
