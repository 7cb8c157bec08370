package backup

import (
	"time"

	"nekoq/internal/bytesize"
)

const (
	// logProgressInterval is the least time between two lines of progress if the output is no terminal.
	logProgressInterval = 5 * time.Second
	// slowProgressInterval is the time after which any progress is printed.
	slowProgressInterval = 30 * time.Second
)

// progressPrinter returns a progress callback that prints a line for every 10% of each phase, and more often if
// that takes long. The line ends with verb, such as "received".
func (a *app) progressPrinter(verb string) func(current, total int64) {
	var lastTenth, previous int64
	printed := time.Now()
	return func(current, total int64) {
		if current < previous {
			lastTenth = 0
		}
		previous = current
		if total <= 0 {
			return
		}

		tenth := 10 * current / total
		if !isProgressDue(tenth > lastTenth, a.Terminal, time.Since(printed)) {
			return
		}
		lastTenth = tenth
		printed = time.Now()
		a.Notef("%d %% of %s %s", 100*current/total, bytesize.Format(total), verb)
	}
}

func isProgressDue(isNewTenth, terminal bool, silence time.Duration) bool {
	if isNewTenth {
		return terminal || silence >= logProgressInterval
	}
	return silence >= slowProgressInterval
}
