package doors

import (
	"container/list"
	"log/slog"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/wake"
	"nekoq/services/limits"
)

const (
	// newcomerDivisor gives the part of the descriptors that is kept for new connections.
	newcomerDivisor = 16
	// warningInterval limits how often the lack of descriptors is logged.
	warningInterval = 10 * time.Second
)

// descriptors shares the file descriptors of all listeners among their users.
//
// The user of a connection is not known when it is accepted, so a sixteenth is kept for these newcomers. One that
// authenticates while the rest is in use takes the place of another connection, and is settled from then on.
// Connections that never authenticate take no more than that sixteenth from those that have.
type descriptors struct {
	limit int64
	log   *slog.Logger

	mu           sync.Mutex
	used         int64     // includes reservations and the connections of other nodes, which are in no ledger
	ledger       ledger    // by user
	unidentified ledger    // by address
	newcomers    list.List // of *limitedConn, the oldest first
	freed        wake.Broadcast
	lastWarning  time.Time
}

// charge is what one connection has of the descriptors. Their mutex guards it.
type charge struct {
	entry
	taken    int64         // descriptors that have not been returned yet
	newcomer *list.Element // nil once the connection is settled
}

// take charges the descriptors of a new connection, and closes other connections if there are none left. It waits
// only if no connection may be closed, and returns false if done is closed first.
func (d *descriptors) take(c *limitedConn, done <-chan struct{}) bool {
	name := "unauthenticated at " + limits.SourceOf(c.TCPConn.RemoteAddr().String())

	for {
		d.mu.Lock()
		if c.charge.amount <= d.limit-d.used {
			d.used += c.charge.amount
			c.charge.taken = c.charge.amount
			c.charge.newcomer = d.newcomers.PushBack(c)
			d.unidentified.add(&c.charge.entry, name)
			d.mu.Unlock()
			return true
		}

		victim := d.victimForAnyone()
		freed := d.freed.Next()
		d.displace(victim)
		d.mu.Unlock()

		if victim != nil {
			victim.closeSocket()
			continue
		}
		select {
		case <-freed:
		case <-done:
			return false
		}
	}
}

// assign moves a connection to the holder that it has authenticated as, and settles it if there is a place.
func (d *descriptors) assign(c *limitedConn, id *identity) {
	d.mu.Lock()
	if !d.removeFromLedger(c) { // it is closed
		d.mu.Unlock()
		return
	}

	var victim *limitedConn
	if c.charge.newcomer != nil {
		victim = d.findPlace(c, id)
	}
	if !id.isNode {
		d.ledger.add(&c.charge.entry, id.holder)
	}
	d.mu.Unlock()

	if victim != nil {
		victim.closeSocket()
	}
}

// findPlace settles a newcomer that is not in the ledger, and returns the connection that must be closed for it,
// if any. If all holders are small and none is larger, it remains a newcomer: it is served until the descriptors
// run out.
func (d *descriptors) findPlace(c *limitedConn, id *identity) (victim *limitedConn) {
	if d.used-d.unidentified.total <= d.limit-d.limit/newcomerDivisor {
		d.settle(c)
		return nil
	}

	if id.isOperator || id.isNode {
		d.settle(c)
		victim = d.victimForAnyone()
	} else if h := d.payerFor(id.holder, c.charge.amount); h != nil {
		d.settle(c)
		victim = h.longestIdle().conn.(*limitedConn)
	}

	if victim != nil {
		d.displace(victim)
	}
	return victim
}

// payerFor returns the holder that gives up a connection for a new one of the named holder, or nil.
func (d *descriptors) payerFor(name string, amount int64) *holder {
	if larger := d.ledger.largerThan(name, amount); larger != nil {
		return larger
	}
	if share.IsSmall(d.limit, d.ledger.held(name)) {
		return nil
	}
	return d.ledger.byName[name]
}

// victimForAnyone returns the connection to close whoever needs its place, or nil. It is never a settled
// connection of a small holder.
func (d *descriptors) victimForAnyone() *limitedConn {
	if h := d.unidentified.largest(); h != nil && d.unidentified.total >= d.limit/newcomerDivisor {
		return h.longestIdle().conn.(*limitedConn)
	}
	if h := d.ledger.largest(); h != nil && !share.IsSmall(d.limit, h.amount) {
		return h.longestIdle().conn.(*limitedConn)
	}
	if oldest := d.newcomers.Front(); oldest != nil {
		return oldest.Value.(*limitedConn)
	}
	return nil
}

// removeFromLedger reports whether the connection was in one of the ledgers.
func (d *descriptors) removeFromLedger(c *limitedConn) bool {
	return d.ledger.remove(&c.charge.entry) || d.unidentified.remove(&c.charge.entry)
}

func (d *descriptors) usage() share.Usage {
	return usageOf(d.limit, d.used, &d.ledger, &d.unidentified)
}

func (d *descriptors) settle(c *limitedConn) {
	if c.charge.newcomer != nil {
		d.newcomers.Remove(c.charge.newcomer)
		c.charge.newcomer = nil
	}
}

// displace logs the lack of descriptors, and takes back that of the victim's socket, which the caller must close.
// A forwarded connection keeps its other descriptors until its server has closed it. victim may be nil.
func (d *descriptors) displace(victim *limitedConn) {
	if now := time.Now(); now.Sub(d.lastWarning) > warningInterval {
		d.lastWarning = now
		d.log.Warn("the listeners are out of file descriptors, and close idle connections of the user who has the most",
			"holders", d.usage().ListLargest(),
			"help", "stop a leak with nekoq clients refuse; if the load is legitimate, raise the process limit (ulimit -n, LimitNOFILE)")
	}
	if victim != nil {
		d.uncharge(victim, 1)
	}
}

// release takes back all descriptors of a closed connection. It may be called more than once.
func (d *descriptors) release(c *limitedConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.uncharge(c, c.charge.taken)
}

// releaseSocket is displace for a connection that is closed for another reason than the lack of descriptors.
func (d *descriptors) releaseSocket(c *limitedConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.charge.holder != nil {
		d.uncharge(c, 1)
	}
}

// keepOnlySocket takes back the other descriptors of a connection that has not authenticated yet.
func (d *descriptors) keepOnlySocket(c *limitedConn) {
	d.mu.Lock()
	defer d.mu.Unlock()

	h := c.charge.holder
	if !d.unidentified.remove(&c.charge.entry) { // it is closed
		return
	}

	d.used -= c.charge.taken - 1
	c.charge.taken = 1
	c.charge.amount = 1
	d.unidentified.add(&c.charge.entry, h.name)
	d.freed.Notify()
}

func (d *descriptors) uncharge(c *limitedConn, amount int64) {
	d.settle(c)
	d.removeFromLedger(c)

	c.charge.taken -= amount
	d.used -= amount
	d.freed.Notify()
}

// reserve takes descriptors for something other than an accepted connection, if they are free.
func (d *descriptors) reserve(amount int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if amount > d.limit-d.used {
		return false
	}
	d.used += amount
	return true
}

func (d *descriptors) unreserve(amount int64) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.used -= amount
	d.freed.Notify()
}

// Descriptors returns how many file descriptors the listeners may use, and who uses them.
func (g *Guard) Descriptors() share.Usage {
	d := g.files
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.usage()
}
