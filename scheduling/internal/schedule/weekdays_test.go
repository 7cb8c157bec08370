package schedule

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCronWithTheWeekdaysOfQuartzIsRejected(t *testing.T) {
	assert.ErrorContains(t, CheckWeekdays("0 0 2 ? * 6L", ""),
		`cron: "0 0 2 ? * 6L" would run on the last Saturday of the month, because cron counts Sunday as 0, not as 1 like Quartz; `+
			"write weekdays as names, such as FRI, FRIL or FRI#3, or use quartz instead of cron to run on the last Friday of the month")

	for expression, days := range map[string]string{
		"0 0 2 ? * 1":     "Monday",
		"0 0 2 ? * 7":     "Sunday",
		"0 0 2 ? * 2-6":   "Tuesday to Saturday",
		"0 0 2 ? * MON,4": "Monday and Thursday",
		"0 0 2 ? * 2/2":   "Tuesday, Thursday and Saturday",
		"0 0 2 ? * 1/1":   "Monday to Saturday",
		"0 0 2 * * 6#3":   "the third Saturday of the month",
		"0 2 * * 5l":      "the last Friday of the month",
		"0 2 ? * 5":       "Friday",
	} {
		assert.ErrorContains(t, CheckWeekdays(expression, ""), "would run on "+days+", because", expression)
	}
}

func TestCronWithUnambiguousWeekdaysIsAccepted(t *testing.T) {
	for _, expression := range []string{
		"", "@weekly", "@every 1h", "0 2 * * 6", "0 2 * jul 1-5", "0 2 * * wed,5", "0 0 2 * * 1-5",
		"0 0 2 ? * FRI", "0 0 2 ? * FRIL", "0 0 2 ? * MON#1", "0 0 2 ? * MON-FRI/2", "0 0 2 ? * */2", "0 0 2 15W * ?", "0 0 2 ? * *",
		"0 0 2 ? * 1-7",                              // every day in both
		"0 0 2 ? * 0", "0 0 2 ? * 0-4", "0 2 LW * 5", // Quartz rejects these
	} {
		assert.NoError(t, CheckWeekdays(expression, ""), expression)
	}
}
