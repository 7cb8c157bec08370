package table

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
	"nekoq/warehouse/config/api"
)

// referringItems is an index whose items have their only reference in their description.
type referringItems struct {
	*mutableIndex
	parsed        int
	undecryptable bool
}

func (r *referringItems) put(id int, target string) {
	row := &Row{ID: uint64(id)}
	row.Address = api.Address{Area: "default", Group: "shop", Key: strconv.Itoa(id)}
	row.Description = target
	row.Release = &api.Release{Content: api.Content{Refs: true}}
	r.Change(Items, ItemKey(row.Address), record.Encode(row))
}

func (r *referringItems) frozen() *Index { return r.Freeze().(*Index) }

// referrersIn returns the sorted keys of the items that may refer to a target.
func (r *referringItems) referrersIn(x *Index, target string) (keys []string) {
	referrers := x.Referrers(func(row *Row) ([]Target, bool) {
		r.parsed++
		return []Target{{Key: row.Description}}, !r.undecryptable
	})
	for a := range referrers.Of([]Target{{Key: target}}) {
		keys = append(keys, a.Key)
	}
	slices.Sort(keys)
	return keys
}

func TestReferrersParseOnlyWhatHasChanged(t *testing.T) {
	items := &referringItems{mutableIndex: newMutableIndex()}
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

func TestAnUndecryptableItemMayReferToAnything(t *testing.T) {
	items := &referringItems{mutableIndex: newMutableIndex(), undecryptable: true}
	items.put(1, "host")
	require.Equal(t, []string{"1"}, items.referrersIn(items.frozen(), "port"))

	items.undecryptable = false
	items.put(2, "user")
	require.Empty(t, items.referrersIn(items.frozen(), "port"))
	require.Equal(t, []string{"1"}, items.referrersIn(items.frozen(), "host"))
}

func TestAnItemWithTooManyReferencesMayReferToAnything(t *testing.T) {
	items := &referringItems{mutableIndex: newMutableIndex()}
	items.put(1, "")

	referrers := items.frozen().Referrers(func(*Row) ([]Target, bool) { return make([]Target, maxIndexedReferences+1), true })
	require.True(t, referrers.Has(Target{Key: "port"}))
	require.Zero(t, referrers.edges.Len())
}
