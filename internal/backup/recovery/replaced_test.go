package recovery

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

func (o *original) lineageIn(dir string) (lineage state.Lineage) {
	err := o.tool.withState(dir, state.Volatile, func(m *state.Machine) error {
		return withView(m, func(view *state.View) (err error) {
			lineage, err = state.LineageOf(view)
			return err
		})
	})
	require.NoError(o.t, err)
	return lineage
}

func TestOnlyAPromotionRecordsItsPredecessor(t *testing.T) {
	o := newOriginal(t)
	restored, err := o.tool.RestoreURL(t.Context(), o.repo, Moment{}, t.TempDir(), Options{})
	require.NoError(t, err)
	require.Zero(t, o.lineageIn(restored.Dir))

	dir := o.newStandby()
	status, err := o.tool.Promote(t.Context(), dir, nil, func([]string) error { return nil })
	require.NoError(t, err)
	want := state.Predecessor{Cluster: "shop", Standby: status.ID, URL: o.url, Key: o.repo.Keys.Keys()[0].ID()}
	require.Equal(t, state.Lineage{Predecessors: []state.Predecessor{want}}, o.lineageIn(dir))
}

func TestEveryReaderOfAReplacedClusterSaysSo(t *testing.T) {
	for want, mark := range map[string]func(*original){
		"shop was replaced":           func(o *original) { require.NoError(t, o.repo.MarkPromoted(t.Context(), "other")) },
		"shop may have been replaced": func(o *original) { o.damage("promoted") },
	} {
		ctx := t.Context()
		o := newOriginal(t)
		dir := o.newStandby()
		mark(o)

		err := o.tool.withStandby(ctx, dir, "", nil, func(s *standby) error { return s.checkNotReplaced(ctx) })
		require.ErrorContains(t, err, want)

		for _, read := range []func(){
			func() { _, _ = o.tool.RestoreURL(ctx, o.repo, Moment{}, t.TempDir(), Options{}) },
			func() { _, _ = o.tool.VerifyURL(ctx, o.repo, t.TempDir()) },
			func() { o.requireTextAt(Moment{}, "") },
		} {
			o.warnings = nil
			read()
			require.Contains(t, strings.Join(o.warnings, "\n"), want)
		}
	}
}

func TestJudgeMarker(t *testing.T) {
	s := Standby{ID: "this", Cluster: "shop"}
	require.NoError(t, judgeMarker(s, state.SiteHandedOver, "", nil))
	require.ErrorContains(t, judgeMarker(s, state.SiteReplaced, "this", nil), "was interrupted")
	require.ErrorContains(t, judgeMarker(s, state.SiteHandedOver, "other", nil), "another standby was promoted")
	require.ErrorContains(t, judgeMarker(s, state.SiteReplaced, "", nil), "another standby was promoted")
}
