package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

// maxNames is how many streams a message names.
const maxNames = 10

// DescribeStreams says in sentences how old the streams are.
func DescribeStreams(ages *api.StreamAges, now time.Time) []string {
	if ages.AsOf.IsZero() {
		return []string{"No full backup with the JetStream streams is at hand, so they are lost."}
	}
	all := "JetStream streams return to the full backup of " + formatAge(ages.AsOf, now) + "."
	return append([]string{all}, describeExceptions(ages, now)...)
}

// DescribeEventLogs follows DescribeStreams, for a number of event logs that the continuous backup has.
func DescribeEventLogs(count int) []string {
	if count == 0 {
		return nil
	}
	return []string{"That does not apply to the messages of event logs, which return to the same moment as keys."}
}

// describeExceptions names the streams that are older than the others, or missing.
func describeExceptions(ages *api.StreamAges, now time.Time) (sentences []string) {
	var times []time.Time
	names := map[int64][]string{}
	for _, stream := range ages.Older {
		times = append(times, stream.AsOf)
		names[stream.AsOf.UnixNano()] = append(names[stream.AsOf.UnixNano()], stream.Name)
	}
	slices.SortFunc(times, time.Time.Compare)
	for _, t := range slices.CompactFunc(times, time.Time.Equal) {
		sentences = append(sentences, fmt.Sprintf("These streams return to the earlier full backup of %s: %s.", formatAge(t, now), firstOf(names[t.UnixNano()])))
	}

	if len(ages.Missing) > 0 {
		sentences = append(sentences, "These streams have no usable copy, and are lost: "+firstOf(ages.Missing)+".")
	}
	return sentences
}

// withMissing returns a copy of ages in which more streams are missing.
func withMissing(ages *api.StreamAges, names []string) *api.StreamAges {
	isMissing := func(stream api.OlderStream) bool { return slices.Contains(names, stream.Name) }
	return &api.StreamAges{
		AsOf:    ages.AsOf,
		Older:   slices.DeleteFunc(slices.Clone(ages.Older), isMissing),
		Missing: slices.Concat(ages.Missing, names),
	}
}

// oldestOf returns the time of the oldest stream.
func oldestOf(ages *api.StreamAges) time.Time {
	oldest := ages.AsOf
	for _, stream := range ages.Older {
		if stream.AsOf.Before(oldest) {
			oldest = stream.AsOf
		}
	}
	return oldest
}

func formatAge(t, now time.Time) string {
	return fmt.Sprintf("%s (%s old)", backuprepo.FormatTime(t), max(now.Sub(t), 0).Round(time.Second))
}

func firstOf(names []string) string {
	if len(names) <= maxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}
