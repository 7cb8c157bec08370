package accesstable

import (
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/tidwall/btree"
)

// tree is a *btree.Map, whose copies share their nodes. As the type of a field, the map itself would be compiled
// again in each package that can reach a Directory.
type tree[V any] interface {
	Get(key string) (V, bool)
	Set(key string, value V) (V, bool)
	Delete(key string) (V, bool)
	Ascend(from string, yield func(key string, value V) bool)
	Keys() []string
	Values() []V
	Len() int
}

// newTree returns a tree with small nodes, because each change copies a path of them.
func newTree[V any]() tree[V] {
	const degree = 8
	return btree.NewMap[string, V](degree)
}

func copyTree[V any](t tree[V]) tree[V] { return t.(*btree.Map[string, V]).Copy() }

// multimap maps a name to a set of names.
type multimap struct{ pairs tree[struct{}] }

func newMultimap() multimap { return multimap{newTree[struct{}]()} }

func (m multimap) clone() multimap { return multimap{copyTree(m.pairs)} }

// pairPrefix starts with a length, because a name can contain any separator.
func pairPrefix(key string) string { return strconv.Itoa(len(key)) + ":" + key }

func (m multimap) add(key, value string)    { m.pairs.Set(pairPrefix(key)+value, struct{}{}) }
func (m multimap) remove(key, value string) { m.pairs.Delete(pairPrefix(key) + value) }

// get returns the sorted values of a key.
func (m multimap) get(key string) (values []string) {
	prefix := pairPrefix(key)
	m.pairs.Ascend(prefix, func(pair string, _ struct{}) bool {
		value, found := strings.CutPrefix(pair, prefix)
		if found {
			values = append(values, value)
		}
		return found
	})
	return values
}

func hasName(sorted []string, name string) bool {
	_, found := slices.BinarySearch(sorted, name)
	return found
}

// isSortedSet reports whether sortedSet would leave the names as they are.
func isSortedSet(names []string) bool {
	for i := 1; i < len(names); i++ {
		if names[i-1] >= names[i] {
			return false
		}
	}
	return true
}

// prefixRange returns the bounds of the sorted names that start with prefix.
func prefixRange(sorted []string, prefix string) (from, to int) {
	from, _ = slices.BinarySearch(sorted, prefix)
	count := sort.Search(len(sorted)-from, func(i int) bool { return !strings.HasPrefix(sorted[from+i], prefix) })
	return from, from + count
}

func withPrefix(sorted []string, prefix string) []string {
	from, to := prefixRange(sorted, prefix)
	return sorted[from:to]
}

// difference returns the names of a that b lacks. Both are sorted.
func difference(a, b []string) (names []string) {
	for _, name := range a {
		for len(b) > 0 && b[0] < name {
			b = b[1:]
		}
		if len(b) == 0 || b[0] != name {
			names = append(names, name)
		}
	}
	return names
}
