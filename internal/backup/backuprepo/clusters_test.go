package backuprepo

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// addCluster stores the objects that a description names, such as "log base marker".
func addCluster(t *testing.T, dir, id, objects string) *Repo {
	ctx := t.Context()
	r := open(t, dir)
	r.Cluster = id
	putNoise := func(name string) error { return r.Store.Put(ctx, r.Path(name), strings.NewReader("noise"), 5) }

	for object := range strings.FieldsSeq(objects) {
		var err error
		switch object {
		case "base":
			err = r.Stream(ctx, Base{Index: 1, Time: at(1)}.Name(), 0, func(w io.Writer) error {
				file, err := archive.NewWriter(w, &api.Manifest{})
				require.NoError(t, err)
				return file.Close()
			})
		case "log":
			err = r.PutSegment(ctx, Segment{First: 2, Last: 2, Time: at(2)}, &Content{})
		case "package":
			err = putNoise(PackageName(strings.Repeat("ab", 32)))
		case "marker":
			err = r.MarkPromoted(ctx, "standby")
		case "damaged-marker":
			err = putNoise(promotedMarker)
		case "marker-of-another-key":
			err = (&Repo{Store: r.Store, Cluster: id, Keys: seal.NewKeyring(seal.Key{2})}).MarkPromoted(ctx, "standby")
		default:
			err = putNoise(object)
		}
		require.NoError(t, err)
	}
	return r
}

func TestFindChoosesTheClusterThatWasNotReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		a, b, c     string
		named, want string
		pending     []string
		err         string
	}{
		"promotion":           {a: "base marker", b: "base", want: "b"},
		"chain":               {a: "base marker", b: "base", c: "base marker", want: "b"},
		"rotated key":         {a: "base marker-of-another-key", b: "base", want: "b"},
		"damaged marker":      {a: "base damaged-marker", b: "base", want: "b"},
		"deleted":             {a: "marker", b: "base", c: "notes/x", want: "b"},
		"named":               {a: "base marker", b: "base", named: "a", want: "a"},
		"before first backup": {a: "base", b: "log", c: "log marker", want: "a", pending: []string{"b"}},
		"all replaced":        {a: "base marker", b: "base marker", c: "log", err: "has not uploaded a full backup"},
		"restored copy":       {a: "base", b: "base", err: "choose one with --cluster"},
		"unknown name":        {a: "base marker", b: "log", named: "b", err: `no full backup of cluster "b", only of a (`},
		"outdated original":   {a: "base", b: "base log marker", err: "; ends before a replaced one), b ("},
		"beside an outdated":  {a: "base", b: "base log marker", c: "base log", want: "c"},
		"named and outdated":  {a: "base", b: "base log marker", named: "a", want: "a"},
		"nothing":             {a: "log", err: "nothing can be restored"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			addCluster(t, dir, "a", c.a)
			addCluster(t, dir, "b", c.b)
			r := addCluster(t, dir, "c", c.c)

			found, err := Find(t.Context(), r.Store, c.named, r.Keys)
			if c.err != "" {
				require.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, found.Cluster)
			require.Equal(t, c.pending, found.Pending)
		})
	}
}

func summaries(t *testing.T, r *Repo) map[string]ClusterSummary {
	all, err := Clusters(t.Context(), r.Store, r.Keys)
	require.NoError(t, err)
	byID := map[string]ClusterSummary{}
	for _, c := range all {
		byID[c.ID] = c
	}
	return byID
}

func TestClustersSkipsOtherDirectories(t *testing.T) {
	dir := t.TempDir()
	addCluster(t, dir, "photos", "base/cat.jpg log/today packages/app.tar")
	addCluster(t, dir, "nested/shop", "base log marker")
	addCluster(t, dir, "first", "marker")
	addCluster(t, dir, "second", "base damaged-marker")
	addCluster(t, dir, "third", "base log marker")
	all := summaries(t, addCluster(t, dir, "fourth", "log"))

	require.Len(t, all, 4)
	for id, want := range map[string]ClusterState{"first": Deleted, "second": Unknown, "third": Replaced, "fourth": Current} {
		require.Equal(t, want, all[id].State, id)
	}
	require.Equal(t, 2, all["third"].Objects)
	require.Equal(t, []api.Period{{From: at(1), To: at(2), FullBackups: 1}}, all["third"].Periods)
	require.True(t, all["third"].Usable)
	require.False(t, all["fourth"].Usable)
}

