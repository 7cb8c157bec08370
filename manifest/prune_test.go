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
	for name, c := range map[string]struct {
		stored   *table.Item
		object   *object
		complete bool
		want     pruneAction
	}{
		"only in this set":        {own, &object{}, true, deleteObject},
		"beside hidden ones":      {own, &object{}, false, deleteObject},
		"gone":                    {own, nil, true, leaveSet},
		"gone or hidden":          {own, nil, false, keepInSet},
		"built in":                {own, &object{builtIn: true}, true, leaveSet},
		"also in another set":     {recordIn("queues/work", "shop", "billing"), &object{}, true, leaveSet},
		"a listed pipeline's own": {recordIn(partsOf(&pipeline)[0], "shop"), &object{}, true, leaveSet},
	} {
		require.Equal(t, c.want, rules.action(c.stored, c.object, c.complete), name)
	}
}

func TestAnItemThatMayBeMissingByMistakeHasAWarning(t *testing.T) {
	stored := recordIn("queues/work", "shop")
	require.Contains(t, pruneRules{set: "shop", source: "/home/shop.yaml"}.warning(stored, &object{}), "applied from /srv/shop.yaml")
	require.Contains(t, pruneRules{set: "shop"}.warning(stored, &object{foreign: ofAMQP}), "an export leaves it out")
	require.Empty(t, pruneRules{set: "shop"}.warning(stored, &object{}))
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
