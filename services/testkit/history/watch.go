package history

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
)

// Event is one change of a key. Sub numbers the changes of one revision from 0.
type Event struct {
	Key, Value string
	Delete     bool
	Revision   uint64
	Sub        int
	// Create and Version are the key's create revision and version after a put, or 0 if the watch does
	// not report them.
	Create, Version uint64
}

func (e Event) String() string {
	if e.Delete {
		return fmt.Sprintf("delete(%s) at %d.%d", e.Key, e.Revision, e.Sub)
	}
	return fmt.Sprintf("put(%s, %s) at %d.%d (create %d, version %d)", e.Key, quoteShort(e.Value), e.Revision, e.Sub, e.Create, e.Version)
}

// Log is the store's sequence of events, assembled from a watch of all keys and from the responses to
// writers. One goroutine builds it, and it is then the reference against which feeds are checked.
type Log struct {
	events []Event // sorted, without duplicates
	acked  []Event
	head   uint64
}

// NewLog returns the log of a store at the revision head. events must include all events up to head, and
// may be unsorted and have duplicates.
func NewLog(events []Event, head uint64) *Log {
	l := &Log{events: append([]Event(nil), events...), head: head}
	sort.SliceStable(l.events, func(i, j int) bool { return before(l.events[i], l.events[j]) })
	l.events = slices.Compact(l.events) // conflicting events remain, and Check reports them
	return l
}

func before(a, b Event) bool {
	return a.Revision < b.Revision || (a.Revision == b.Revision && a.Sub < b.Sub)
}

// Acknowledge adds acknowledged writes, which Check requires to be in the log.
func (l *Log) Acknowledge(writes []Event) { l.acked = append(l.acked, writes...) }

// Of returns the events of one key.
func (l *Log) Of(key string) (out []Event) {
	for _, e := range l.events {
		if e.Key == key {
			out = append(out, e)
		}
	}
	return out
}

// Events returns all events in order. The caller must not modify the slice.
func (l *Log) Events() []Event { return l.events }

// Check returns an error if the log itself is inconsistent: an acknowledged write is missing or differs,
// the versions of a key are not consecutive, or two events have the same position.
func (l *Log) Check() error {
	type key struct {
		rev uint64
		key string
	}
	byRevisionAndKey := make(map[key]Event, len(l.events))
	type keyVersion struct{ create, version uint64 }
	versions := map[string]keyVersion{}

	for i, e := range l.events {
		if i > 0 && !before(l.events[i-1], e) {
			return fmt.Errorf("two events at one place: %s and %s", l.events[i-1], e)
		}
		byRevisionAndKey[key{e.Revision, e.Key}] = e

		prev := versions[e.Key]
		cur := keyVersion{e.Create, e.Version}
		switch {
		case e.Delete && prev.create == 0:
			return fmt.Errorf("%s of a key that is not there", e)
		case e.Delete:
			cur = keyVersion{}
		case e.Version == 0: // the watch does not report versions
			cur = keyVersion{max(prev.create, e.Revision), 0}
		case prev.create == 0 && cur != keyVersion{e.Revision, 1}, prev.create != 0 && cur != keyVersion{prev.create, prev.version + 1}:
			return fmt.Errorf("%s follows create %d, version %d", e, prev.create, prev.version)
		}
		versions[e.Key] = cur
	}

	for _, a := range l.acked {
		e, ok := byRevisionAndKey[key{a.Revision, a.Key}]
		if !ok || e.Value != a.Value || e.Delete != a.Delete {
			return fmt.Errorf("%s was acknowledged; the log has %v there (%v)", a, e, ok)
		}
	}
	return nil
}

// At returns the keys and their values at the revision rev.
func (l *Log) At(rev uint64) map[string]string {
	out := map[string]string{}
	for _, e := range l.events {
		switch {
		case e.Revision > rev:
			return out
		case e.Delete:
			delete(out, e.Key)
		default:
			out[e.Key] = e.Value
		}
	}
	return out
}

// Feed records what one watcher received, across all resumptions of its watch. Any goroutine may call its
// methods, but they must be called in the order of arrival.
type Feed struct {
	// Name identifies the watcher in error messages.
	Name string
	// Wants reports whether the watch covers an event. If it is nil, the watch covers all events.
	Wants func(e *Event) bool

	mu      sync.Mutex
	steps   []step
	reached uint64 // the highest revision seen
}

type stepKind byte

const (
	stepBatch stepKind = iota
	stepBegin
	stepCompacted
)

// step is one recorded call of Batch, Begin or Compacted.
type step struct {
	kind   stepKind
	rev    uint64
	events []Event
}

// NewFeed returns the feed of a watch that starts after the given revision.
func NewFeed(name string, after uint64, wants func(e *Event) bool) *Feed {
	f := &Feed{Name: name, Wants: wants}
	f.Begin(after)
	return f
}

func (f *Feed) add(s step) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps = append(f.steps, s)
	if s.kind != stepCompacted {
		f.reached = max(f.reached, s.rev)
	}
	for _, e := range s.events {
		f.reached = max(f.reached, e.Revision)
	}
}

// Begin records that the watch starts or resumes after the given revision.
func (f *Feed) Begin(after uint64) { f.add(step{kind: stepBegin, rev: after}) }

// Batch records a batch of events. progress is the revision up to which the server claims to have sent
// all events, or 0 if it makes no claim. A batch without events is a progress notification.
func (f *Feed) Batch(progress uint64, events ...Event) {
	f.add(step{kind: stepBatch, rev: progress, events: append([]Event(nil), events...)})
}

