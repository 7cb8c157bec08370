package check

import (
	"strconv"
	"time"

	"nekoq/naming/api"
)

// Debouncer debounces the results of a check into a status. A flapping check needs extra consecutive passes
// before it is healthy again. A Debouncer is not safe for concurrent use.
type Debouncer struct {
	Status   string
	passes   int
	failures int
	failing  bool        // failures caused the warning status, so recovery needs passes as from critical
	changes  []time.Time // times of recent status changes, oldest first
}

const (
	// A check is flapping if its status changed more than flapThreshold times within flapWindow.
	flapWindow    = 5 * time.Minute
	flapThreshold = 3
	// maxRequiredPasses caps the passes that are required because of flapping.
	maxRequiredPasses = 20
)

// Add records the result of a probe, and returns the check's status and output. decided is false after a
// failure that has reached no threshold yet; the previous result then still applies.
func (j *Debouncer) Add(c *api.Check, now time.Time, status, output string) (result, message string, decided bool) {
	if status == api.Critical {
		j.passes = 0
		j.failures++
		if j.Status != api.Critical && j.failures < c.Failures {
			if c.WarnAfter == 0 || j.failures < c.WarnAfter {
				return j.Status, "", false
			}
			j.setStatus(api.Warning, now)
			j.failing = true
			return j.Status, output, true
		}
		j.setStatus(api.Critical, now)
		return j.Status, output, true
	}

	j.failures = 0
	if j.Status == api.Critical || j.failing {
		j.passes++
		required := c.Passes
		if flaps := j.recentChanges(now); flaps > flapThreshold && !c.Undamped {
			required = min(required+flaps-flapThreshold, max(maxRequiredPasses, required))
		}
		if j.passes < required {
			return j.Status, "recovering; the check must pass " + strconv.Itoa(required) + " times in a row", true
		}
	}
	j.setStatus(status, now)
	return j.Status, output, true
}

func (j *Debouncer) setStatus(status string, now time.Time) {
	if j.Status != "" && j.Status != status {
		j.changes = append(j.changes, now)
		j.recentChanges(now)
	}
	j.Status, j.failing = status, false
}

// recentChanges drops the status changes older than flapWindow, and returns the number of the rest.
func (j *Debouncer) recentChanges(now time.Time) int {
	for len(j.changes) > 0 && now.Sub(j.changes[0]) > flapWindow {
		j.changes = j.changes[1:]
	}
	return len(j.changes)
}
