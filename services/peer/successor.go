package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"nekoq/services/peer/api"
)

const (
	// slowSync is the duration of a write to the log from which a disk is slow. Local SSDs and network disks need
	// a tenth of it or less.
	slowSync = 100 * time.Millisecond
	// fasterBy is the factor by which a disk must beat a slow one. Without it, the leadership would move between
	// disks that are just above and just below slowSync.
	fasterBy = 4
)

// candidate is a voter that might take over the leadership.
type candidate struct {
	id       string
	alive    bool
	report   *api.Report // nil before the first ping response
	farClock bool
}

// The ranks of candidates, best first.
const (
	rankHealthy = iota
	rankSlow
	rankIneligible
)

// SuccessorRank asks a voter how well it could lead, and returns a lower number for a better one. A voter with a
// slow disk ranks after a healthy one. One that would have to hand over again, or is behind, ranks last.
func (s *Service) SuccessorRank(ctx context.Context, id string) int {
	_, _ = s.pinger.ping(ctx, id) // in a rolling restart, its last report may still say that it is starting

	c := s.monitor.candidate(id)
	if c.ineligibleReason(0, 0) != "" {
		return rankIneligible
	}
	return c.diskRank()
}

// pickSuccessor returns the eligible voter with the most free space ("" for none), and the reason why
// each ineligible voter cannot take over. A voter with a slow disk is the last resort. applied is the leader's
// applied index, and maxLag the number of entries by which a voter may trail it. It has no side effects.
func pickSuccessor(voters []candidate, applied, maxLag uint64) (id string, reasons []string) {
	var eligible []candidate
	for _, c := range voters {
		if reason := c.ineligibleReason(applied, maxLag); reason != "" {
			reasons = append(reasons, c.id+" "+reason)
		} else {
			eligible = append(eligible, c)
		}
	}
	if len(eligible) == 0 {
		return "", reasons
	}

	best := slices.MinFunc(eligible, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.diskRank(), b.diskRank()), cmp.Compare(b.report.Disk.FreeBytes, a.report.Disk.FreeBytes))
	})
	return best.id, reasons
}

// pickFasterSuccessor is pickSuccessor for a leader whose writes to the log take ownSync or more. It returns ""
// unless the other voters have a majority of much faster disks. Otherwise the next leader would still wait for a
// slow disk at every write, and might lose its lease while it does.
func pickFasterSuccessor(voters []candidate, ownSync time.Duration, applied, maxLag uint64) string {
	quorum := (len(voters)+1)/2 + 1
	faster := slices.DeleteFunc(slices.Clone(voters), func(c candidate) bool { return !c.isFasterThan(ownSync) })
	if len(faster) < quorum {
		return ""
	}

	healthy := slices.DeleteFunc(faster, func(c candidate) bool { return c.diskRank() != rankHealthy })
	id, _ := pickSuccessor(healthy, applied, maxLag)
	return id
}

// isFasterThan reports whether the voter is known to keep up, with writes that take a fraction of sync.
func (c candidate) isFasterThan(sync time.Duration) bool {
	if !c.alive || c.report == nil || c.report.Syncs == nil {
		return false
	}
	isReady := c.report.Reason == "" // a disk that hangs still has the times of its last writes
	return isReady && fasterBy*time.Duration(c.report.Syncs.High) <= sync
}

// diskRank returns the rank of an eligible voter.
func (c candidate) diskRank() int {
	syncs := c.report.Syncs
	if syncs != nil && (syncs.SlowAsLeader || time.Duration(syncs.High) >= slowSync) {
		return rankSlow
	}
	return rankHealthy
}

// ineligibleReason returns why the voter cannot take over, or "" if it can. Its free space must exceed
// its reserve by a quarter, so that leadership does not bounce straight back.
func (c candidate) ineligibleReason(applied, maxLag uint64) string {
	switch {
	case !c.alive || c.report == nil:
		return "is not responding"
	case c.report.InMaintenance || c.report.Stopping:
		return "is in maintenance or stopping"
	case c.farClock:
		return "has a wrong clock"
	case c.report.Disk == nil:
		return "does not report its free space"
	case c.report.Disk.Full:
		return "has no disk space either"
	case c.report.Disk.ReserveBytes > 0 && c.report.Disk.FreeBytes < c.report.Disk.ReserveBytes/4*5:
		return fmt.Sprintf("has little more free space than its reserve (%d bytes free, %d reserved)",
			c.report.Disk.FreeBytes, c.report.Disk.ReserveBytes)
	case c.report.Reason != "":
		return "is not ready"
	case c.report.AppliedIndex+maxLag < applied:
		return fmt.Sprintf("lags by %d entries", applied-c.report.AppliedIndex)
	}
	return ""
}