// Compacted records that the watch ended because the history before rev was compacted.
func (f *Feed) Compacted(rev uint64) { f.add(step{kind: stepCompacted, rev: rev}) }

// At returns the revision that the watcher has reached, after which it can resume.
func (f *Feed) At() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reached
}

// Events returns the received events in the order of arrival.
func (f *Feed) Events() (out []Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.steps {
		out = append(out, s.events...)
	}
	return out
}

// Judge checks a feed against the log. Up to the revision that it reached, the watcher must have received
// every wanted event exactly once, in order and unchanged, except those reported as compacted. Every
// progress notification must have been true.
func (l *Log) Judge(f *Feed) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := feedChecker{log: l, feed: f}
	for i, s := range f.steps {
		if err := c.checkStep(s); err != nil {
			return fmt.Errorf("watcher %s, step %d of %d: %w", f.Name, i+1, len(f.steps), err)
		}
	}
	return nil
}

// feedChecker compares the steps of a feed with the log, one at a time.
type feedChecker struct {
	log         *Log
	feed        *Feed
	started     bool
	next        int    // index of the first log event not yet received
	progressRev uint64 // the watch is declared complete up to this revision
	last        Event
	compactRev  uint64 // set from a compaction notice until the watch resumes
}

func (c *feedChecker) checkStep(s step) error {
	switch s.kind {
	case stepCompacted:
		if s.rev <= c.progressRev+1 {
			return fmt.Errorf("compaction before %d was reported, but the watcher resumes after %d", s.rev, c.progressRev)
		}
		c.compactRev = s.rev
		return nil
	case stepBegin:
		return c.checkBegin(s.rev)
	}

	if c.compactRev != 0 {
		return fmt.Errorf("a batch came after the watch had ended as compacted at %d", c.compactRev)
	}
	for _, e := range s.events {
		if err := c.checkEvent(e); err != nil {
			return err
		}
	}

	if s.rev == 0 {
		return nil
	}
	return c.checkProgress(s.rev)
}

// checkBegin checks that a resumed watch skips only revisions that were reported as compacted. The first
// start may be at any revision.
func (c *feedChecker) checkBegin(after uint64) error {
	if !c.started {
		c.started, c.progressRev = true, after
		c.skip(after)
		return nil
	}
	reached := max(c.progressRev, c.last.Revision)
	if after < reached || (after > reached && after >= c.compactRev) {
		return fmt.Errorf("the watch restarts after %d, but had reached %d (compacted before %d): a bug in the test",
			after, reached, c.compactRev)
	}
	c.compactRev = 0
	c.progressRev = after
	c.skip(after)
	return nil
}

// skip advances past the log's events up to and including rev.
func (c *feedChecker) skip(rev uint64) {
	for c.next < len(c.log.events) && c.log.events[c.next].Revision <= rev {
		c.next++
	}
}

// nextWanted advances to the next event that the watcher should receive, and returns it, or nil at the
// end of the log.
func (c *feedChecker) nextWanted() *Event {
	for c.next < len(c.log.events) {
		if e := &c.log.events[c.next]; c.feed.Wants == nil || c.feed.Wants(e) {
			return e
		}
		c.next++
	}
	return nil
}

func (c *feedChecker) checkEvent(e Event) error {
	switch {
	case c.feed.Wants != nil && !c.feed.Wants(&e):
		return fmt.Errorf("%s is outside the watched range", e)
	case e.Revision <= c.progressRev:
		return fmt.Errorf("%s was delivered after progress %d", e, c.progressRev)
	case c.last.Revision != 0 && !before(c.last, e):
		if e == c.last {
			return fmt.Errorf("%s was delivered twice", e)
		}
		return fmt.Errorf("%s was delivered after %s", e, c.last)
	}

	want := c.nextWanted()
	switch {
	case want == nil:
		return fmt.Errorf("%s was delivered, but is not in the log", e)
	case *want == e:
	case before(*want, e):
		return fmt.Errorf("%s was left out before %s", *want, e)
	default:
		return fmt.Errorf("%s was delivered instead of %s", e, *want)
	}

	c.next++
	c.last = e
	return nil
}

func (c *feedChecker) checkProgress(rev uint64) error {
	switch want := c.nextWanted(); {
	case rev < c.progressRev:
		return fmt.Errorf("progress goes back from %d to %d", c.progressRev, rev)
	case rev < c.last.Revision:
		return fmt.Errorf("progress %d is less than the revision of %s", rev, c.last)
	case rev > c.log.head:
		return fmt.Errorf("progress %d is ahead of the store, which is at %d", rev, c.log.head)
	case want != nil && want.Revision <= rev:
		return fmt.Errorf("progress %d was reported without %s", rev, *want)
	}
	c.progressRev = rev
	return nil
}

// Walk calls fn for every revision from 1 to the head with the keys below prefix as
// they were then. fn must not keep the map.
func (l *Log) Walk(prefix string, fn func(rev uint64, keys map[string]string)) {
	keys := map[string]string{}
	i := 0
	for rev := uint64(1); rev <= l.head; rev++ {
		for ; i < len(l.events) && l.events[i].Revision == rev; i++ {
			e := &l.events[i]
			switch {
			case !strings.HasPrefix(e.Key, prefix):
			case e.Delete:
				delete(keys, e.Key)
			default:
				keys[e.Key] = e.Value
			}
		}
		fn(rev, keys)
	}
}
