//go:build !unix

package state

// discard closes a file that was replaced.
func (h *handle) discard(<-chan struct{}) { h.closeOnce() }
