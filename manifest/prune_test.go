package manifest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	pipelines "nekoq/pipelines/api"
	alerts "nekoq/services/alerts/api"
)

func recordIn(id string, sets ...string) *table.Item {
	stored := &table.Item{ID: id, Sets: map[string]string{}}
	for _, set := range sets {
		stored.Sets[set] = "/srv/" + set + ".yaml"
	}
	return stored
}

func TestWhatBecomesOfADroppedItem(t *testing.T) {
	pipeline := api.PipelineItem{Ref: pipelines.Ref{Name: "copy"}}
	pipeline.Source.Topic = "orders"
	rules := newPruneRules(&api.ApplyManifestRequest{Manifest: api.Manifest{Set: "shop", Pipelines: []api.PipelineItem{pipeline}}})

	own := recordIn("queues/work", "shop")
	shared := recordIn("queues/work", "shop", "billing")
	droppedByBoth := recordIn("queues/work", "shop", "billing")
	setMembership(droppedByBoth, "billing", table.Membership{Dropped: true})

	for name, c := range map[string]struct {
		member member
		want   pruneAction
		reason string
	}{
		"only in this set":        {member{Item: own, object: &object{}}, deleteObject, ""},
		"gone":                    {member{Item: own}, leaveSet, ""},
		"gone or hidden":          {member{Item: own, hidden: true}, keepInSet, ""},
		"built in":                {member{Item: own, object: &object{builtIn: true}}, leaveSet, "built in"},
		"also in another set":     {member{Item: shared, object: &object{}}, markDropped, `the set "billing" lists it too`},
		"dropped by that set too": {member{Item: droppedByBoth, object: &object{}}, deleteObject, ""},
		"a listed pipeline's own": {member{Item: recordIn(partsOf(&pipeline)[0], "shop"), object: &object{}}, leaveSet, "pipelines/copy"},
	} {
		action, reason := rules.action(&c.member)
		require.Equal(t, c.want, action, name)
		require.Contains(t, reason, c.reason, name)
		require.Equal(t, c.reason == "", reason == "", name)
	}
}

func TestAnItemThatMayBeMissingByMistakeHasAWarning(t *testing.T) {
	stored := recordIn("queues/work", "shop")
	doubt := func(source string, o *object) string {
		p := &plan{requester: &requester{set: "shop", source: source, continued: map[uint64]bool{0: true}}}
		return p.doubt(&member{Item: stored, object: o})
	}
	require.Contains(t, doubt("/home/shop.yaml", &object{}), "applied from /srv/shop.yaml")
	require.Contains(t, doubt("", &object{foreign: ofAMQP}), "an export leaves it out")
	require.Empty(t, doubt("", &object{}))
}

func TestADeletionNamesTheFirstObjectThatNeedsIt(t *testing.T) {
	r := newReport()
	r.add(&entry{kind: topicKind, name: "pages"}, api.Deleted, nil, "it holds messages")
	r.add(&entry{kind: topicKind, name: "other"}, api.Deleted, nil, "")
	rule := &alerts.Rule{}
	rule.Topic = "pages"

	warnOfUse("alerts/disk", &object{item: rule}, r.deletions())
	warnOfUse("alerts/load", &object{item: rule}, r.deletions())
	require.Equal(t, "it holds messages; alerts/disk uses it", r.Changes[0].Warning)
	require.Empty(t, r.Changes[1].Warning)
}
