package clock

import "sync"

// Mutex is a lock that may be held while waiting for time, the network or the disk. A goroutine that
// waits for a sync.Mutex keeps the virtual clock of testing/synctest from advancing, so the holder would
// never finish. The zero value is unlocked.
type Mutex struct {
	init sync.Once
	held chan struct{}
}

// Lock waits for the lock.
func (m *Mutex) Lock() {
	m.init.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock releases the lock, which must be held.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("clock: unlock of an unlocked Mutex")
	}
}
