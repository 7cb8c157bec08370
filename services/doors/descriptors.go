package doors

import (
	"container/list"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/errs"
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
// The user of a connection is not known when it is accepted, so a sixteenth is kept for these newcomers. While the
// rest is in use, the largest holder gets no more on the busiest port. Others settle in the first half of that
// sixteenth, so that a health check or a command closes nothing, and then take the places of a larger holder.
// No holder takes a place from itself: its clients would reconnect, and close each other for ever.
type descriptors struct {
	limit int64
	log   *slog.Logger

	mu           sync.Mutex
	used         int64            // includes reservations and the connections of other nodes, which are in no ledger
	ledger       ledger           // by user
	unidentified ledger           // by address
	byPort       map[string]int64 // by the setting of the address
	newcomers    list.List        // of *limitedConn, the oldest first
	freed        wake.Broadcast
	lastWarning  time.Time
}

// charge is what one connection has of the descriptors. Their mutex guards it.
type charge struct {
	entry
	port     string        // its key in byPort
	taken    int64         // descriptors that have not been returned yet
	newcomer *list.Element // nil once the connection is settled
}

// take charges the descriptors of a new connection, and closes other connections if there are none left. It waits
// only if no connection may be closed, and returns false if done is closed first.
func (d *descriptors) take(c *limitedConn, done <-chan struct{}) bool {
	for {
		d.mu.Lock()
		if c.charge.amount <= d.limit-d.used {
			d.count(c, c.charge.amount)
			d.addUnidentified(c)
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

func (d *descriptors) addUnidentified(c *limitedConn) {
	if c.charge.newcomer == nil {
		c.charge.newcomer = d.newcomers.PushBack(c)
	}
	d.unidentified.add(&c.charge.entry, "unauthenticated at "+limits.SourceOf(c.TCPConn.RemoteAddr().String()))
}

// assign moves a connection to the holder that it has authenticated as. If that holder gets no place, the
// connection counts as unauthenticated until it is closed.
func (d *descriptors) assign(c *limitedConn, id *identity) error {
	victim, err := d.move(c, id)
	if victim != nil {
		victim.closeSocket()
	}
	return err
}

// move is the part of assign that needs the mutex.
func (d *descriptors) move(c *limitedConn, id *identity) (victim *limitedConn, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.removeFromLedger(c) { // it is closed
		return nil, nil
	}

	// Clients of HTTP and etcd are anonymous while they log in, which must not get their user a place.
	previous := c.identity.Swap(id)
	hasLoggedIn := previous != nil && previous.name == auth.Anonymous && id.name != auth.Anonymous
	if previous == nil || hasLoggedIn {
		victim, err = d.findPlace(c, id)
	}
	if err != nil {
		c.identity.Store(nil)
		d.addUnidentified(c)
		d.warn()
		return nil, err
	}

	if victim != nil {
		d.displace(victim)
	}
	if !id.isNode {
		d.ledger.add(&c.charge.entry, id.holder)
	}
	return victim, nil
}

// findPlace settles or rejects a connection that is in no ledger, and returns the one that must be closed for it,
// if any.
func (d *descriptors) findPlace(c *limitedConn, id *identity) (victim *limitedConn, err error) {
	if d.leavesFree(d.limit/newcomerDivisor) || id.isReplacement {
		d.settle(c)
		return nil, nil
	}

	isPrivileged := id.isOperator || id.isNode
	larger := d.ledger.largerThan(id.holder, c.charge.amount)
	switch {
	case !isPrivileged && larger == nil && d.isBusiest(c.charge.port):
		return nil, d.exhausted()
	case !d.isOverfull():
		d.settle(c)
		return nil, nil
	case isPrivileged:
		d.settle(c)
		return d.victimForAnyone(), nil
	case larger != nil:
		d.settle(c)
		return larger.longestIdle().conn.(*limitedConn), nil
	case share.IsSmall(d.limit, d.ledger.held(id.holder)):
		return nil, nil // it remains a newcomer, and is served until the descriptors run out
	}
	return nil, d.exhausted()
}

// leavesFree reports whether an amount is left for connections that have not authenticated.
func (d *descriptors) leavesFree(amount int64) bool {
	return d.used-d.unidentified.total <= d.limit-amount
}

// isOverfull reports whether those connections are left with less than half of their sixteenth.
func (d *descriptors) isOverfull() bool { return !d.leavesFree(d.limit / newcomerDivisor / 2) }

func (d *descriptors) isBusiest(port string) bool {
	for _, amount := range d.byPort {
		if amount > d.byPort[port] {
			return false
		}
	}
	return true
}

func (d *descriptors) exhausted() error {
	const help = "close connections, raise the server's limit (ulimit -n, LimitNOFILE), or use another node"
	return errs.New(errs.TooManyRequests, "the server is near its limit of %d file descriptors for connections; %s", d.limit, help).
		With(errs.Detail{Limit: strconv.FormatInt(d.limit, 10), Help: help})
}

// victimForAnyone returns the connection to close whoever needs its place, or nil. It is never a settled
// connection of a small holder.
func (d *descriptors) victimForAnyone() *limitedConn {
	if h := d.unidentified.largest(); h != nil && !d.isOverfull() {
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
	d.warn()
	if victim != nil {
		d.uncharge(victim, 1)
	}
}

func (d *descriptors) warn() {
	if now := time.Now(); now.Sub(d.lastWarning) > warningInterval {
		d.lastWarning = now
		d.log.Warn("the listeners are out of file descriptors, and reject or close connections of the user who has the most",
			"holders", d.usage().ListLargest(),
			"help", "stop a leak with nekoq clients refuse; if the load is legitimate, raise the process limit (ulimit -n, LimitNOFILE)")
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

	d.count(c, 1-c.charge.taken)
	c.charge.amount = 1
	d.unidentified.add(&c.charge.entry, h.name)
	d.freed.Notify()
}

func (d *descriptors) uncharge(c *limitedConn, amount int64) {
	d.settle(c)
	d.removeFromLedger(c)

	d.count(c, -amount)
	d.freed.Notify()
}

// count changes the number of descriptors that a connection has.
func (d *descriptors) count(c *limitedConn, change int64) {
	if d.byPort == nil {
		d.byPort = map[string]int64{}
	}

	c.charge.taken += change
	d.byPort[c.charge.port] += change
	d.used += change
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
