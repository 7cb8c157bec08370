package mqtt

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/mq/internal/table/mqtttable"
)

// waitlist holds what a connection gets with QoS 0 while something older has yet to be sent. The pump merges it
// with the backlog by their positions. Usually it is empty, and live messages go straight to the output.
type waitlist struct {
	conn   *connection
	isIdle atomic.Bool // it is empty, and the backlog has nothing to send

	mu      sync.Mutex
	items   list.List                // of *waitingItem
	scans   map[string]*list.Element // by filter
	changes uint64                   // how often the backlog has got something to send
	closed  bool

	hasLateScan atomic.Bool // it may stay set until the last scan has ended
}

// waitingItem has one of message and scan.
type waitingItem struct {
	after   uint64 // the position that it follows
	message *liveMessage
	since   time.Time // when the message began to wait
	scan    *retainedScan
	element *list.Element
}

// retainedScan sends a subscription those retained messages that it gets with QoS 0.
type retainedScan struct {
	mqtttable.RetainedScan
	subscription mqtttable.Subscription
	from, upTo   uint64 // their positions; later ones arrive as live messages
	asLive       bool   // it stands in for live messages that the node has missed
	isLate       bool   // it follows entries of the backlog that can be newer than its messages
}

// optionsFor returns how the session with that backlog gets a message, unless the scan leaves it out.
func (s *retainedScan) optionsFor(m *mqtttable.RetainedMessage, backlog uint64) (options mqtttable.Options, applies bool) {
	switch {
	case m.Position < s.from || m.Position > s.upTo:
		return options, false
	case !s.asLive:
		options = s.subscription.ForRetained(m)
	case s.subscription.NoLocal && m.From == backlog:
		return options, false
	default:
		options.Add(s.subscription, m.QoS, true /* retain */)
	}
	return options, options.QoS == 0
}

func (w *waitlist) init(c *connection) { w.conn = c }

// append adds an item at the node's position, unless it has a later one. The caller holds mu.
func (w *waitlist) append(item *waitingItem) {
	item.after = max(item.after, w.conn.listener.progress.Position())
	item.element = w.items.PushBack(item)
	w.isIdle.Store(false)
}

// offer sends a live message, or lets it wait. Its result is that of output.offerLive.
func (w *waitlist) offer(m *liveMessage) (unwritten int) {
	out := &w.conn.out
	if w.isIdle.Load() {
		return out.offerLive(&m.Publish, m.size, m.shared)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed { // it is lost with the connection
		return m.size
	}

	waiting := *m // the caller uses m again
	unwritten = out.reserveLive(&waiting)
	if unwritten > 0 {
		w.append(&waitingItem{message: &waiting, since: time.Now()})
		out.wake()
	}
	return unwritten
}

// addRetained adds the messages that were retained until now, for new or repeated subscriptions.
func (w *waitlist) addRetained(subscriptions []*subscription) {
	for _, s := range subscriptions {
		w.stopRetained(s.filter)
		w.addScan(s, retainedScan{upTo: w.conn.listener.progress.Position()})
	}
}

// resumeRetained completes the subscriptions that an earlier connection has left within their gap. The gap omits
// a topic that was updated since, and an update with QoS 0 was not kept.
func (w *waitlist) resumeRetained(subscriptions []*subscription) {
	for _, s := range subscriptions {
		if s.gapPosition != 0 {
			w.addScan(s, retainedScan{from: s.gapPosition + 1, upTo: w.conn.listener.progress.Position(), isLate: true})
		}
	}
}

// addScan adds the retained messages of a subscription within a range of positions. A subscription has one scan,
// so an unfinished one begins again with the longer range.
func (w *waitlist) addScan(s *subscription, scan retainedScan) {
	w.mu.Lock()
	defer w.mu.Unlock()

	scan.Filter = s.filter
	scan.subscription = s.Subscription
	if element := w.scans[s.filter]; element != nil {
		earlier := w.items.Remove(element).(*waitingItem).scan
		scan.from = earlier.from
		scan.asLive = earlier.asLive
	}
	if scan.isLate {
		w.hasLateScan.Store(true)
	}
	item := &waitingItem{after: scan.upTo, scan: &scan}
	w.append(item)

	if w.scans == nil {
		w.scans = map[string]*list.Element{}
	}
	w.scans[s.filter] = item.element
}

func (w *waitlist) stopRetained(filter string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if element := w.scans[filter]; element != nil {
		w.items.Remove(element)
		w.forgetScan(filter)
		w.conn.out.wake() // for what has waited behind it
	}
}

// first returns nil if the list is empty.
func (w *waitlist) first() *waitingItem {
	w.mu.Lock()
	defer w.mu.Unlock()

	if front := w.items.Front(); front != nil {
		return front.Value.(*waitingItem)
	}
	return nil
}

// remove removes an item that was sent. A scan may have been stopped meanwhile.
func (w *waitlist) remove(item *waitingItem) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.items.Remove(item.element)
	if item.scan != nil && w.scans[item.scan.Filter] == item.element {
		w.forgetScan(item.scan.Filter)
	}
}

// forgetScan needs mu.
func (w *waitlist) forgetScan(filter string) {
	delete(w.scans, filter)
	if len(w.scans) == 0 {
		w.hasLateScan.Store(false)
	}
}

// noteStored makes live messages wait until the pump has looked at the backlog.
func (w *waitlist) noteStored() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes++
	w.isIdle.Store(false)
}

// version returns the argument of noteDrained. The pump calls it before it reads the backlog.
func (w *waitlist) version() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changes
}

// noteDrained records that the whole backlog was sent, unless it has changed since that version.
func (w *waitlist) noteDrained(version uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if version == w.changes && w.items.Len() == 0 {
		w.scans = nil
		w.isIdle.Store(true)
	}
}

// close frees the messages. The pump must have stopped.
func (w *waitlist) close() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.closed = true
	w.scans = nil
	for w.items.Len() > 0 {
		if item := w.items.Remove(w.items.Front()).(*waitingItem); item.message != nil {
			w.conn.out.discardReserved(item.message)
		}
	}
}
