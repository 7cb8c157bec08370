package jobfile

import (
	"fmt"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// scalarDecoder returns the decoder for durations and times. zone is the job's schedule.zone field, or nil.
func scalarDecoder(zone *format.Node) bind.ScalarFunc {
	return func(to any, text, path string) (want string) {
		switch p := to.(type) {
		case *operation.Duration:
			*p, want = parseDuration(text, path)
		case *time.Time:
			*p, want = parseTime(text, zone)
		default:
			panic(fmt.Sprintf("jobfile: no decoder for %T", to))
		}
		return want
	}
}

// noTimeout is the spelling of api.NoTimeout in a file.
const noTimeout = "none"

// parseDuration parses the duration of the field at path. If text is invalid, want describes the expected
// value. Zero is rejected except for the jitter, because the server would replace it with the default.
func parseDuration(text, path string) (d operation.Duration, want string) {
	want = "a duration above 0, such as 30s, 15m or 24h"
	if path == "timeout" {
		if strings.EqualFold(text, noTimeout) {
			return api.NoTimeout, ""
		}
		want += ", or " + noTimeout
	}
	if d.UnmarshalText([]byte(text)) != nil || (d == 0 && path != "schedule.jitter") {
		return 0, want
	}
	return d, ""
}
