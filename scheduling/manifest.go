package scheduling

import (
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// CountRuns returns how many unfinished runs a job has in a view, and how many entries its history has besides.
func CountRuns(v *state.View, area, name string) (unfinished, finished int, err error) {
	job, exists := table.FindJob(v, area, name)
	if !exists {
		return 0, 0, nil
	}

	err = table.ScanHistory(v, job, 0, func(_ uint64, open *table.Run, _ *table.Entry) bool {
		if open != nil {
			unfinished++
		} else {
			finished++
		}
		return true
	})
	return unfinished, finished, err
}

// DefaultKeepRuns is the default of a job's keep_runs.
const DefaultKeepRuns = 100
