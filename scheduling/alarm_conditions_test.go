package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
)

func TestMatchesNotice(t *testing.T) {
	const failed, late = table.TroubleFailed, table.TroubleLate
	twice := table.Alarm{Failures: 2}

	for name, c := range map[string]struct {
		alarm  table.Alarm
		notice table.Notice
		want   bool
	}{
		"below the threshold":        {twice, table.Notice{Trouble: failed, Failures: 1}, false},
		"at the threshold":           {twice, table.Notice{Trouble: failed, Failures: 2}, true},
		"above the threshold":        {twice, table.Notice{Trouble: failed, Failures: 3}, false},
		"lateness has no threshold":  {twice, table.Notice{Trouble: late}, true},
		"recovery, not reported":     {twice, table.Notice{Recovered: true, Trouble: failed, Failures: 1}, false},
		"recovery, reported":         {twice, table.Notice{Recovered: true, Trouble: failed, Failures: 3}, true},
		"recovery, reported as late": {twice, table.Notice{Recovered: true, Trouble: failed | late, Failures: 1}, true},
		"another condition":          {table.Alarm{On: failed}, table.Notice{Trouble: late}, false},
		"another area":               {table.Alarm{Area: "prod"}, table.Notice{Trouble: late, Area: "test"}, false},
		"a missing label":            {table.Alarm{Labels: map[string]string{"team": "shop"}}, table.Notice{Trouble: late}, false},
	} {
		require.Equal(t, c.want, matchesNotice(&c.alarm, &c.notice), name)
	}
}
