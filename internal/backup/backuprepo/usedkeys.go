package backuprepo

import (
	"slices"
	"sync"
)

// KeyIDs is a set of the IDs of cluster keys. It is safe for concurrent use, and a nil one ignores additions.
type KeyIDs struct {
	mu  sync.Mutex
	ids []string
}

// Add adds the IDs that the set lacks.
func (k *KeyIDs) Add(ids ...string) {
	if k == nil {
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		if !slices.Contains(k.ids, id) {
			k.ids = append(k.ids, id)
		}
	}
}

// List returns the IDs in the order of their first addition.
func (k *KeyIDs) List() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.ids)
}
