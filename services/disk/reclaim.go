package disk

import (
	"maps"
	"slices"
	"time"

	"nekoq/services/clock"
)

// Store holds expendable data.
type Store interface {
	// Bytes returns the store's size on disk.
	Bytes() int64
	// Shrink deletes a small part, the least valuable one. It returns the bytes freed, and false if
	// it could delete nothing. It must work on a full disk, and must not claim space.
	Shrink() (freed int64, ok bool)
}

// Register lets the account delete from a store.
func (a *Account) Register(name string, s Store) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stores[name] = s
}

func (a *Account) listStores() map[string]Store {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.stores)
}

// ExpendableBytes returns the size of all stores.
func (a *Account) ExpendableBytes() (bytes int64) {
	if a == nil {
		return 0
	}
	for _, s := range a.listStores() {
		bytes += s.Bytes()
	}
	return bytes
}

// Run calls Reclaim periodically until stop is closed, because the state, streams and other programs use
// space without claiming it.
func (a *Account) Run(interval time.Duration, stop <-chan struct{}) {
	ticker := clock.System().NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
			a.Reclaim()
		case <-stop:
			return
		}
	}
}

// Reclaim deletes expendable data until the free space required by the Expendable class is restored, or
// nothing is left to delete. It reports whether the disk then has any unclaimed space.
func (a *Account) Reclaim() bool {
	if a == nil {
		return true
	}
	if a.Room(Expendable) >= 0 {
		a.deletable.Store(a.ExpendableBytes())
		return true
	}

	a.reclaimMu.Lock()
	defer a.reclaimMu.Unlock()
	a.shrink(-a.Room(Expendable))
	return a.measure(0) > 0
}

// reclaimFor deletes expendable data until the current claims fit for class c, and reports whether they
// do. It deletes nothing if there is too little to delete.
func (a *Account) reclaimFor(c Class) bool {
	a.reclaimMu.Lock()
	defer a.reclaimMu.Unlock()

	shortfall, limit := -a.Room(c), a.ExpendableBytes()
	if c == Expendable {
		limit /= 2 // one large batch must not replace everything else
	}
	return shortfall <= limit && a.shrink(shortfall)
}

// shrink frees the given number of bytes, always from the largest store, and reports whether it
// succeeded. It relies on the sizes that the stores report, because some file systems show freed space
// late.
func (a *Account) shrink(bytes int64) bool {
	for stores := a.listStores(); bytes > 0; {
		largest, size := "", int64(0)
		for name, s := range stores {
			if n := s.Bytes(); n > size {
				largest, size = name, n
			}
		}
		if size == 0 {
			a.deletable.Store(0) // whatever the stores still hold, they cannot delete it
			return false
		}

		freed, ok := stores[largest].Shrink()
		if !ok {
			delete(stores, largest)
			continue
		}
		bytes -= freed

		a.metrics.dropped.WithLabelValues(largest).Add(float64(max(freed, 0)))
		a.mu.Lock()
		a.dropped[largest] = time.Now()
		a.mu.Unlock()
	}

	a.deletable.Store(a.ExpendableBytes())
	return true
}

// Dropped returns the sorted names of the stores that have lost data within the last period.
func (a *Account) Dropped(period time.Duration) (names []string) {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()

	for name, at := range a.dropped {
		if time.Since(at) <= period {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
