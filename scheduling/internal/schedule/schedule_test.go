package schedule

import (
	"errors"
	"math/bits"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"nekoq/services/errs"
)

// at reads a time as the ledger shows it.
func at(t testing.TB, text string) time.Time {
	t.Helper()
	got, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func parse(t testing.TB, spec Spec) *Schedule {
	t.Helper()
	s, err := Parse(spec)
	if err != nil {
		t.Fatalf("%+v: %v", spec, err)
	}
	return s
}

// The cases cover mistakes that other schedulers made on and around clock changes.
func TestDueTimes(t *testing.T) {
	cases := []struct {
		name, cron, zone, after string
		want                    []string // "~" marks what the clock change moved
	}{
		{"a time that the jump leaves out", "30 2 * * *", "Europe/Berlin", "2027-03-27T12:00:00+01:00", []string{"~2027-03-28T03:00:00+02:00", "2027-03-29T02:30:00+02:00"}},
		{"a repeated time", "0 2 * * *", "Europe/Berlin", "2027-10-30T12:00:00+02:00", []string{"2027-10-31T02:00:00+02:00", "2027-11-01T02:00:00+01:00"}},
		{
			"every hour through the repeated one", "0 * * * *", "Europe/Berlin", "2027-10-31T00:30:00+02:00",
			[]string{"2027-10-31T01:00:00+02:00", "2027-10-31T02:00:00+02:00", "2027-10-31T02:00:00+01:00", "2027-10-31T03:00:00+01:00", "2027-10-31T04:00:00+01:00"},
		},
		{"once at the change in New York", "30 2 * * *", "America/New_York", "2027-03-13T12:00:00-05:00", []string{"~2027-03-14T03:00:00-04:00", "2027-03-15T02:30:00-04:00"}},
		{"asked within the second copy", "30 1 * * *", "America/New_York", "2027-11-07T01:10:00-05:00", []string{"2027-11-08T01:30:00-05:00"}},
		{"several left out times together once", "*/15 2 * * *", "Europe/Berlin", "2027-03-28T00:00:00+01:00", []string{"~2027-03-28T03:00:00+02:00", "2027-03-29T02:00:00+02:00"}},
		{"left out times meet one that exists", "*/30 2-3 * * *", "Europe/Berlin", "2027-03-28T00:00:00+01:00", []string{"~2027-03-28T03:00:00+02:00", "2027-03-28T03:30:00+02:00", "2027-03-29T02:00:00+02:00"}},
		{"a change of half an hour", "0 3 * * *", "Australia/Lord_Howe", "2027-10-02T12:00:00+10:30", []string{"2027-10-03T03:00:00+11:00", "2027-10-04T03:00:00+11:00"}},
		{"half an hour left out", "15 2 * * *", "Australia/Lord_Howe", "2027-10-02T12:00:00+10:30", []string{"~2027-10-03T02:30:00+11:00", "2027-10-04T02:15:00+11:00"}},
		{"no midnight in Cairo", "0 0 * * *", "Africa/Cairo", "2027-04-29T12:00:00+02:00", []string{"~2027-04-30T01:00:00+03:00", "2027-05-01T00:00:00+03:00"}},
		{"no midnight in Santiago", "0 0 * * *", "America/Santiago", "2027-09-04T12:00:00-04:00", []string{"~2027-09-05T01:00:00-03:00", "2027-09-06T00:00:00-03:00"}},
		{"one o'clock after a missing midnight", "0 1 4 11 *", "America/Sao_Paulo", "2018-11-03T23:00:00-03:00", []string{"2018-11-04T01:00:00-02:00", "2019-11-04T01:00:00-03:00"}},
		{"a day that did not exist", "0 9 30 12 *", "Pacific/Apia", "2011-12-28T00:00:00-10:00", []string{"~2011-12-31T00:00:00+14:00", "2012-12-30T09:00:00+14:00"}},
		{"29 February", "0 0 29 2 *", "", "2027-01-01T00:00:00Z", []string{"2028-02-29T00:00:00Z", "2032-02-29T00:00:00Z"}},
		{"29 February over a century without one", "0 0 29 2 *", "", "2096-12-01T00:00:00Z", []string{"2104-02-29T00:00:00Z"}},
		{"a timer that is early", "0 9 * * *", "", "2027-01-01T08:59:59.999Z", []string{"2027-01-01T09:00:00Z", "2027-01-02T09:00:00Z"}},
		{"a leap second", "0 0 * * *", "", "2016-12-31T23:59:59Z", []string{"2017-01-01T00:00:00Z", "2017-01-02T00:00:00Z"}},
		{"the last day of a leap year far ahead", "30 23 31 12 *", "Europe/Berlin", "2048-12-31T12:00:00+01:00", []string{"2048-12-31T23:30:00+01:00", "2049-12-31T23:30:00+01:00"}},

		{"7 is Sunday", "0 0 * * 7", "", "2027-01-01T00:00:00Z", []string{"2027-01-03T00:00:00Z", "2027-01-10T00:00:00Z"}},
		{"a range up to 7", "0 0 * * 6-7", "", "2027-01-01T00:00:00Z", []string{"2027-01-02T00:00:00Z", "2027-01-03T00:00:00Z", "2027-01-09T00:00:00Z"}},
		{"a star with a step is and", "0 0 */2 * 1", "", "2027-01-01T00:00:00Z", []string{"2027-01-11T00:00:00Z", "2027-01-25T00:00:00Z", "2027-02-01T00:00:00Z"}},
		{"two given days are or", "0 0 1-2 * 1", "", "2027-02-01T00:00:00Z", []string{"2027-02-02T00:00:00Z", "2027-02-08T00:00:00Z"}},
		{"hours over midnight", "0 22-2/2 * * *", "", "2027-01-01T12:00:00Z", []string{"2027-01-01T22:00:00Z", "2027-01-02T00:00:00Z", "2027-01-02T02:00:00Z", "2027-01-02T22:00:00Z"}},
		{"days over the end of the week", "0 0 * * FRI-MON", "", "2027-01-04T00:00:00Z", []string{"2027-01-08T00:00:00Z", "2027-01-09T00:00:00Z", "2027-01-10T00:00:00Z", "2027-01-11T00:00:00Z", "2027-01-15T00:00:00Z"}},
		{"months over the end of the year", "0 0 1 NOV-JAN *", "", "2027-01-02T00:00:00Z", []string{"2027-11-01T00:00:00Z", "2027-12-01T00:00:00Z", "2028-01-01T00:00:00Z", "2028-11-01T00:00:00Z"}},
		{"the last day", "0 0 L * *", "", "2027-01-31T00:00:00Z", []string{"2027-02-28T00:00:00Z", "2027-03-31T00:00:00Z"}},
		{"before the last day", "0 0 L-2 * *", "", "2027-02-01T00:00:00Z", []string{"2027-02-26T00:00:00Z", "2027-03-29T00:00:00Z"}},
		{"the third Friday", "0 0 * * 5#3", "", "2027-01-01T00:00:00Z", []string{"2027-01-15T00:00:00Z", "2027-02-19T00:00:00Z"}},
		{"the last Friday", "0 0 * * FRIL", "", "2027-01-01T00:00:00Z", []string{"2027-01-29T00:00:00Z", "2027-02-26T00:00:00Z"}},
		{"the working day nearest to the 1st and the 15th", "0 0 1W,15W * *", "", "2027-05-01T00:00:00Z", []string{"2027-05-03T00:00:00Z", "2027-05-14T00:00:00Z", "2027-06-01T00:00:00Z"}},
		{"the last working day", "0 0 LW * *", "", "2027-01-30T00:00:00Z", []string{"2027-02-26T00:00:00Z", "2027-03-31T00:00:00Z", "2027-04-30T00:00:00Z"}},
		{"seconds", "*/20 59 23 31 12 ?", "", "2027-12-31T23:59:20Z", []string{"2027-12-31T23:59:40Z", "2028-12-31T23:59:00Z"}},
		{"a macro", "@weekly", "", "2027-01-01T00:00:00Z", []string{"2027-01-03T00:00:00Z"}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s, now := parse(t, Spec{Cron: c.cron, Zone: c.zone}), at(t, c.after)
			for _, want := range c.want {
				got, ok := s.Next(now)
				text, moved := strings.CutPrefix(want, "~")
				if !ok || !got.At.Equal(at(t, text)) || got.Moved != moved {
					t.Fatalf("after %v: %v moved %v, want %s", now, got.At.In(s.zone), got.Moved, want)
				}
				now = got.At
			}
		})
	}
}

