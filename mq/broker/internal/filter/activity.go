package filter

import (
	"sync"
	"time"

	"nekoq/internal/wake"
)

// activity finds the filters of the clients that have logged in, for LastInput.
type activity struct {
	filters sync.Map // the server's client ID → *Filter
}

func (a *activity) add(f *Filter) {
	a.filters.Store(f.client.ID, f)
	if wake.IsClosed(f.closed) { // during its login
		a.remove(f)
	}
}

func (a *activity) remove(f *Filter) {
	if f.IsAdmitted() {
		a.filters.Delete(f.client.ID)
	}
}

// LastInput returns when a client last sent something, or the zero time if that is unknown.
func (l *Listener) LastInput(id uint64) time.Time {
	if f, ok := l.activity.filters.Load(id); ok {
		return time.Unix(0, f.(*Filter).lastInput.Load())
	}
	return time.Time{}
}
