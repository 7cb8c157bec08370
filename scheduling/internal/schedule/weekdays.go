package schedule

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// CheckWeekdays rejects a cron expression that seems to be written for Quartz, and would run on other days than there.
// Quartz numbers the weekdays from Sunday as 1, and cron from Sunday as 0. Parse accepts such an expression, so that a
// stored job keeps running. It also reports those that are invalid, which pass here.
func CheckWeekdays(expression, seed string) error {
	words := strings.Fields(expression)
	if !looksLikeQuartz(words) || !hasQuartzNumbers(words[len(words)-1]) {
		return nil
	}

	const everyWeekday = 1<<7 - 1 // 1-7 means that in both
	asCron, err := parseCron(expression, seed)
	if err != nil || asCron.days.weekday == everyWeekday {
		return nil
	}

	desc := newDescriber("en")
	remedy := "write weekdays as names, such as FRI, FRIL or FRI#3"
	if asQuartz, err := parseQuartz(expression); err == nil {
		remedy += ", or use quartz instead of cron to run on " + desc.daysOrWeek(&asQuartz.days)
	}
	return errs.New(errs.InvalidArgument, "cron: %q would run on %s, because cron counts Sunday as 0, not as 1 like Quartz; %s",
		expression, desc.daysOrWeek(&asCron.days), remedy).
		With(errs.Detail{Field: "cron", Value: expression, Limit: "weekdays as names, together with ?, L or #"})
}

// daysOrWeek describes the two day fields, even if they match every day.
func (desc *describer) daysOrWeek(d *days) string {
	return cmp.Or(desc.days(d), desc.weekdays(d))
}

// looksLikeQuartz reports whether the fields of a cron expression select weekdays with Quartz's special characters.
// Seconds alone are no sign: Quartz needs a ? beside weekdays, and Spring, which has seconds too, counts as cron does.
func looksLikeQuartz(words []string) bool {
	if len(words) < 5 {
		return false
	}
	date := words[len(words)-3]
	weekday := words[len(words)-1]
	return date == "?" || strings.ContainsAny(weekday, "Ll#")
}

// weekdayNumber matches the number of a day in a day-of-week field, and not one after / or #.
var weekdayNumber = regexp.MustCompile(`(?:^|[,~-])([0-9]+)`)

// hasQuartzNumbers reports whether a day-of-week field gives days as numbers that Quartz has too. It has no day 0, so
// the author of a field with one counts as cron does.
func hasQuartzNumbers(field string) bool {
	matches := weekdayNumber.FindAllStringSubmatch(field, -1)
	for _, match := range matches {
		if day, _ := strconv.Atoi(match[1]); day == 0 {
			return false
		}
	}
	return len(matches) > 0
}