// Intervals, single times and delays respect bounds and calendars.
func TestNonCronSchedules(t *testing.T) {
	made := at(t, "2027-03-01T10:00:00.5Z")
	cases := []struct {
		name  string
		spec  Spec
		after string
		want  []string
	}{
		{"an interval counts from the creation, whatever restarts", Spec{Every: 168 * time.Hour, Anchor: made}, "2027-03-14T00:00:00Z", []string{"2027-03-15T10:00:00.5Z", "2027-03-22T10:00:00.5Z"}},
		{"the creation itself is not due", Spec{Cron: "@every 1h30m", Anchor: made}, "2027-03-01T10:00:00.5Z", []string{"2027-03-01T11:30:00.5Z"}},
		{"a start to come is due", Spec{Every: time.Hour, Anchor: made}, "2027-01-01T00:00:00Z", []string{"2027-03-01T10:00:00.5Z", "2027-03-01T11:00:00.5Z"}},
		{"an interval without an anchor is on the hour", Spec{Every: 15 * time.Minute}, "2027-03-01T10:01:00Z", []string{"2027-03-01T10:15:00Z"}},
		{"once", Spec{At: made}, "2027-01-01T00:00:00Z", []string{"2027-03-01T10:00:00.5Z", ""}},
		{"after the end of a run", Spec{AfterEnd: time.Minute}, "2027-03-01T10:00:00Z", []string{"2027-03-01T10:01:00Z"}},
		{
			"start and end",
			Spec{Cron: "0 9 * * *", Start: at(t, "2027-03-01T09:00:00Z"), End: at(t, "2027-03-02T09:00:00Z")},
			"2027-01-01T00:00:00Z",
			[]string{"2027-03-01T09:00:00Z", "2027-03-02T09:00:00Z", ""},
		},
		{
			"without weekends and holidays",
			Spec{Cron: "0 9 * * *", Exclude: []Calendar{{Days: []string{"sat/sun"}}, {Days: []string{"12-24/12-26", "2027-12-27"}}}},
			"2027-12-23T09:00:00Z",
			[]string{"2027-12-28T09:00:00Z"},
		},
		{
			"only on some days",
			Spec{Every: time.Second, Include: []Calendar{{Days: []string{"2027-05-17/2027-05-18"}}}, Zone: "Europe/Berlin"},
			"2027-01-01T00:00:00Z",
			[]string{"2027-05-17T00:00:00+02:00", "2027-05-17T00:00:01+02:00"},
		},
		{
			"a delay into a holiday",
			Spec{AfterEnd: time.Hour, Exclude: []Calendar{{Days: []string{"12-31/01-01"}}}},
			"2027-12-30T23:30:00Z",
			[]string{"2028-01-02T00:00:00Z"},
		},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s, now := parse(t, c.spec), at(t, c.after)
			for _, want := range c.want {
				got, ok := s.Next(now)
				if want == "" {
					if ok {
						t.Fatalf("due at %v, want never again", got.At)
					}
					return
				}
				if !ok || !got.At.Equal(at(t, want)) {
					t.Fatalf("after %v: %v %v, want %s", now, got.At, ok, want)
				}
				now = got.At
			}
		})
	}
}

