package silence

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	// chunkBytes is the most that is written at once, so that a large request shows its progress.
	chunkBytes = 64 << 10
	// burstGap is the pause after which a write counts as the start of another request.
	burstGap = time.Second
)

// conn is closed if a Read or Write stays blocked without a sign of life. An unused one costs nothing.
type conn struct {
	net.Conn
	guard   *Guard
	address string
	peer    Peer
	limit   time.Duration
	warn    func(error)

	open   context.Context // ends with Close
	cancel context.CancelFunc

	mu       sync.Mutex
	blocked  int         // calls of Read and Write that have not returned
	lastSign time.Time   // when one began or returned, or the server was seen working
	burst    int         // bytes written since the last burstGap
	timer    *time.Timer // runs check; nil if no check is due
	failure  error       // why the guard has closed the connection
}

func (c *conn) Read(b []byte) (int, error) {
	c.begin(0)
	n, err := c.Conn.Read(b)
	return n, c.end(err)
}

func (c *conn) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		chunk := b[written:min(written+chunkBytes, len(b))]

		c.begin(len(chunk))
		n, writeErr := c.Conn.Write(chunk)
		err = c.end(writeErr)
		written += n
	}
	return written, err
}

func (c *conn) Close() error {
	c.cancel()

	c.mu.Lock()
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}

// begin notes a call that sends so many bytes.
func (c *conn) begin(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if bytes > 0 && now.Sub(c.lastSign) >= burstGap {
		c.burst = 0
	}
	c.burst += bytes
	c.blocked++
	c.lastSign = now

	if c.timer == nil && c.open.Err() == nil {
		c.timer = time.AfterFunc(checkInterval, c.check)
	}
}

// end notes that a call has returned, and explains its error.
func (c *conn) end(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.blocked--
	c.lastSign = time.Now()
	if err != nil && c.failure != nil {
		return c.failure
	}
	return err
}

// check runs at intervals while a call is blocked.
func (c *conn) check() {
	activity := Unknown
	if c.peer.Ask != nil && c.isSilent() {
		ctx, cancel := context.WithTimeout(c.open, askTimeout)
		activity = c.peer.Ask(ctx)
		cancel()
	}

	failure := c.judge(activity)
	if failure == nil {
		return
	}
	c.warn(failure)
	_ = c.Close()

	if activity == Idle && c.peer.End != nil {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		c.peer.End(ctx)
	}
}

func (c *conn) isSilent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked > 0 && time.Since(c.lastSign) >= checkInterval
}

// judge returns why the connection must be closed. Otherwise it schedules the next check, if one is needed.
func (c *conn) judge(activity Activity) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.blocked == 0 || c.open.Err() != nil {
		c.timer = nil
		return nil
	}
	if activity == Working {
		c.lastSign = time.Now()
	}

	silence := time.Since(c.lastSign)
	switch decide(activity, silence, c.limit, c.burst) {
	case keepWaiting:
		c.timer.Reset(checkInterval - silence%checkInterval)
		return nil
	case replaceAndExtend:
		c.guard.extend(c.address, 2*c.limit)
	case replace:
	}

	// The error is no timeout, after which a driver would go on using the connection.
	c.failure = fmt.Errorf("the connection to %s was silent for %s, and was closed; check the network, proxies and the server",
		c.address, silence.Round(time.Second))
	return c.failure
}

type decision uint8

const (
	keepWaiting decision = iota
	replace
	replaceAndExtend // the server or the network may only be slow
)

// decide returns what to do about a silence that follows a request of so many bytes.
func decide(activity Activity, silence, limit time.Duration, requestBytes int) decision {
	// A server is also idle while a large request is on its way. And at the first check, it may just have responded.
	isBroken := activity == Gone || (activity == Idle && requestBytes < chunkBytes)

	switch {
	case isBroken && silence >= 2*checkInterval:
		return replace
	case silence >= limit:
		return replaceAndExtend
	}
	return keepWaiting
}
