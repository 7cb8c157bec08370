package numgen

import (
	"context"
	"fmt"

	"nekoq/services/console"
)

// clockBehindWarnSeconds is how far the clock must be behind the latest ID's timestamp to raise a warning.
const clockBehindWarnSeconds = 5

// Rules returns the service's checks for the console's list of problems that need attention.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "clock_behind_ids", Judge: s.checkClock}}
}

func (s *Service) checkClock(context.Context) []console.Notice {
	_, _, behind := s.workerStats()
	if behind < clockBehindWarnSeconds {
		return nil
	}
	return []console.Notice{{
		Code: "clock_behind_ids", Severity: console.Warn, Subject: s.replica.NodeID(),
		Text: fmt.Sprintf("The clock of node %s is %.0f seconds behind its last ID, so requests for time-based IDs may be rejected",
			s.replica.NodeID(), behind),
		Remedy: "If the clock is wrong, synchronise it with NTP. If it was corrected, the next request takes another worker number",
		Link:   "/portal/ids",
	}}
}
