package client

import (
	"context"
	"strings"
	"time"

	"nekoq/services/errs"
)

// minExtension keeps a very short ack wait from canceling handlers.
const minExtension = time.Second

// reasonLost is the reason of a retry that the server counts as a lost delivery, and not as a handler's failure.
const reasonLost = "the client disconnected"

// ackDeadline is the earliest time at which the server may redeliver a message. It counts from before the request
// that received or extended the message, because the server's time may have started at any moment since.
type ackDeadline struct {
	at        time.Time
	extension time.Duration // what each extension asks for
}

func firstAckDeadline(requested time.Time, ackWait time.Duration) ackDeadline {
	return ackDeadline{at: requested.Add(ackWait), extension: max(ackWait, minExtension)}
}

func (a ackDeadline) extendAt() time.Time { return a.at.Add(-a.extension * 3 / 4) }

// startBy leaves time for an extension. After a long poll it has usually passed, so the handler waits for one.
func (a ackDeadline) startBy() time.Time { return a.at.Add(-a.extension / 2) }

// cancelAt leaves the handler time to return.
func (a ackDeadline) cancelAt() time.Time { return a.at.Add(-a.extension / 5) }

// The causes with which a handler's context ends, unless this process has stalled.
var (
	errNotExtended = errs.New(errs.DeadlineExceeded,
		"the message's ack deadline could not be extended in time, so another consumer may get it; check the connection, or raise ack_wait")
	errReceiptRejected = errs.New(errs.StaleToken, "the message was redelivered to another consumer, or is already settled")
)

// whyNotExtended explains a missed ack deadline. stall is a result of stallSince.
func whyNotExtended(stall time.Duration) error {
	if stall == 0 {
		return errNotExtended
	}
	return errs.New(errs.DeadlineExceeded,
		"the message's ack deadline could not be extended in time, because %s; prevent that, or raise ack_wait", describeStall(stall))
}

// isStored reports whether the server has a copy of the message, which it has not of an at_most_once one.
func (d *delivery) isStored() bool { return !strings.HasPrefix(d.m.Receipt, "direct-") }

func (d *delivery) hasTimeToStart() bool {
	return !d.isStored() || time.Now().Before(d.deadline.startBy())
}

// admit reports whether the handler of a message may start, and then cancels it before the ack deadline.
func (c *consumer) admit(d *delivery, cancel context.CancelCauseFunc) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	// A message that follows another does not wait, because that one may be with another consumer by then.
	if !d.hasTimeToStart() && (d.follows || !c.awaitExtensionLocked(d)) {
		return false
	}
	if d.lost {
		return false
	}

	// The server has refused any late acknowledgement although this delivery was the latest, and so it always will.
	c.lateAcks.remove(d.id)

	d.phase, d.cancel = running, cancel
	if d.isStored() {
		d.watchdog = time.AfterFunc(time.Until(d.deadline.cancelAt()), func() { c.expire(d) })
	}
	return true
}

// awaitExtensionLocked reports whether an extension has given a message time to start.
func (c *consumer) awaitExtensionLocked(d *delivery) bool {
	timedOut, due := false, time.Now().Add(d.deadline.extension)
	timeout := time.AfterFunc(d.deadline.extension, func() {
		c.mq.c.cfg.Logger.Warn("returning a message that no handler has seen", "queue", c.sub.Queue, "id", d.id, "error", whyNotExtended(stallSince(due)))
		c.mu.Lock()
		defer c.mu.Unlock()
		timedOut = true
		c.extended.Broadcast()
	})
	defer timeout.Stop()

	for !d.hasTimeToStart() {
		if d.lost || timedOut || c.stopping {
			return false
		}
		c.extended.Wait()
	}
	return true
}

// expire cancels a handler. The extensions go on, because the message is best left with a handler that ignores that.
func (c *consumer) expire(d *delivery) {
	c.mu.Lock()
	d.stall = d.stallSoFar()
	d.expired = true
	cause, isRunning := whyNotExtended(d.stall), d.phase == running
	c.mu.Unlock()

	if isRunning {
		d.cancel(cause)
		c.mq.c.cfg.Logger.Warn("canceled a message handler", "queue", c.sub.Queue, "id", d.id, "error", cause)
	}
}

// stallSoFar returns how late the watchdog has fired, or how overdue it is: when a suspended process resumes, its
// goroutines run in any order. The caller holds the consumer's lock.
func (d *delivery) stallSoFar() time.Duration {
	if d.expired {
		return d.stall
	}
	return stallSince(d.deadline.cancelAt())
}

// lose records that the server has rejected a receipt, and cancels its handler. The caller holds the consumer's lock.
func (d *delivery) lose() {
	d.lost = true
	if d.phase != running {
		return
	}

	if stall := d.stallSoFar(); stall > 0 {
		d.cancel(whyNotExtended(stall))
		return
	}
	d.cancel(errReceiptRejected)
}

// extendFrom records an extension that was requested at the given time. The caller holds the consumer's lock.
func (d *delivery) extendFrom(requested time.Time) {
	d.deadline.at = requested.Add(d.deadline.extension)
	d.renewAt = d.deadline.extendAt()
	if d.watchdog != nil && d.watchdog.Stop() {
		d.watchdog.Reset(time.Until(d.deadline.cancelAt()))
	}
}