// Errors say what is wrong and where. Some of these expressions make other libraries panic, run every
// second or never return.
func TestInvalidSchedulesAreRejected(t *testing.T) {
	cases := []struct {
		spec   Spec
		says   string
		offset int // of the part in the text; -1 for none
	}{
		{Spec{}, "exactly one", -1},
		{Spec{Cron: "* * * * *", Every: time.Minute}, "exactly one", -1},
		{Spec{Cron: "TZ=UTC"}, "zone field", -1},
		{Spec{Cron: "CRON_TZ=Local * * * * *"}, "zone field", -1},
		{Spec{Cron: "* * * *"}, "got 4", -1},
		{Spec{Cron: ", * * * *"}, `nothing at character 1, the minute`, 0},
		{Spec{Cron: "0  9,25 * * *"}, `"25" at character 6, the hour`, 5},
		{Spec{Cron: "0 9 * 13 *"}, "JAN to DEC", 6},
		{Spec{Cron: "0 9 0 * *"}, "day of the month", 4},
		{Spec{Cron: "*/90 * * * *"}, "a step from 1 to 60", 0},
		{Spec{Cron: "*/0 * * * *"}, "a step from 1 to 60", 0},
		{Spec{Cron: "*-5 * * * *"}, "minute", 0},
		{Spec{Cron: "0 0 * * MON#6"}, "1 to 5", 8},
		{Spec{Cron: "0 0 * * L"}, "FRIL", 8},
		{Spec{Cron: "0 0 40W * *"}, "working day", 4},
		{Spec{Cron: "0 0 99-3 * *"}, "day of the month", 4},
		{Spec{Cron: "@reboot"}, "@daily", -1},
		{Spec{Cron: "@every -5m"}, "1s to", -1},
		{Spec{Cron: "@every 100ms"}, "1s to", -1},
		{Spec{Cron: "@every soon"}, "duration", -1},
		{Spec{Every: time.Millisecond}, "1s to", -1},
		{Spec{Cron: "0 0 31 4 *"}, "never matches", -1},
		{Spec{Cron: "0 0 30 2 *"}, "never matches", -1},
		{Spec{Cron: "0 0 25 12 *", Exclude: []Calendar{{Days: []string{"12-25"}}}}, "never matches", -1},
		{Spec{Every: 168 * time.Hour, Exclude: []Calendar{{Days: []string{"mon"}}}}, "never matches", -1},
		{Spec{Cron: "* * * * *", Zone: "Europe/Atlantis"}, "Europe/Berlin", -1},
		{Spec{Cron: "* * * * *", Zone: "Local"}, "Europe/Berlin", -1},
		{Spec{Cron: "* * * * *", Jitter: -1}, "jitter", -1},
		{Spec{Cron: "* * * * *", Exclude: []Calendar{{Days: []string{"sat", "02-30"}}}}, "exclude[0].days[1]", -1},
		{Spec{Cron: "* * * * *", Include: []Calendar{{Days: []string{"2027-05-02/2027-05-01"}}}}, "include[0].days[0]", -1},
		{Spec{Cron: strings.Repeat("0,", 1000) + "0 * * * *"}, "1024 bytes", -1},
	}
	for _, c := range cases {
		_, err := Parse(c.spec)
		var refused *errs.Error
		if !errors.As(err, &refused) || refused.Code != errs.InvalidArgument || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: %v, want invalid_argument with %q", c.spec, err, c.says)
			continue
		}
		if pos, ok := errors.AsType[*PositionError](err); ok != (c.offset >= 0) || (ok && pos.Offset != c.offset) {
			t.Errorf("%+v: position %v, want %d", c.spec, pos, c.offset)
		}
	}
}

