package backup

import (
	"fmt"
	"time"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

// printStreamAges adds the age of the streams to a status.
func printStreamAges(t *output.Table, ages *api.StreamAges) {
	if ages.AsOf.IsZero() {
		t.Row("streams", "in no full backup")
		return
	}

	t.Row("streams as of", timeAndAge(ages.AsOf))
	for _, stream := range ages.Older {
		t.Row("older stream", stream.Name+" as of "+timeAndAge(stream.AsOf))
	}
	for _, stream := range ages.Missing {
		t.Row("missing stream", stream)
	}
}

func timeAndAge(t time.Time) string {
	return fmt.Sprintf("%s (%s ago)", backuprepo.FormatTime(t), time.Since(t).Round(time.Second))
}
