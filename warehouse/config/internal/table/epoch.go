package table

import "nekoq/warehouse/config/api"

// ReferenceEpoch is shared by the indexes that have the same groups and the same items with references. Epochs are
// compared by address, since a rolled-back command or a state.Draft could reach a counter's value a second time.
// Each names the change that began it, so that a cache can catch up without looking at all items.
type ReferenceEpoch struct {
	previous *ReferenceEpoch // nil for the first of a chain
	position int             // in the chain
	changed  api.Address     // zero for the change of a group
}

// maxEpochs limits the memory of a chain. The next epoch begins a new one.
const maxEpochs = 100_000

// ReferenceEpoch returns the index's epoch.
func (x *Index) ReferenceEpoch() *ReferenceEpoch { return x.referenceEpoch }

func (e *ReferenceEpoch) next(changed api.Address) *ReferenceEpoch {
	if e.position == maxEpochs {
		return new(ReferenceEpoch)
	}
	return &ReferenceEpoch{previous: e, position: e.position + 1, changed: changed}
}

// Differences returns the items with references that may differ between two epochs, whichever is older. It reports
// false if they belong to different chains.
func (e *ReferenceEpoch) Differences(other *ReferenceEpoch) (items map[api.Address]bool, ok bool) {
	items = map[api.Address]bool{}
	for a, b := e, other; a != b; a = a.previous {
		if a.position < b.position {
			a, b = b, a
		}
		if a.previous == nil {
			return nil, false
		}
		items[a.changed] = true
	}
	return items, true
}
