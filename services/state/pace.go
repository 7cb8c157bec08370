package state

// Target sizes of one commit for each write pattern, in bytes of dirty pages. bbolt holds all dirty pages
// of a transaction in memory, and rows with distant keys dirty one page each, about ten times their own
// size.
const (
	appendTargetBytes    = 8 << 20  // appends to a few ranges: a larger commit saves nothing and delays the log's syncs
	denseTargetBytes     = 32 << 20 // rows that share pages
	scatteredTargetBytes = 16 << 20 // scattered rows, for which larger commits gain nothing
	hotSetTargetBytes    = 64 << 20 // scattered rows whose working set fits in this size

	scatteredAmplification = 4 // ratio of page bytes to row bytes above which rows count as scattered
	minFlushBytes          = 1 << 20

	// minSampleLeaves is the number of leaf pages that a commit must touch to be a useful sample.
	minSampleLeaves = 256
)

// pacer chooses the size of commits. With random writes across a large store, each row dirties its own
// page, so small commits cost the same per row and need less memory. When the same keys are written
// repeatedly, the rows of a larger commit share pages, and cost much less.
//
// To distinguish these cases, the pacer estimates the working set by mark and recapture (the
// Lincoln-Petersen method). If writes are spread over w leaf pages, of which m were seen before, then a
// commit that touches n leaves revisits about n*m/w.
type pacer struct {
	workingSetLeaves float64 // the estimate w; 0 while unknown
}

// nextFlushBytes returns the row bytes at which the next commit should reach its target size. The last
// commit wrote rowBytes of rows into pageBytes of pages.
func (p *pacer) nextFlushBytes(rowBytes, pageBytes int64, touched leafCounts, pageSize int64) int64 {
	if touched.leaves >= minSampleLeaves && touched.known >= minSampleLeaves {
		p.workingSetLeaves = float64(touched.leaves) * float64(touched.known) / float64(max(touched.revisited, 1))
	}

	target := int64(scatteredTargetBytes)
	switch {
	case touched.leaves > 0 && int64(touched.leaves)*pageSize*8 < min(pageBytes, appendTargetBytes):
		target = appendTargetBytes
	case int64(touched.leaves)*pageSize*8 < pageBytes: // most of the written pages are new
		target = denseTargetBytes
	case p.workingSetLeaves > 0 && p.workingSetLeaves*float64(pageSize) <= hotSetTargetBytes:
		target = hotSetTargetBytes
	case pageBytes <= scatteredAmplification*rowBytes:
		target = denseTargetBytes
	}
	return int64(float64(target) * float64(rowBytes) / float64(pageBytes))
}
