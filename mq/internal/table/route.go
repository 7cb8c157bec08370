package table

import "slices"

// Route returns the sorted, distinct names of the queues whose bindings to topic match a message. header
// returns the message's values for a header name.
func (t *Topology) Route(topic, key string, header func(name string) []string) []string {
	bound, ok := t.topics.Get(topic)
	if !ok {
		return nil
	}
	exact, _ := bound.exact.Get(key)
	if bound.patterns.Len() == 0 {
		return exact
	}

	// A queue's bindings are adjacent, so the rest of them can be skipped after a match.
	queues, matched := slices.Clone(exact), ""
	bound.patterns.Scan(func(_ string, b *Binding) bool {
		if b.Queue != matched && matchesPattern(b.Pattern, key) && b.matchesHeaders(header) {
			queues, matched = append(queues, b.Queue), b.Queue
		}
		return true
	})
	slices.Sort(queues)
	return slices.Compact(queues)
}
