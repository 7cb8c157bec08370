package backuprepo

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/seal"
)

var update = flag.Bool("update", false, "write the stored sample")

func at(hour int) time.Time { return time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC) }

func open(t *testing.T, dir string) *Repo {
	store, err := objectstore.Open("file://"+dir, nil)
	require.NoError(t, err)
	return &Repo{Store: store, Cluster: "cluster", Keys: seal.NewKeyring(seal.Key{1})}
}

func TestAStoredSegmentStaysReadable(t *testing.T) {
	dir, err := filepath.Abs("testdata")
	require.NoError(t, err)
	r, s := open(t, dir), Segment{First: 12_345_677, Last: 12_345_678, Time: at(1), Bytes: 4}
	want := Content{ClusterVersion: 4, Chain: 7, AfterGap: true, Base: "base/name", Entries: []Entry{{12_345_678, 2, []byte("data")}}}
	if *update {
		require.NoError(t, r.PutSegment(t.Context(), s, &want))
	}

	c, err := r.Scan(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, Catalog{Runs: Runs{s}}, c)
	got, err := r.GetSegment(t.Context(), s)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestPeriodsJoinOverlapsAndEndAtGaps(t *testing.T) {
	c := Catalog{Bases: []Base{{Index: 5, Time: at(0)}, {Index: 12, Time: at(2)}, {Index: 25, Time: at(6)}}}
	for hour, s := range [][2]uint64{{6, 5}, {6, 10}, {14, 15}, {11, 20}, {21, 20}, {31, 40}} {
		c.Runs = c.Runs.Add(Segment{First: s[0], Last: s[1], Time: at(hour)})
	}
	require.Equal(t, []api.Period{{From: at(0), To: at(4), FullBackups: 2}, {From: at(6), To: at(6), FullBackups: 1}}, c.Periods())
	require.True(t, c.HasGap())
	c.Bases = append(c.Bases, Base{Index: 30})
	require.False(t, c.HasGap())
}

func TestAPeriodDoesNotEndBeforeItsFullBackup(t *testing.T) {
	b := Base{Index: 5, Time: at(1).Add(time.Millisecond)}
	c := Catalog{Bases: []Base{b}, Runs: Runs{{First: 1, Last: 6, Time: at(1)}}}
	require.Equal(t, []api.Period{{From: b.Time, To: b.Time, FullBackups: 1}}, c.Periods())
}

func TestExpiredKeepsACompleteBackupBeforeTheCutoff(t *testing.T) {
	for _, c := range []struct {
		bases []Base
		want  int
	}{
		{[]Base{{Time: at(1)}, {Time: at(6)}}, 0},
		{[]Base{{Time: at(1)}, {Time: at(2)}, {Time: at(6)}}, 1},
		{[]Base{{Time: at(1)}, {Time: at(2), Incomplete: true}}, 0},
		{[]Base{{Time: at(1)}, {Time: at(2400)}, {Time: at(3)}}, 2},
		{[]Base{{Time: at(1)}, {Time: at(6)}, {Time: at(-2400)}}, 0},
		{[]Base{{Time: at(1)}, {Time: at(-2400)}}, 0},
	} {
		require.Equal(t, c.want, Expired(c.bases, at(5), at(10)), c.bases)
	}
}

func TestPruneKeepsThePackagesOfEveryMoment(t *testing.T) {
	dir := t.TempDir()
	r, base := open(t, dir), Base{Index: 1, Time: at(10)}
	require.NoError(t, r.Stream(t.Context(), base.Name(), 0, func(w io.Writer) error {
		_, err := archive.NewWriter(w, &api.Manifest{Packages: []api.PackageFile{{Hash: "of-the-base"}}, LeftOutPackages: []string{"left-out"}})
		return err
	}))
	for hash, hour := range map[string]int{"obsolete": 1, "of-the-base": 1, "left-out": 1, "in-use": 1, "since": 11} {
		require.NoError(t, r.Stream(t.Context(), PackageName(hash), 0, func(io.Writer) error { return nil }))
		require.NoError(t, os.Chtimes(filepath.Join(dir, r.Path(PackageName(hash))), at(hour), at(hour)))
	}

	require.NoError(t, r.Prune(t.Context(), base, map[string]int64{"in-use": 1}))
	require.ErrorContains(t, r.Check(t.Context(), PackageName("obsolete")), "is missing")
	for _, hash := range []string{"of-the-base", "left-out", "in-use", "since"} {
		require.NoError(t, r.Check(t.Context(), PackageName(hash)))
	}
}
