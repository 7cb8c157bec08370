package resume

import "time"

// All revisions share one line. It rises faster than a cluster writes on average, and slowly enough for clients
// that keep only 14 digits of an index.
const (
	revisionsPerMillisecond = 250
	// revisionHeadStart is above the lead of copies that earlier releases have restored, which grew by up to two
	// billion with each restore.
	revisionHeadStart = 100_000_000_000
	// revisionStep separates the parallel lines for revisions that are ahead, as a migration can leave them.
	revisionStep = 1_000_000_000
)

// Revision returns the revision after a restore at the time now, of a state that had revision at the time known.
func Revision(revision uint64, known, now time.Time) uint64 {
	// Without a clock to tell how much was lost, only a fixed margin is left.
	if now.Before(known) {
		revision += revisionStep
		now = known
	}

	var offset uint64
	if caughtUp := revisionLine(known.Add(grace)); revision >= caughtUp {
		offset = ((revision-caughtUp)/revisionStep + 1) * revisionStep
	}
	return approach(revision+1, revisionLine(known)+offset, revisionLine(now)+offset)
}

func revisionLine(t time.Time) uint64 {
	return revisionHeadStart + uint64(max(t.UnixMilli()-epoch, 0))*revisionsPerMillisecond
}