// Each job gets a stable value for ~ and jitter, and a thousand jobs cover the whole range.
func TestSpread(t *testing.T) {
	start := at(t, "2027-01-01T00:00:00Z")
	var minutes uint64
	for i := range 1000 {
		spec := Spec{Cron: "~ 3 ~ * *", Jitter: 10 * time.Second, Seed: "shop/job" + string(rune('a'+i%26)) + string(rune('a'+i/26))}
		due, ok := parse(t, spec).Next(start)
		again, _ := parse(t, spec).Next(start)
		if !ok || due != again || due.At.Hour() != 3 || due.At.Day() > 28 {
			t.Fatalf("%s: %v, then %v", spec.Seed, due, again)
		}
		minutes |= 1 << due.At.Minute()
	}
	if n := bits.OnesCount64(minutes); n != 60 {
		t.Errorf("1,000 jobs run in %d minutes of the hour, want all 60", n)
	}

	s := parse(t, Spec{Cron: "~/15 * * * *", Seed: "a"})
	first, _ := s.Next(start)
	if second, _ := s.Next(first.At); second.At.Sub(first.At) != 15*time.Minute {
		t.Errorf("~/15 comes at %v and %v", first.At, second.At)
	}
}

// Around clock changes, Next agrees with checking the local time minute by minute.
func TestNextMatchesMinuteByMinuteScan(t *testing.T) {
	changes := []struct{ zone, day string }{
		{"Europe/Berlin", "2027-03-28"},
		{"Europe/Berlin", "2027-10-31"},
		{"America/New_York", "2027-03-14"},
		{"America/New_York", "2027-11-07"},
		{"Australia/Lord_Howe", "2027-04-04"},
		{"Australia/Lord_Howe", "2027-10-03"},
		{"Africa/Cairo", "2027-04-30"},
		{"Africa/Cairo", "2027-10-29"},
		{"America/Santiago", "2027-04-04"},
		{"America/Santiago", "2027-09-05"},
		{"America/Sao_Paulo", "2018-11-04"},
		{"America/Sao_Paulo", "2018-02-18"},
		{"Pacific/Apia", "2011-12-30"},
		{"Africa/Casablanca", "2027-02-07"},
		{"Asia/Kathmandu", "2027-01-01"},
		{"America/New_York", "2060-03-14"},
	}
	rapid.Check(t, func(t *rapid.T) {
		change := rapid.SampledFrom(changes).Draw(t, "change")
		spec := Spec{Zone: change.zone, Cron: strings.Join([]string{
			rapid.SampledFrom([]string{"*", "0", "30", "59", "*/15", "*/7", "10-40/3", "5,35"}).Draw(t, "minute"),
			rapid.SampledFrom([]string{"*", "0", "1", "2", "3", "23", "*/2", "0-3", "22-2", "1,3"}).Draw(t, "hour"),
			rapid.SampledFrom([]string{"*", "*/2", "L", "28-4", "30,31"}).Draw(t, "date"),
			"*",
			rapid.SampledFrom([]string{"*", "SUN", "FRI-MON"}).Draw(t, "weekday"),
		}, " ")}
		s, err := Parse(spec)
		if err != nil {
			t.Fatal(err)
		}

		day, _ := time.ParseInLocation(time.DateOnly, change.day, s.zone)
		from := day.Add(-time.Duration(rapid.IntRange(1, 30*60).Draw(t, "minutes before")) * time.Minute)
		until := day.Add(48 * time.Hour)
		want := watchTheClock(s, from, until)

		for now := from; ; {
			got, ok := s.Next(now)
			if !ok || !got.At.After(now) {
				t.Fatalf("after %v: %v %v", now, got.At, ok)
			}
			if got.At.After(until) {
				if len(want) > 0 {
					t.Fatalf("%q in %s after %v: %v, want %v", spec.Cron, spec.Zone, now, got.At.In(s.zone), want[0])
				}
				return
			}
			if len(want) == 0 || !got.At.Equal(want[0]) {
				t.Fatalf("%q in %s after %v: %v, want %v", spec.Cron, spec.Zone, now, got.At.In(s.zone), want)
			}
			want, now = want[1:], got.At
		}
	})
}

