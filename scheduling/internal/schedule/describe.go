package schedule

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// Describe returns a human-readable description of the schedule: in Chinese if lang starts with "zh", and
// otherwise in English.
func (s *Schedule) Describe(lang string) string {
	desc := newDescriber(lang)

	var text string
	switch s.kind {
	case byInterval:
		text = desc.sprintf("every %s", desc.duration(s.step))
		if strings.Count(text, " ") == 2 {
			text = strings.Replace(text, "every 1 ", "every ", 1)
		}
	case byDelay:
		text = desc.sprintf("%s after the previous run ends", desc.duration(s.step))
	case byDate:
		text = desc.sprintf("once, on %s", s.formatTime(s.first))
	default:
		text = desc.cron(&s.cron)
	}

	text += desc.calendars("except on %s", s.exclude) + desc.calendars("only on %s", s.include)
	if !s.start.IsZero() {
		text += desc.sprintf(", from %s", s.formatTime(s.start))
	}
	if !s.end.IsZero() {
		text += desc.sprintf(", until %s", s.formatTime(s.end))
	}
	if s.jitterOffset > 0 {
		text += desc.sprintf(", delayed by %s to spread the load", desc.duration(s.jitterOffset))
	}
	if s.kind == byCron {
		text += desc.sprintf(" (%s time)", s.zone.String())
	}
	if desc.zh {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func (s *Schedule) formatTime(t time.Time) string {
	return t.In(s.zone).Format("2006-01-02 15:04:05 MST")
}

// describer builds the phrases of a description in English or Chinese.
type describer struct{ zh bool }

func newDescriber(lang string) *describer {
	return &describer{zh: strings.HasPrefix(strings.ToLower(lang), "zh")}
}

var chineseFormats = map[string]string{
	"every %s":                           "每 %s",
	"%s after the previous run ends":     "上次运行结束后 %s",
	"once, on %s":                        "一次，%s",
	"except on %s":                       "%s除外",
	"only on %s":                         "仅在 %s",
	", from %s":                          "，从 %s 开始",
	", until %s":                         "，到 %s 为止",
	", delayed by %s to spread the load": "，为分散负载推迟 %s",
	" (%s time)":                         "（%s 时间）",
	"%d more":                            "另外 %d 项",

	"%s every day":                        "每天 %s",
	"at %s":                               "%s",
	"every hour":                          "每小时",
	"every hour at minute %d":             "每小时的第 %d 分",
	"every %d hours":                      "每 %d 小时",
	"every %d hours at minute %d":         "每 %d 小时的第 %d 分",
	"every hour from %s to %s":            "%s至%s 每小时",
	"every minute":                        "每分钟",
	"every %d minutes":                    "每 %d 分钟",
	"minute %s":                           "第 %s 分",
	"every second":                        "每秒",
	"every %d seconds":                    "每 %d 秒",
	"second %s":                           "第 %s 秒",
	"%s of %s":                            "%[2]s的%[1]s",
	"%s of every minute":                  "每分钟的%s",
	"%s of every hour":                    "每小时的%s",
	"%s from %s":                          "%[2]s %[1]s",
	"%s to %s":                            "%s至%s",
	"%s during hours %s":                  "%[2]s 点%[1]s",
	"%s on %s":                            "%[2]s %[1]s",
	"%s in %s":                            "%[1]s（仅 %[2]s）",
	"day %s of the month":                 "每月 %s 日",
	"the last day of the month":           "每月最后一天",
	"%d days before the end of the month": "每月最后一天之前第 %d 天",
	"the last working day of the month":   "每月最后一个工作日",
	"the working day nearest to day %d":   "离每月 %d 日最近的工作日",
	"the %s %s of the month":              "每月%s%s",
	"%s, and also on %s":                  "%s，以及%s",
	"%s if it is %s":                      "%[2]s，且为%[1]s",

	"the working day nearest to %d days before the end of the month": "离每月最后一天之前第 %d 天最近的工作日",

	", in %s":                        "，仅 %s 年",
	", every %d years from %d to %d": "，%[2]d 至 %[3]d 年每 %[1]d 年",
}

// sprintf translates an English format and applies it. Every format must have an entry in chineseFormats.
func (desc *describer) sprintf(format string, args ...any) string {
	if desc.zh {
		format = chineseFormats[format]
	}
	return fmt.Sprintf(format, args...)
}

// pick returns en or zh, depending on the language.
func (desc *describer) pick(en, zh string) string {
	if desc.zh {
		return zh
	}
	return en
}

// join formats a list as "a, b and c".
func (desc *describer) join(list []string) string {
	if len(list) < 2 {
		return strings.Join(list, "")
	}
	if desc.zh {
		return strings.Join(list, "、")
	}
	last := len(list) - 1
	return strings.Join(list[:last], ", ") + " and " + list[last]
}

// cron describes the times, days, months and years of an expression.
func (desc *describer) cron(c *cron) string {
	text, isTimeList := desc.timeOfDay(c)

	days := desc.days(&c.days)
	switch {
	case days != "":
		text = desc.sprintf("%s on %s", text, days)
	case isTimeList:
		text = desc.sprintf("%s every day", text)
	}
	if c.month != everyMinute.month {
		text = desc.sprintf("%s in %s", text, desc.ranges(c.month, 12, desc.month))
	}
	return text + desc.years(c.days.years)
}

// years describes the year field, as an addition to a description. It returns "" for every year.
func (desc *describer) years(y years) string {
	if y == nil {
		return ""
	}
	first, last := y[0], y[len(y)-1]
	step, even := y.evenStep()
	if even && step == 1 {
		return desc.sprintf(", in %s", desc.sprintf("%s to %s", strconv.Itoa(first), strconv.Itoa(last)))
	}
	if even {
		return desc.sprintf(", every %d years from %d to %d", step, first, last)
	}

	var list []string
	for _, year := range y {
		list = append(list, strconv.Itoa(year))
	}
	return desc.sprintf(", in %s", desc.join(list))
}

// timeOfDay describes the second, minute and hour fields. isTimeList reports whether the result lists
// individual times, such as "at 09:30".
func (desc *describer) timeOfDay(c *cron) (text string, isTimeList bool) {
	const allMinutes = 1<<60 - 1
	minutes, hours := bits.OnesCount64(c.minute), bits.OnesCount64(c.hour)
	minute := firstBit(c.minute)

	if bits.OnesCount64(c.second) > 1 {
		return desc.seconds(c, allMinutes), false
	}
	if hours*minutes <= 6 {
		return desc.sprintf("at %s", desc.join(clockTimes(c))), true
	}

	// With one run per matching hour, describe the pattern of the hours.
	if minutes == 1 && firstBit(c.second) == 0 {
		step, even := evenStep(c.hour, 24)
		switch first, last, ok := singleRange(c.hour, 24); {
		case hours == 24 && minute == 0:
			return desc.sprintf("every hour"), false
		case hours == 24:
			return desc.sprintf("every hour at minute %d", minute), false
		case even && minute == 0:
			return desc.sprintf("every %d hours", step), false
		case even:
			return desc.sprintf("every %d hours at minute %d", step, minute), false
		case ok:
			return desc.sprintf("every hour from %s to %s", formatClock(first, minute), formatClock(last, minute)), false
		}
	}

	text = desc.every(c.minute, "every minute", "every %d minutes", "minute %s")
	if c.minute != allMinutes && c.hour == everyHour {
		if _, even := evenStep(c.minute, 60); !even {
			text = desc.sprintf("%s of every hour", text)
		}
	}
	if second := firstBit(c.second); second != 0 {
		text = desc.sprintf("%s of %s", desc.sprintf("second %s", strconv.Itoa(second)), text)
	}
	return desc.withHours(desc.prefixAt(text), c.hour), false
}

// seconds is timeOfDay for an expression that matches several seconds of a minute.
func (desc *describer) seconds(c *cron, allMinutes uint64) string {
	text := desc.every(c.second, "every second", "every %d seconds", "second %s")
	_, even := evenStep(c.second, 60)

	switch {
	case c.minute != allMinutes:
		text = desc.sprintf("%s of %s", text, desc.every(c.minute, "every minute", "every %d minutes", "minute %s"))
	case !even:
		text = desc.sprintf("%s of every minute", text)
	}
	return desc.withHours(desc.prefixAt(text), c.hour)
}

// prefixAt turns an English phrase such as "minute 5" into "at minute 5".
func (desc *describer) prefixAt(text string) string {
	if desc.zh || strings.HasPrefix(text, "every ") {
		return text
	}
	return desc.sprintf("at %s", text)
}

// every describes a set of minutes or seconds. all, steps and list are the formats for the full set, for
// evenly spaced values and for any other set.
func (desc *describer) every(set uint64, all, steps, list string) string {
	if set == 1<<60-1 {
		return desc.sprintf(all)
	}
	if step, even := evenStep(set, 60); even {
		return desc.sprintf(steps, step)
	}
	return desc.sprintf(list, desc.ranges(set, 60, strconv.Itoa))
}

// withHours adds the matching hours to text, unless every hour matches.
func (desc *describer) withHours(text string, hours uint64) string {
	if hours == everyHour {
		return text
	}
	if first, last, ok := singleRange(hours, 24); ok {
		return desc.sprintf("%s from %s", text, desc.sprintf("%s to %s", formatClock(first, 0), formatClock(last, 59)))
	}
	return desc.sprintf("%s during hours %s", text, desc.ranges(hours, 24, strconv.Itoa))
}

// days describes the two day fields. It returns "" if they are unrestricted.
func (desc *describer) days(d *days) string {
	allDates := d.date == everyDate
	dates, weekdays := desc.dates(d), desc.weekdays(d)

	switch {
	case d.matchBoth && allDates && d.weekday == everyWeekday:
		return ""
	case d.matchBoth && allDates:
		return weekdays
	case d.matchBoth && d.weekday == everyWeekday:
		return dates
	case d.matchBoth:
		return desc.sprintf("%s if it is %s", weekdays, dates)
	}
	return desc.sprintf("%s, and also on %s", dates, weekdays)
}

func (desc *describer) dates(d *days) string {
	var list []string
	if d.date != 0 {
		list = append(list, desc.sprintf("day %s of the month", desc.ranges(uint64(d.date), 31, strconv.Itoa)))
	}
	for set := uint64(d.workday &^ 1); set != 0; set &= set - 1 {
		list = append(list, desc.sprintf("the working day nearest to day %d", firstBit(set)))
	}
	for set := uint64(d.fromLast &^ 1); set != 0; set &= set - 1 {
		list = append(list, desc.sprintf("%d days before the end of the month", firstBit(set)))
	}
	for set := uint64(d.workdayFromLast); set != 0; set &= set - 1 {
		list = append(list, desc.sprintf("the working day nearest to %d days before the end of the month", firstBit(set)))
	}
	if d.workday&1 != 0 {
		list = append(list, desc.sprintf("the last working day of the month"))
	}
	if d.fromLast&1 != 0 {
		list = append(list, desc.sprintf("the last day of the month"))
	}
	return desc.join(list)
}

func (desc *describer) weekdays(d *days) string {
	var list []string
	if d.weekday != 0 {
		list = append(list, desc.pick("", "每")+desc.ranges(uint64(d.weekday), 7, desc.weekday))
	}
	for weekday, set := range d.nth {
		for ; set != 0; set &= set - 1 {
			n := bits.TrailingZeros8(set)
			nth := desc.pick([]string{"last", "first", "second", "third", "fourth", "fifth"}[n], []string{
				"最后一个", "第一个", "第二个", "第三个", "第四个", "第五个",
			}[n])
			list = append(list, desc.sprintf("the %s %s of the month", nth, desc.weekday(weekday)))
		}
	}
	return desc.join(list)
}

func (desc *describer) weekday(n int) string {
	return desc.pick(time.Weekday(n%7).String(), []string{"周日", "周一", "周二", "周三", "周四", "周五", "周六"}[n%7])
}

func (desc *describer) month(n int) string {
	return desc.pick(time.Month(n).String(), strconv.Itoa(n)+" 月")
}

func (desc *describer) calendars(format string, list []Calendar) string {
	const maxListed = 4
	var names []string
	for _, c := range list {
		if c.Name != "" {
			names = append(names, c.Name)
		} else {
			names = append(names, c.Days...)
		}
	}

	if len(names) == 0 {
		return ""
	}
	if len(names) > maxListed {
		names = append(names[:maxListed], desc.sprintf("%d more", len(names)-maxListed))
	}
	return desc.pick(", ", "，") + desc.sprintf(format, desc.join(names))
}

// duration formats d in words, such as "1 hour 30 minutes".
func (desc *describer) duration(d time.Duration) string {
	var list []string
	add := func(amount float64, en, zh string) {
		if amount != 1 {
			en += "s"
		}
		if amount > 0 {
			list = append(list, strconv.FormatFloat(amount, 'f', -1, 64)+" "+desc.pick(en, zh))
		}
	}

	const day = 24 * time.Hour
	add(float64(d/day), "day", "天")
	add(float64(d%day/time.Hour), "hour", "小时")
	add(float64(d%time.Hour/time.Minute), "minute", "分钟")
	add((d % time.Minute).Seconds(), "second", "秒")
	return strings.Join(list, " ")
}

// ranges lists the values of a field that has size possible values, and collapses three or more
// consecutive ones into a range. Weeks begin on Monday.
func (desc *describer) ranges(set uint64, size int, name func(int) string) string {
	from := 0
	if size == 7 {
		set |= set & 1 << 7
	}
	if size == 7 || size == 12 || size == 31 {
		from = 1
	}

	var list []string
	for i := from; i < from+size; i++ {
		if set&(1<<i) == 0 {
			continue
		}
		last := i
		for last+1 < from+size && set&(1<<(last+1)) != 0 {
			last++
		}
		if last-i < 2 {
			list = append(list, name(i))
			continue
		}
		list = append(list, desc.sprintf("%s to %s", name(i), name(last)))
		i = last
	}
	return desc.join(list)
}

// clockTimes returns the matching times of day in order. c must match only one second per minute.
func clockTimes(c *cron) []string {
	var list []string
	for hours := c.hour; hours != 0; hours &= hours - 1 {
		for minutes := c.minute; minutes != 0; minutes &= minutes - 1 {
			text := formatClock(firstBit(hours), firstBit(minutes))
			if second := firstBit(c.second); second != 0 {
				text += fmt.Sprintf(":%02d", second)
			}
			list = append(list, text)
		}
	}
	return list
}

func formatClock(hour, minute int) string { return fmt.Sprintf("%02d:%02d", hour, minute) }

// evenStep reports whether set consists of all multiples of a step that divides size, so that the spacing
// stays even across the end of the minute, hour or day.
func evenStep(set uint64, size int) (step int, even bool) {
	rest := set &^ 1
	if set&1 == 0 || rest == 0 {
		return 0, false
	}

	step = firstBit(rest)
	var want uint64
	for i := 0; i < size; i += step {
		want |= 1 << i
	}
	return step, size%step == 0 && set == want
}

// singleRange reports whether set is one contiguous range, which may wrap around, and returns its ends.
func singleRange(set uint64, size int) (first, last int, ok bool) {
	for i := range size {
		before := (i + size - 1) % size
		if set&(1<<i) != 0 && set&(1<<before) == 0 {
			if ok {
				return 0, 0, false
			}
			first, ok = i, true
		}
		if set&(1<<i) == 0 && set&(1<<before) != 0 {
			last = before
		}
	}
	return first, last, ok
}
