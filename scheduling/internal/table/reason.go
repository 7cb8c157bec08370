package table

import (
	"regexp"

	"nekoq/internal/lazyregexp"
)

// Appliers write these reasons into rows, so their wording is part of the stored format: all
// nodes must write the same bytes during a rolling upgrade. Users see the text on the right.
var displayedReasons = []struct {
	stored    func() *regexp.Regexp
	displayed string
}{
	{lazyregexp.New(`^nobody could decide it in time$`), "the scheduled time was missed"},
	{lazyregexp.New(`^as many wait already as queue_most lets: (\d+)$`), "queue_most is reached; waiting runs: $1"},
	{lazyregexp.New(`^the run before has not ended$`), "the previous run has not finished"},
	{lazyregexp.New(`^the run of (\S+) waits to be given out$`), "the run scheduled for $1 is waiting to be dispatched"},
	{lazyregexp.New(`^(\d+) runs of the job have not ended$`), "the job has $1 unfinished runs"},
	{lazyregexp.New(`^` + restoredReason + `$`), "the outcome is unknown, because the state was restored"},
	{lazyregexp.New(`^try (\d+): `), "attempt $1: "},
}

// DisplayReason returns the text that users see for the stored reason of a run or a notice.
func DisplayReason(stored string) string {
	for _, r := range displayedReasons {
		if r.stored().MatchString(stored) {
			return r.stored().ReplaceAllString(stored, r.displayed)
		}
	}
	return stored
}