// watchTheClock looks at each minute from two days before on, and remembers which wall
// times it has seen or seen jumped over.
func watchTheClock(s *Schedule, from, until time.Time) []time.Time {
	fits := func(wall time.Time) bool {
		_, month, date := wall.Date()
		return s.cron.month&(1<<month) != 0 && s.cron.days.inMonth(wall.Year(), month)&(1<<date) != 0 &&
			s.cron.hour&(1<<wall.Hour()) != 0 && s.cron.minute&(1<<wall.Minute()) != 0
	}

	var due []time.Time
	var latest time.Time
	for now := from.Add(-48 * time.Hour).Truncate(time.Minute); !now.After(until); now = now.Add(time.Minute) {
		local := now.In(s.zone)
		wall := time.Date(local.Year(), local.Month(), local.Day(), local.Hour(), local.Minute(), 0, 0, time.UTC)

		hit := s.cron.hour == everyHour && fits(wall)
		if s.cron.hour != everyHour && !latest.IsZero() {
			for passed := latest.Add(time.Minute); !passed.After(wall); passed = passed.Add(time.Minute) {
				hit = hit || fits(passed)
			}
		}
		if wall.After(latest) {
			latest = wall
		}
		if hit && now.After(from) {
			due = append(due, now)
		}
	}
	return due
}

