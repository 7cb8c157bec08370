package upload

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/testkit/virtual"
)

type (
	bases = []backuprepo.Base
	runs  = backuprepo.Runs
)

func TestWhenAFullBackupIsTaken(t *testing.T) {
	due := virtual.Start
	now := due.Add(time.Hour)
	for name, c := range map[string]struct {
		bases bases
		runs  runs
		lost  backuprepo.Base
		end   uint64
		want  fullTask
	}{
		"an empty store":        {want: takeAny},
		"on schedule":           {bases: bases{{Time: due}}, want: takeNone},
		"due":                   {bases: bases{{Time: due.Add(-time.Second)}}, want: takeAny},
		"incomplete":            {bases: bases{{Time: due, Incomplete: true}}, want: takeComplete},
		"slightly ahead":        {bases: bases{{Time: now.Add(time.Second)}}, want: takeNone},
		"by a wrong clock":      {bases: bases{{Time: now.Add(time.Hour)}}, want: takeAny},
		"the log continues it":  {bases: bases{{Index: 5, Time: due}}, runs: runs{{First: 6, Last: 9}}, want: takeNone},
		"a gap follows it":      {bases: bases{{Index: 5, Time: due}}, runs: runs{{First: 7, Last: 9}}, want: takeAny},
		"the log's end is lost": {bases: bases{{Index: 5, Time: due}}, runs: runs{{First: 6, Last: 8}}, end: 9, want: takeAny},
		"a newer one is lost":   {bases: bases{{Index: 5, Time: due}}, lost: backuprepo.Base{Index: 6, Time: due}, want: takeAny},
		"an older one is lost":  {bases: bases{{Index: 5, Time: due}}, lost: backuprepo.Base{Index: 4, Time: due}, want: takeNone},
	} {
		s := survey{intact: backuprepo.Catalog{Bases: c.bases, Runs: c.runs}, lastLost: c.lost, logEnd: c.end, hasLog: true}
		require.Equal(t, c.want, nextFullTask(s, due, now), name)
	}
}

func TestAListingShowsWhatIsLost(t *testing.T) {
	const first, last = 20, 30
	for name, c := range map[string]struct {
		runs runs
		want []hole
	}{
		"all that was asked for": {runs{{First: 18, Last: 30}}, nil},
		"newer uploads":          {runs{{First: 18, Last: 35}}, nil},
		"nothing":                {nil, []hole{{20, 30}}},
		"a shorter log":          {runs{{First: 18, Last: 29}}, []hole{{30, 30}}},
		"a hole":                 {runs{{First: 18, Last: 22}, {First: 25, Last: 30}}, []hole{{23, 24}}},
	} {
		require.Equal(t, c.want, holesIn(c.runs, first, last), name)
	}
}
