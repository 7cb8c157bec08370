package peer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/peer/api"
)

// A leader without disk space rejects writes for the whole cluster, even if another voter has plenty. So
// every node reports its free space in ping responses, and a leader that runs out transfers leadership to
// the voter with the most.

// diskTransferRetryDelay is the maximum wait after a failed leadership transfer.
const diskTransferRetryDelay = 5 * time.Second

// candidate is a voter that might take over from a leader with a full disk or a wrong clock.
type candidate struct {
	id       string
	alive    bool
	report   *api.Report // nil before the first ping response
	farClock bool
}

// pickSuccessor returns the eligible voter with the most free space ("" for none), and the reason why
// each ineligible voter cannot take over. applied is the leader's applied index, and maxLag the number of
// entries by which a voter may trail it. It has no side effects.
func pickSuccessor(voters []candidate, applied, maxLag uint64) (id string, reasons []string) {
	var maxFree int64 = -1
	for _, c := range voters {
		switch reason := c.ineligibleReason(applied, maxLag); {
		case reason != "":
			reasons = append(reasons, c.id+" "+reason)
		case c.report.Disk.FreeBytes > maxFree:
			id = c.id
			maxFree = c.report.Disk.FreeBytes
		}
	}
	return id, reasons
}

// ineligibleReason returns why the voter cannot take over, or "" if it can. Its free space must exceed
// its reserve by a quarter, so that leadership does not bounce straight back.
func (c candidate) ineligibleReason(applied, maxLag uint64) string {
	switch {
	case !c.alive || c.report == nil:
		return "is not responding"
	case c.farClock:
		return "has a wrong clock"
	case c.report.Disk == nil:
		return "does not report its free space"
	case c.report.Disk.Full:
		return "has no disk space either"
	case c.report.Disk.ReserveBytes > 0 && c.report.Disk.FreeBytes < c.report.Disk.ReserveBytes/4*5:
		return fmt.Sprintf("has little more free space than its reserve (%d bytes free, %d reserved)",
			c.report.Disk.FreeBytes, c.report.Disk.ReserveBytes)
	case c.report.AppliedIndex+maxLag < applied:
		return fmt.Sprintf("lags by %d entries", applied-c.report.AppliedIndex)
	}
	return ""
}

// leaderMonitor makes this node step down as the leader if its disk is full or its clock is wrong, and another
// voter can take over.
type leaderMonitor struct {
	env
	attached *Attached
	roster   *roster
	health   *health
	clocks   *clockSync

	noSuccessorReason atomic.Pointer[string] // why no voter can take over while this leader's disk is full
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

// watchDisk runs on the leader, and transfers leadership once the disk has been full for a whole ping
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

// successor is pickSuccessor for the other voters, as of their latest reports.
func (m *leaderMonitor) successor(applied uint64) (id string, reasons []string) {
	var voters []candidate
	for _, id := range slices.DeleteFunc(m.roster.voters(), func(id string) bool { return id == m.nodeID }) {
		voters = append(voters, candidate{id, m.health.alive(id), m.health.get(id).report, m.clocks.isFar(id)})
	}
	return pickSuccessor(voters, applied, uint64(m.cfg.CatchUpEntries))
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