func TestDescribe(t *testing.T) {
	cases := []struct {
		spec   Spec
		en, zh string
	}{
		{Spec{Cron: "* * * * *"}, "Every minute (UTC time)", "每分钟（UTC 时间）"},
		{Spec{Cron: "*/15 9-17 * * MON-FRI", Zone: "Europe/Berlin"}, "Every 15 minutes from 09:00 to 17:59 on Monday to Friday (Europe/Berlin time)", "每周一至周五 09:00至17:59 每 15 分钟（Europe/Berlin 时间）"},
		{Spec{Cron: "30 9 * * *"}, "At 09:30 every day (UTC time)", "每天 09:30（UTC 时间）"},
		{Spec{Cron: "0 9,18 1 1,7 *"}, "At 09:00 and 18:00 on day 1 of the month in January and July (UTC time)", "每月 1 日 09:00、18:00（仅 1 月、7 月）（UTC 时间）"},
		{Spec{Cron: "0 0 1-7 * 1"}, "At 00:00 on day 1 to 7 of the month, and also on Monday (UTC time)", ""},
		{Spec{Cron: "0 0 */2 * 1"}, "At 00:00 on Monday if it is day 1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, 27, 29 and 31 of the month (UTC time)", ""},
		{Spec{Cron: "0 0 LW * FRI#3"}, "At 00:00 on the last working day of the month, and also on the third Friday of the month (UTC time)", ""},
		{Spec{Cron: "0 * * * *"}, "Every hour (UTC time)", "每小时（UTC 时间）"},
		{Spec{Cron: "30 */2 * * *"}, "Every 2 hours at minute 30 (UTC time)", ""},
		{Spec{Cron: "15 8-18 * * *"}, "Every hour from 08:15 to 18:15 (UTC time)", ""},
		{Spec{Cron: "1,7,20 * * * *"}, "At minute 1, 7 and 20 of every hour (UTC time)", "每小时的第 1、7、20 分（UTC 时间）"},
		{Spec{Cron: "*/10 * * * * *"}, "Every 10 seconds (UTC time)", ""},
		{Spec{Cron: "5,9 30 22-2 * * *"}, "At second 5 and 9 of minute 30 from 22:00 to 02:59 (UTC time)", ""},
		{Spec{Every: time.Minute}, "Every minute", "每 1 分钟"},
		{Spec{Every: 26 * time.Hour, Exclude: []Calendar{{Name: "holidays", Days: []string{"12-25"}}}}, "Every 1 day 2 hours, except on holidays", "每 1 天 2 小时，holidays除外"},
		{Spec{AfterEnd: time.Minute}, "1 minute after the previous run ends", "上次运行结束后 1 分钟"},
		{Spec{At: at(t, "2027-05-01T10:00:00Z"), Zone: "Asia/Shanghai"}, "Once, on 2027-05-01 18:00:00 CST", "一次，2027-05-01 18:00:00 CST"},
	}
	for _, c := range cases {
		s := parse(t, c.spec)
		if got := s.Describe("en"); got != c.en {
			t.Errorf("%+v:\n  %s, want\n  %s", c.spec, got, c.en)
		}
		if got := s.Describe("zh-CN"); c.zh != "" && got != c.zh {
			t.Errorf("%+v:\n  %s, want\n  %s", c.spec, got, c.zh)
		}
	}
}

// Any input is either rejected, or has a later next time and a description in both languages.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"* * * * *", "*/5 9-17 * * MON-FRI", "0 0 L-3,15W * 5#3", "~ ~/3 ~ * *", "@every 5m", "TZ=UTC", ", * * * *", "0 0 30 2 *", "59 59 23 31 12 7", "0 0 29 2 MON",
	} {
		f.Add(text, "Europe/Berlin", int64(1806192000))
	}
	f.Fuzz(func(t *testing.T, text, zone string, now int64) {
		s, err := Parse(Spec{Cron: text, Zone: zone, Seed: "a"})
		if err != nil {
			var refused *errs.Error
			if !errors.As(err, &refused) {
				t.Fatalf("%q: %v is no *errs.Error", text, err)
			}
			return
		}

		after := time.Unix(now%(1<<33), 0)
		if due, ok := s.Next(after); ok && !due.At.After(after) {
			t.Fatalf("%q in %s after %v: %v", text, zone, after, due.At)
		}
		for _, lang := range []string{"en", "zh"} {
			if words := s.Describe(lang); strings.Contains(words, "%!") || len(words) < 4 {
				t.Fatalf("%q: %s", text, words)
			}
		}
	})
}

func BenchmarkNext(b *testing.B) {
	for _, c := range []struct{ name, cron, zone string }{
		{"minutes", "*/5 * * * *", "Europe/Berlin"}, {"daily", "30 2 * * *", "Europe/Berlin"}, {"monthly", "0 9 L * *", "UTC"}, {"leap day", "0 0 29 2 *", "UTC"},
	} {
		b.Run(c.name, func(b *testing.B) {
			s, now := parse(b, Spec{Cron: c.cron, Zone: c.zone}), at(b, "2027-01-01T00:00:00Z")
			b.ReportAllocs()
			for b.Loop() {
				if due, _ := s.Next(now); due.At.IsZero() {
					b.Fatal("never due")
				}
			}
		})
	}
}

func BenchmarkParse(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		parse(b, Spec{Cron: "*/5 9-17 * * MON-FRI", Zone: "Europe/Berlin"})
	}
}

func TestZonesAreCachedOnlyByTheirPlainNames(t *testing.T) {
	for name, wantCached := range map[string]bool{"Europe/Berlin": true, "Europe//Berlin": false, "./Europe/Berlin": false} {
		_, _ = LoadZone(name) // the other names are valid only where the system has zone files
		if _, cached := zoneCache.Load(name); cached != wantCached {
			t.Errorf("%s: cached is %v, want %v", name, cached, wantCached)
		}
	}
}
