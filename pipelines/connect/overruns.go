package connect

import (
	"fmt"
	"reflect"
	"sync"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// overrunWindow is the time within which a second overrun needs attention, and for how long it does.
const overrunWindow = 10 * time.Minute

// overruns tracks the records on which the steps of a pipeline have exceeded their time or memory. It is
// safe for concurrent use.
type overruns struct {
	mu       sync.Mutex
	latest   string
	at       time.Time
	repeated bool
}

// overrunsOf returns what a new task shares with the others of its pipeline, since each may see only few records.
func (r *runtime) overrunsOf(spec *api.Task) *overruns {
	for _, t := range r.tasks {
		if other := t.spec.Load(); other.ID == spec.ID && reflect.DeepEqual(other.Spec.Steps, spec.Spec.Steps) {
			return t.overruns
		}
	}
	return &overruns{}
}

// add counts a bad record once, even if the steps run on it again.
func (o *overruns) add(r *connector.Record, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if text := fmt.Sprintf("record %s: %v", describe(r), r.Err); text != o.latest {
		o.latest, o.at, o.repeated = text, now, now.Sub(o.at) < overrunWindow
	}
}

func (o *overruns) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.latest, o.at, o.repeated = "", time.Time{}, false
}

// reason describes the latest overrun if the pipeline needs attention, and is empty otherwise.
func (o *overruns) reason(now time.Time) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.repeated || now.Sub(o.at) >= overrunWindow {
		return ""
	}
	return o.latest
}