func TestAnOutdatedClusterIsNoStandIn(t *testing.T) {
	dir := t.TempDir()
	addCluster(t, dir, "original", "base")
	r := addCluster(t, dir, "restored", "base log marker")
	risks := func() []string {
		all := summaries(t, r)
		return DeletionRisks(all["restored"], slices.Collect(maps.Values(all)), time.Now().Add(time.Hour))
	}
	require.Len(t, risks(), 1)
	require.Contains(t, risks()[0], "ends after the replaced ones")

	addCluster(t, dir, "promoted", "base log")
	require.Empty(t, risks())
}

func TestTheHeartbeatsOfAReplacedClusterDoNotOutdateItsSuccessor(t *testing.T) {
	hour := func(n int) time.Time { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC) }
	replaced := span{firstFull: hour(2), lastFull: hour(3), end: hour(5)}
	for name, c := range map[string]struct {
		first, end time.Time
		outdated   bool
	}{
		"original":               {hour(0), hour(1), true},
		"original that ran on":   {hour(0), hour(5).Add(-time.Second), true},
		"original that survives": {hour(0), hour(6), false},
		"abandoned copy":         {hour(4), hour(4), true},
		"successor":              {hour(6), hour(7), false},
		"idle successor":         {hour(4), hour(5).Add(-time.Minute), false},
	} {
		require.Equal(t, c.outdated, span{firstFull: c.first, end: c.end}.isOutdatedBy(replaced), name)
	}
}

func TestDeletionRisks(t *testing.T) {
	for want, change := range map[string]func(old, successor *ClusterSummary){
		"":                         func(_, _ *ClusterSummary) {},
		"no promotion":             func(old, _ *ClusterSummary) { old.State = Current },
		"it is unknown":            func(old, _ *ClusterSummary) { old.State = Unknown },
		"uploaded 1m0s ago":        func(old, _ *ClusterSummary) { old.LastUpload = at(5).Add(-time.Minute) },
		"uploaded 0s ago":          func(old, _ *ClusterSummary) { old.LastUpload = at(6) },
		"no other current cluster": func(_, successor *ClusterSummary) { successor.State = Replaced },
		"that the key opens":       func(_, successor *ClusterSummary) { successor.Usable = false },
	} {
		old := ClusterSummary{ID: "old", State: Replaced, LastUpload: at(1), Periods: []api.Period{{}}, Usable: true}
		successor := ClusterSummary{ID: "new", State: Current, Usable: true}
		change(&old, &successor)

		risks := DeletionRisks(old, []ClusterSummary{old, successor}, at(5))
		require.Len(t, risks, min(len(want), 1), want)
		require.Contains(t, strings.Join(risks, ""), want)
	}
}

// interruptedStore deletes only a number of objects.
type interruptedStore struct {
	objectstore.Store
	left atomic.Int64
}

func (s *interruptedStore) Delete(ctx context.Context, name string) error {
	if s.left.Add(-1) < 0 {
		return errs.New(errs.Unavailable, "interrupted")
	}
	return s.Store.Delete(ctx, name)
}

func TestAnInterruptedDeletionOffersNothingAndCanBeRepeated(t *testing.T) {
	for _, marker := range []string{"", "marker"} {
		for deleted := int64(1); deleted < 5; deleted++ {
			dir := t.TempDir()
			addCluster(t, dir, "old-2", "base log")
			r := addCluster(t, dir, "old", "base log package another/kind yet/another "+marker)

			store := &interruptedStore{Store: r.Store}
			store.left.Store(deleted)
			require.ErrorContains(t, (&Repo{Store: store, Cluster: r.Cluster}).DeleteAll(t.Context()), "interrupted")
			require.EqualValues(t, 5-deleted, summaries(t, r)["old"].Objects)
			require.Empty(t, summaries(t, r)["old"].Periods)

			require.NoError(t, r.DeleteAll(t.Context()))
			all := summaries(t, r)
			require.Zero(t, all["old"].Objects)
			require.Equal(t, marker != "", all["old"].State == Deleted)
			require.Equal(t, 2, all["old-2"].Objects)
		}
	}
}
