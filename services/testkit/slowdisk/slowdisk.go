// Package slowdisk delays or stalls the syncs of a node. Test code only.
package slowdisk

import (
	"sync"
	"sync/atomic"
	"time"
)

// Disk is safe for concurrent use. The zero value delays nothing.
type Disk struct {
	delay   atomic.Int64
	resumed atomic.Pointer[chan struct{}] // a channel, because waiting for a mutex stops the virtual clock
}

// Delay makes every sync take d longer.
func (k *Disk) Delay(d time.Duration) { k.delay.Store(int64(d)) }

// Stall makes every sync wait until resume is called. Stalls do not nest.
func (k *Disk) Stall() (resume func()) {
	resumed := make(chan struct{})
	k.resumed.Store(&resumed)
	return sync.OnceFunc(func() { close(resumed) })
}

// Sync is the hook that a node calls before each sync.
func (k *Disk) Sync() {
	if resumed := k.resumed.Load(); resumed != nil {
		<-*resumed
	}
	time.Sleep(time.Duration(k.delay.Load()))
}
