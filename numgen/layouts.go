package numgen

import (
	"strings"
	"time"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
)

// warningYears is how long before its time bits run out a generator has a warning. Its layout cannot change.
const warningYears = 10

// withWarning marks a generator whose layout ends soon, or can be mistaken for Sonyflake's. It adds that to the
// given warnings.
func withWarning(g api.Generator, now time.Time, warnings ...string) api.Generator {
	if day, ends := endsBefore(&g, now.AddDate(warningYears, 0, 0)); ends {
		warnings = append(warnings, "its time bits end on "+day+", and it issues no IDs after that; replace it with a generator that lasts longer")
	}
	if l, err := g.Options.Layout(g.Behind(), 0); err == nil && isSonyflake(l) {
		warnings = append(warnings, "it has Sonyflake's split of bits, but is not compatible: "+sonyflakeDiffers)
	}

	g.Warning = strings.Join(warnings, "; ")
	return g
}

// endsBefore returns the day on which a generator's time bits run out, if that is before the deadline.
func endsBefore(g *api.Generator, deadline time.Time) (day string, ends bool) {
	l, err := g.Options.Layout(g.Behind(), 0)
	if err != nil || l.Kind != idgen.Snowflake || !endOf(l).Before(deadline) {
		return "", false
	}
	return endOf(l).Format(time.DateOnly), true
}

// endOf returns when the time bits of a snowflake layout run out.
func endOf(l idgen.Layout) time.Time { return time.UnixMilli(l.Epoch + 1<<l.TimeBits).UTC() }

// isSonyflake recognizes Sonyflake's widths: 39 bits of time, then 8 of sequence and 16 of machine ID. Users
// enter the last two by name or by position.
func isSonyflake(l idgen.Layout) bool {
	byName := l.WorkerBits == 16 && l.SlotBits == 8
	byPosition := l.WorkerBits == 8 && l.SlotBits == 16
	return l.TimeBits == 39 && (byName || byPosition)
}

const sonyflakeDiffers = "Sonyflake counts units of 10 ms and ends in the machine ID, whereas a snowflake counts milliseconds and ends in the sequence"
