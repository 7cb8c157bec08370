package mqtttopic

import (
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// Tree finds the subscriptions whose filters match a topic name. A search visits only the filters that agree
// with the name's levels so far. The zero value is empty, and concurrent searches are safe.
type Tree[V any] struct {
	entries btree.Map[string, V] // filter, 0, subscriber
}

// Set adds or replaces a subscription.
func (t *Tree[V]) Set(filter, subscriber string, v V) { t.entries.Set(filter+"\x00"+subscriber, v) }

// Delete removes a subscription, if it exists.
func (t *Tree[V]) Delete(filter, subscriber string) { t.entries.Delete(filter + "\x00" + subscriber) }

// Len returns the number of subscriptions.
func (t *Tree[V]) Len() int { return t.entries.Len() }

// Copy returns a copy that shares the nodes until they change.
func (t *Tree[V]) Copy() Tree[V] { return Tree[V]{entries: *t.entries.Copy()} }

// Each calls fn for every subscription.
func (t *Tree[V]) Each(fn func(V)) { t.each("", fn) }

// Subscribers returns the subscriptions that have exactly this filter.
func (t *Tree[V]) Subscribers(filter string) iter.Seq[V] {
	prefix := filter + "\x00"
	return func(yield func(V) bool) {
		t.entries.Ascend(prefix, func(key string, v V) bool { return strings.HasPrefix(key, prefix) && yield(v) })
	}
}

// Match calls fn for each subscription that matches a name, in an order that depends only on the
// subscriptions. It returns the bytes that it compared.
func (t *Tree[V]) Match(name string, fn func(V)) (work int) {
	if t.Len() == 0 {
		return 0
	}
	return t.walk("", name, 0, fn)
}

// maxDepth is the level from which comparing each remaining filter is cheaper than searching for each level.
const maxDepth = 16

// walk visits the filters that start with prefix, which matches the depth levels before rest.
func (t *Tree[V]) walk(prefix, rest string, depth int, fn func(V)) (work int) {
	if depth == maxDepth {
		return t.compare(prefix, rest, fn)
	}

	level, rest, more := strings.Cut(rest, "/")
	candidates := []string{level}
	if depth > 0 || !isHidden(level) { // [MQTT-4.7.2-1]
		t.each(prefix+"#\x00", fn)
		candidates = []string{level, "+"}
	}

	for _, candidate := range candidates {
		next := prefix + candidate + "/"
		work += len(next)
		if !more {
			t.each(prefix+candidate+"\x00", fn)
			t.each(next+"#\x00", fn)
		} else if t.has(next) {
			work += t.walk(next, rest, depth+1, fn)
		}
	}
	return work
}

func (t *Tree[V]) compare(prefix, rest string, fn func(V)) (work int) {
	t.entries.Ascend(prefix, func(key string, v V) bool {
		tail, found := strings.CutPrefix(key, prefix)
		if filter, _, _ := strings.Cut(tail, "\x00"); found && matchesLevels(filter, rest) {
			fn(v)
		}
		work += len(key)
		return found
	})
	return work
}

func (t *Tree[V]) each(prefix string, fn func(V)) {
	t.entries.Ascend(prefix, func(key string, v V) bool {
		found := strings.HasPrefix(key, prefix)
		if found {
			fn(v)
		}
		return found
	})
}

func (t *Tree[V]) has(prefix string) (found bool) {
	t.entries.Ascend(prefix, func(key string, _ V) bool {
		found = strings.HasPrefix(key, prefix)
		return false
	})
	return found
}
