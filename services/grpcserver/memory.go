package grpcserver

import "nekoq/services/internal/link"

// ClientName implements link.Owner.
func (c *conn) ClientName() string {
	addr := c.nc.RemoteAddr().String()
	if client := c.client.Load(); client != nil && client.Name != "" {
		return addr + " (user " + client.Name + ")"
	}
	return addr
}

// Evict implements link.Owner.
func (c *conn) Evict(reason error) { c.fail(reason) }

// reservePending charges the buffered requests to Options.Room, and reports whether that has the memory.
func (c *conn) reservePending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.memory.Set(int64(c.pendingBytes))
}

// beginMessageLocked records that a stream waits for the rest of a message. Only then can the connection stall:
// the memory of complete requests depends on their handlers.
func (c *conn) beginMessageLocked(s *stream) {
	if !s.inMessage {
		s.inMessage = true
		c.partialMessages++
		c.memory.BeginWait()
	}
}

// endMessageLocked undoes beginMessageLocked, and counts that as progress.
func (c *conn) endMessageLocked(s *stream) {
	if !s.inMessage {
		return
	}

	s.inMessage = false
	c.partialMessages--
	c.memory.EndWait()
	if c.partialMessages > 0 {
		c.memory.BeginWait()
	}
}

// sendReservation charges an outgoing message to Options.Room. It is acquired only if the message spans
// several frames or must wait for the send window.
type sendReservation struct {
	conn   *conn
	size   int64
	holder *link.Holder // nil until it is acquired
}

func (r *sendReservation) acquire() bool {
	if r.holder != nil {
		return true
	}

	holder := &link.Holder{Share: r.conn.srv.opts.Room, Owner: r.conn, IsResponse: true}
	if !holder.TakeOrRetry(r.size) {
		return false
	}
	holder.BeginWait()
	r.holder = holder
	return true
}

// advance records that the client has accepted n bytes.
func (r *sendReservation) advance(n int) {
	if r.holder != nil {
		r.holder.Advance(n)
	}
}

func (r *sendReservation) release() {
	if r.holder != nil {
		r.holder.Return(r.size)
	}
}
