package referrers

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// referringItems is an index whose items have their only reference in their description.
type referringItems struct {
	state.Index
	cache         Cache
	parsed        int
	undecryptable bool
}

func (r *referringItems) put(id int, target string) {
	row := &table.Row{ID: uint64(id)}
	row.Address = api.Address{Area: "default", Group: "shop", Key: strconv.Itoa(id)}
	row.Description = target
	row.Release = &api.Release{Content: api.Content{Refs: true}}
	r.Change(table.Items, table.ItemKey(row.Address), record.Encode(row))
}

func (r *referringItems) frozen() *table.Index { return r.Freeze().(*table.Index) }

// referrersIn returns the sorted keys of the items that may refer to a target.
func (r *referringItems) referrersIn(items *table.Index, target string) (keys []string) {
	index := r.cache.Get(items, func(row *table.Row) ([]Target, bool) {
		r.parsed++
		return []Target{{Key: row.Description}}, !r.undecryptable
	})
	for a := range index.Of([]Target{{Key: target}}) {
		keys = append(keys, a.Key)
	}
	slices.Sort(keys)
	return keys
}

func TestOnlyChangedItemsAreParsed(t *testing.T) {
	items := &referringItems{Index: table.NewIndex()}
	for id := range 100 {
		items.put(id, "host")
	}
	require.Empty(t, items.referrersIn(items.frozen(), "port"))

	items.parsed = 0
	items.put(7, "user")
	older := items.frozen()
	items.put(7, "port")
	items.put(8, "port")
	require.Equal(t, []string{"7", "8"}, items.referrersIn(items.frozen(), "port"))
	require.Len(t, items.referrersIn(items.frozen(), "host"), 98)
	require.Equal(t, 2, items.parsed)

	require.Equal(t, []string{"7"}, items.referrersIn(older, "user"), "an older view has its own referrers")
	require.Empty(t, items.referrersIn(older, "port"))
}

// That happens when a node installs a snapshot.
func TestUnrelatedItemsReplaceTheIndex(t *testing.T) {
	items := &referringItems{Index: table.NewIndex()}
	items.put(1, "host")
	require.Equal(t, []string{"1"}, items.referrersIn(items.frozen(), "host"))

	items.Index = table.NewIndex()
	items.put(2, "host")
	require.Equal(t, []string{"2"}, items.referrersIn(items.frozen(), "host"))
}

func TestAnUndecryptableItemMayReferToAnything(t *testing.T) {
	items := &referringItems{Index: table.NewIndex(), undecryptable: true}
	items.put(1, "host")
	require.Equal(t, []string{"1"}, items.referrersIn(items.frozen(), "port"))

	items.undecryptable = false
	items.put(2, "user")
	require.Empty(t, items.referrersIn(items.frozen(), "port"))
	require.Equal(t, []string{"1"}, items.referrersIn(items.frozen(), "host"))
}

func TestAnItemWithTooManyReferencesMayReferToAnything(t *testing.T) {
	items := &referringItems{Index: table.NewIndex()}
	items.put(1, "")

	index := items.cache.Get(items.frozen(), func(*table.Row) ([]Target, bool) { return make([]Target, MaxReferences+1), true })
	require.True(t, index.Has(Target{Key: "port"}))
	require.Zero(t, index.edges.Len())
}
