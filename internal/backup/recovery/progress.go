package recovery

import (
	"time"

	"nekoq/internal/backup/backuprepo"
)

const listingProgressInterval = 10 * time.Second

// reportListing returns a visitor for Repo.Scan that calls visit, and shows that a long listing goes on.
func (t *Tool) reportListing(visit func(backuprepo.Segment)) func(backuprepo.Segment) {
	reported := time.Now()
	return func(s backuprepo.Segment) {
		visit(s)
		if time.Since(reported) >= listingProgressInterval {
			reported = time.Now()
			t.Warnf("listed the log up to %s", backuprepo.FormatTime(s.Time))
		}
	}
}
