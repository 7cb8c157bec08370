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
		want  fullTask
	}{
		"an empty store":       {want: takeAny},
		"on schedule":          {bases: bases{{Time: due}}, want: pruneExpired},
		"due":                  {bases: bases{{Time: due.Add(-time.Second)}}, want: takeAny},
		"incomplete":           {bases: bases{{Time: due, Incomplete: true}}, want: takeComplete},
		"slightly ahead":       {bases: bases{{Time: now.Add(time.Second)}}, want: pruneExpired},
		"by a wrong clock":     {bases: bases{{Time: now.Add(time.Hour)}}, want: takeAny},
		"the log continues it": {bases: bases{{Index: 5, Time: due}}, runs: runs{{First: 6, Last: 9}}, want: pruneExpired},
		"a gap follows it":     {bases: bases{{Index: 5, Time: due}}, runs: runs{{First: 7, Last: 9}}, want: takeAny},
	} {
		require.Equal(t, c.want, nextFullTask(backuprepo.Catalog{Bases: c.bases, Runs: c.runs}, due, now), name)
	}
}

func TestAListingShowsWhatIsLost(t *testing.T) {
	known := backuprepo.Catalog{Bases: bases{{Index: 10}}, Runs: runs{{First: 1, Last: 5}, {First: 10, Last: 30}}}
	const from = 20
	for name, c := range map[string]struct {
		bases bases
		runs  runs
		lost  bool
	}{
		"all that was asked for": {known.Bases, runs{{First: 18, Last: 30}}, false},
		"newer uploads":          {known.Bases, runs{{First: 18, Last: 35}}, false},
		"no full backup":         {nil, runs{{First: 18, Last: 30}}, true},
		"a shorter log":          {known.Bases, runs{{First: 18, Last: 29}}, true},
		"a hole":                 {known.Bases, runs{{First: 18, Last: 22}, {First: 25, Last: 30}}, true},
	} {
		require.Equal(t, c.lost, hasLoss(known, backuprepo.Catalog{Bases: c.bases, Runs: c.runs}, from), name)
	}
}
