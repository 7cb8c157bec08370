package release_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// A test of package configs proves that this file lists the settings of the code.
const settingsFile = "docs/reference/settings.md"

func TestSettingsOfTheReleaseRemain(t *testing.T) {
	old, now := readBoth(t, settingsFile)
	require.Greater(t, len(settings(old)), 250)
	requireNone(t, brokenSettings(t, old, now))
}

func TestSettingCheckFails(t *testing.T) {
	const old = "| `http.listen` | string | `\":9310\"` | Address. |\n| `http.max` | integer | `10` | Limit. |\n"
	checkEdits(t, old, brokenSettings, []edit{
		{"http.max", "http.limit", "http.max"},
		{"integer", "duration", "http.max"},
		{"9310", "9320", "http.listen"},
		{"`10`", "`20`", ""},
		{"Limit.", "Maximum.", ""},
	})
}

func brokenSettings(_ *testing.T, old, now string) []string {
	return missing(settings(old), settings(now))
}

var settingRow = regexp.MustCompile("(?m)^\\| `([\\w.]+)` \\| ([a-z ]+) \\| (.*?) \\|")

// settings lists the keys of the reference with their types and defaults. Sizes and times may be tuned,
// so their defaults are left out.
func settings(reference string) (all []string) {
	for _, row := range settingRow.FindAllStringSubmatch(reference, -1) {
		key, kind, value := row[1], row[2], row[3]
		setting := "setting " + key + " of type " + kind
		if kind != "integer" && kind != "float" && kind != "duration" {
			setting += " with the default " + value
		}
		all = append(all, setting)
	}
	return all
}
