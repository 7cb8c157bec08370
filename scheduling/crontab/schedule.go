package crontab

import (
	"slices"
	"strconv"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/services/errs"
)

// field describes one of the five time fields of a crontab line. It has size values, starting at first.
type field struct {
	first, size int
	names       string // names of the values, starting at first
}

const dayOfMonth, dayOfWeek = 2, 4

var fields = [5]field{
	{0, 60, ""},
	{0, 24, ""},
	{1, 31, ""},
	{1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"},
	{0, 7, "sun mon tue wed thu fri sat"},
}

// Schedule converts the time fields of a crontab line to an equivalent schedule. It rewrites the two
// forms that NekoQ interprets differently from cron: steps larger than their field, which NekoQ rejects,
// and backward ranges, which wrap around in NekoQ and are empty in cron.
func Schedule(cron, zone string) (*api.Schedule, error) {
	if words := strings.Fields(cron); len(words) == len(fields) {
		for i := range words {
			words[i] = rewriteField(i, words[i])
		}

		// If neither day field starts with a star, matching either one is enough. So if one is empty, the
		// other alone decides.
		if days, weekdays := &words[dayOfMonth], &words[dayOfWeek]; *days == "" && isRestricted(*weekdays) {
			*days = "*"
		} else if *weekdays == "" && isRestricted(*days) {
			*weekdays = "*"
		}
		if slices.Contains(words, "") {
			return nil, errs.New(errs.InvalidArgument,
				"cron: %q never matches: in a crontab a backward range such as 22-4 is empty; write 22-23,0-4", cron)
		}
		cron = strings.Join(words, " ")
	}

	if _, err := schedule.Parse(schedule.Spec{Cron: cron, Zone: zone}); err != nil {
		return nil, err
	}
	return &api.Schedule{Cron: cron, Zone: zone}, nil
}

func isRestricted(word string) bool { return word != "" && word[0] != '*' }

// rewriteField caps oversized steps and drops backward ranges. It returns "" if the field matches
// nothing. Invalid items are left for schedule.Parse to reject.
func rewriteField(index int, word string) string {
	f := fields[index]
	var items []string
	for item := range strings.SplitSeq(word, ",") {
		span, stepText, hasStep := strings.Cut(item, "/")
		if step, err := strconv.Atoi(stepText); err == nil && step > f.size {
			item = span + "/" + strconv.Itoa(f.size) // either step matches only the first value
		}

		low, high, _ := strings.Cut(span, "-")
		from, fromOK := f.parseValue(low)
		to, toOK := f.parseValue(high)
		endsOnSunday := index == dayOfWeek && to == 0 && !hasStep
		if !fromOK || !toOK || from <= to || endsOnSunday {
			items = append(items, item)
		}
	}
	return strings.Join(items, ",")
}

func (f field) parseValue(text string) (int, bool) {
	if i := slices.Index(strings.Fields(f.names), strings.ToLower(text)); i >= 0 {
		return f.first + i, true
	}
	n, err := strconv.Atoi(text)
	return n, err == nil
}
