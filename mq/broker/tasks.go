package broker

// start runs f in a goroutine that close waits for. It does nothing if the bridge is closed.
func (b *bridge) start(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed {
		b.wg.Go(f)
	}
}
