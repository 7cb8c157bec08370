package scheduling

import (
	"encoding/json"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// checkQuartzVersion rejects a Quartz expression while the cluster may have a node that would never run it.
func checkQuartzVersion(input *api.Schedule, version uint32) error {
	if input.Quartz != "" && version < clusterversion.QuartzSchedules {
		return state.ErrVersionTooOld("schedule.quartz", clusterversion.QuartzSchedules, version)
	}
	return nil
}

// checkNewCron rejects a cron expression with Quartz's numbers for weekdays, unless the job already has it.
func checkNewCron(r state.Reader, area, name string, input *api.Schedule) error {
	rejection := schedule.CheckWeekdays(input.Cron, seedOf(area, name))
	if rejection == nil {
		return nil
	}

	_, stored, err := newestSpec(r, area, name)
	if err != nil {
		return err
	}
	if stored.Schedule != nil && stored.Schedule.Cron == input.Cron {
		return nil
	}
	return rejection
}

// scheduleWarning returns why a job's schedule, which may be nil, may not do what its author expects, or "".
func scheduleWarning(input *api.Schedule, now time.Time, lang string) string {
	if input == nil || input.Quartz == "" {
		return ""
	}
	return schedule.PastYearsWarning(input.Quartz, input.Zone, now, lang)
}

// keepQuartz copies the expression of a stored job to a schedule that has lost it, and so names no times.
func keepQuartz(head *table.Head, input *api.Schedule) error {
	if input == nil || len(head.Rules.Schedule) == 0 {
		return nil
	}
	namesTimes := input.Cron != "" || input.Quartz != "" || input.Every != 0 || !input.At.IsZero() || input.AfterEnd != 0
	if namesTimes {
		return nil
	}

	var stored api.Schedule
	if err := json.Unmarshal(head.Rules.Schedule, &stored); err != nil {
		return errs.Damaged("the schedule of a job", "%s", err)
	}
	input.Quartz = stored.Quartz
	return nil
}
