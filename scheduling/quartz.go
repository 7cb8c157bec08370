package scheduling

import (
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/services/state"
)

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
