package amqp

import (
	"cmp"
	"sync"

	"github.com/tidwall/btree"

	"nekoq/mq/internal/table/queuetable"
)

// roster orders a dispatcher's consumers, so that a take looks only at those that it may serve. A consumer that
// cannot receive leaves the run queue until it is marked. All methods but mark need the dispatcher's lock.
type roster struct {
	all      map[queuetable.ConsumerID]*consumer
	runQueue *btree.BTreeG[*consumer] // by descending priority, and then least recently served first
	sequence uint64                   // the source of consumer.lastServed

	prioritized int // consumers with a priority

	mu     sync.Mutex
	marked []*consumer
}

func newRoster() *roster {
	less := func(a, b *consumer) bool {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.lastServed, b.lastServed)) < 0
	}
	return &roster{all: map[queuetable.ConsumerID]*consumer{}, runQueue: btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (r *roster) add(c *consumer) {
	r.all[c.id] = c
	if c.priority != 0 {
		r.prioritized++
	}
	r.moveToBack(c)
}

func (r *roster) remove(c *consumer) {
	if r.all[c.id] == c && c.priority != 0 {
		r.prioritized--
	}
	delete(r.all, c.id)
	r.runQueue.Delete(c)
}

func (r *roster) moveToBack(c *consumer) {
	r.runQueue.Delete(c)
	r.sequence++
	c.lastServed = r.sequence
	r.runQueue.Set(c)
}

// mark records that a consumer may have gained credit, room or memory.
func (r *roster) mark(c *consumer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !c.marked {
		c.marked = true
		r.marked = append(r.marked, c)
	}
}

// admitMarked puts the marked consumers back into the run queue, and returns them.
func (r *roster) admitMarked() (marked []*consumer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	marked = r.marked
	r.marked = nil
	for _, c := range marked {
		c.marked = false
		if r.all[c.id] == c {
			r.runQueue.Set(c)
		}
	}
	return marked
}

// next returns up to limit consumers that can receive, all of the highest such priority. If the queue has an
// active consumer, only that one qualifies.
func (r *roster) next(active queuetable.ConsumerID, limit int) (found []*consumer) {
	if active != (queuetable.ConsumerID{}) {
		if c := r.all[active]; c != nil && c.canReceive() {
			return []*consumer{c}
		}
		return nil
	}

	var unable []*consumer
	r.runQueue.Scan(func(c *consumer) bool {
		switch {
		case len(found) == limit || (len(found) > 0 && c.priority < found[0].priority):
			return false
		case c.canReceive():
			found = append(found, c)
		default:
			unable = append(unable, c)
		}
		return true
	})
	for _, c := range unable {
		r.runQueue.Delete(c)
	}
	return found
}
