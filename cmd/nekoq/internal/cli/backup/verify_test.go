package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
)

func TestRequirements(t *testing.T) {
	start := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	end := start.Add(3 * time.Hour)
	file := func(age time.Duration, lacks ...string) *api.Checked {
		return &api.Checked{Manifest: api.Manifest{Taken: start.Add(-age)}, Incomplete: lacks}
	}
	url := func(age time.Duration) *api.Checked {
		c := file(24 * time.Hour)
		c.Periods = []api.Period{{To: start.Add(-48 * time.Hour)}, {To: start.Add(-age)}}
		return c
	}
	hour := requirements{maxAge: maxAge(time.Hour)}

	for name, c := range map[string]struct {
		required requirements
		backup   *api.Checked
		want     string
	}{
		"any age":                   {requirements{}, file(1000 * time.Hour), ""},
		"a file at the limit":       {hour, file(time.Hour), ""},
		"an old file":               {hour, file(2 * time.Hour), "2h0m0s ago, and --max-age is 1h0m0s"},
		"a current log":             {hour, url(time.Second), ""},
		"a log that has stopped":    {hour, url(2 * time.Hour), "too old"},
		"uploaded while verifying":  {hour, url(-time.Hour), ""},
		"dated by a wrong clock":    {hour, url(-4 * time.Hour), "in the future"},
		"incomplete":                {hour, file(0, "the orders"), "it lacks the orders; to accept that, use --allow-incomplete"},
		"incomplete, which is fine": {requirements{allowIncomplete: true}, file(0, "the orders"), ""},
	} {
		err := c.required.check(c.backup, start, end)
		if c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}
