package state

import (
	"reflect"
	"runtime"
	"time"

	bolt "go.etcd.io/bbolt"
)

// commitThrottle spreads a background commit over time, as PostgreSQL does with a checkpoint. At full
// speed, a commit takes a processor, and its one large sync stalls those of the log.
type commitThrottle struct {
	m        *Machine
	resumed  time.Time
	unsynced int
}

const (
	// After each throttleSlice of work, a commit pauses for up to maxPauseFactor times as long.
	throttleSlice  = 500 * time.Microsecond
	maxPauseFactor = 8
	maxCommitPause = 10 * time.Millisecond

	// A commit syncs after minBytesPerSync, or after as many bytes as entriesPerSync log entries have. While the
	// log's own syncs are large, smaller steps would only add to them.
	minBytesPerSync = 512 << 10
	entriesPerSync  = 16
)

// slack returns 1 while the commit has plenty of time, and falls to 0 well before applying would wait for it.
// It is 0 if somebody waits for the commit, or if there are no writes that it could delay.
func (t *commitThrottle) slack() float64 {
	m := t.m
	used, room := m.activeBytes.Load(), (m.maxLag()-m.flushingBytes.Load())*2/3
	if m.opts.Mode != Logged || m.flushWaiters.Load() > 0 || used == 0 || used >= room {
		return 0
	}
	return 1 - float64(used)/float64(room)
}

// yield lets requests run.
func (t *commitThrottle) yield() {
	worked := time.Since(t.resumed)
	pause := time.Duration(t.slack() * float64(min(maxPauseFactor*worked, maxCommitPause)))
	if worked < throttleSlice || pause == 0 {
		runtime.Gosched()
		return
	}

	time.Sleep(pause)
	t.resumed = time.Now()
}

func (t *commitThrottle) bytesPerSync() int {
	return max(minBytesPerSync, entriesPerSync*int(t.m.meanEntryBytes.Load()))
}

// syncInSteps makes db sync and yield at every step, until stop is called. That is safe at any
// point, because the new pages are unreachable until the meta page is written.
func (t *commitThrottle) syncInSteps(db *bolt.DB) (stop func()) {
	hook := writeHookOf(db)
	if hook == nil {
		return func() {}
	}

	write := *hook
	*hook = func(page []byte, offset int64) (int, error) {
		if isMeta := offset < 2*t.m.base.h.pageSize; !isMeta && t.unsynced >= t.bytesPerSync() && t.slack() > 0 {
			if err := db.Sync(); err != nil {
				return 0, err
			}
			t.unsynced = 0
			t.yield()
		}
		t.unsynced += len(page)
		return write(page, offset)
	}
	return func() { *hook = write }
}

type writeFunc = func(page []byte, offset int64) (int, error)

// writeHookOf returns the private field through which bbolt writes pages, or nil if this version lacks it.
func writeHookOf(db *bolt.DB) *writeFunc {
	field := reflect.ValueOf(db).Elem().FieldByName("ops")
	if field.Kind() == reflect.Struct {
		field = field.FieldByName("writeAt")
	}
	if !field.IsValid() || field.Type() != reflect.TypeFor[writeFunc]() {
		return nil
	}
	return (*writeFunc)(field.Addr().UnsafePointer())
}
