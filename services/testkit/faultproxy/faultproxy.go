// Package faultproxy proxies the connections between two nodes of a test, and injects network faults. It
// can delay, stall or corrupt each direction separately, and close or reject connections.
//
// A Link is safe for concurrent use. Only tests import it.
package faultproxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// Direction is the direction in which bytes travel on a link.
type Direction int

// Out is from the dialing side to the accepting side, and Back is the reverse.
const (
	Out Direction = iota
	Back
)

// ErrCut is returned for a new connection over a link that is cut or closed.
var ErrCut = errors.New("faultproxy: the link is cut")

// Link proxies the connections from one node to another.
type Link struct {
	dial func(ctx context.Context) (net.Conn, error)

	mu      sync.Mutex
	cut     bool
	stalled [2]bool
	garbled [2]bool
	delay   [2]time.Duration
	changed chan struct{} // closed and replaced on every change
	pairs   map[*connPair]struct{}
	closed  bool
	wg      sync.WaitGroup
}

type connPair struct{ client, server net.Conn }

// New returns a link that uses dial to connect to its target.
func New(dial func(ctx context.Context) (net.Conn, error)) *Link {
	return &Link{dial: dial, changed: make(chan struct{}), pairs: map[*connPair]struct{}{}}
}

// Serve proxies every connection that ln accepts, until ln is closed.
func (l *Link) Serve(ln net.Listener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_ = l.Carry(ctx, c)
		cancel()
	}
}

// Carry dials the target and proxies client to it in the background. It takes ownership of client.
func (l *Link) Carry(ctx context.Context, client net.Conn) error {
	l.mu.Lock()
	reject := l.cut || l.closed
	l.mu.Unlock()
	if reject {
		_ = client.Close()
		return ErrCut
	}

	server, err := l.dial(ctx)
	if err != nil {
		_ = client.Close()
		return err
	}

	p := &connPair{client, server}
	l.mu.Lock()
	if l.cut || l.closed {
		l.mu.Unlock()
		p.close()
		return ErrCut
	}
	l.pairs[p] = struct{}{}
	l.wg.Add(2)
	l.mu.Unlock()

	go l.pump(p, Out, client, server)
	go l.pump(p, Back, server, client)
	return nil
}

func (p *connPair) close() {
	_ = p.client.Close()
	_ = p.server.Close()
}

// chunk holds the bytes of one read until they are due for delivery.
type chunk struct {
	data []byte
	due  time.Time
}

// pump copies the bytes of one direction. It reads and writes on separate goroutines, so that a delay
// does not reduce throughput.
func (l *Link) pump(p *connPair, d Direction, from, to net.Conn) {
	defer l.wg.Done()
	queue := make(chan chunk, 1024)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer l.closePair(p)
		for c := range queue {
			if !l.awaitDelivery(d, c.due) {
				return
			}
			if _, err := to.Write(c.data); err != nil {
				return
			}
		}
	}()

	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			l.mu.Lock()
			due, garbled := time.Now().Add(l.delay[d]), l.garbled[d]
			l.mu.Unlock()
			for i := 0; garbled && i < n; i++ {
				buf[i] = ^buf[i]
			}

			select {
			case queue <- chunk{bytes.Clone(buf[:n]), due}:
			case <-done:
				return
			}
		}
		if err != nil {
			close(queue)
			if !errors.Is(err, io.EOF) {
				l.closePair(p)
			}
			<-done
			return
		}
	}
}

// awaitDelivery waits until a chunk is due and its direction is not stalled. It returns false if the link
// is cut or closed.
func (l *Link) awaitDelivery(d Direction, due time.Time) bool {
	for {
		l.mu.Lock()
		stalled, closed, changed := l.stalled[d], l.closed || l.cut, l.changed
		l.mu.Unlock()
		if closed {
			return false
		}

		remaining := time.Until(due)
		if !stalled && remaining <= 0 {
			return true
		}
		if stalled {
			<-changed
			continue
		}

		t := time.NewTimer(remaining)
		select {
		case <-t.C:
		case <-changed:
		}
		t.Stop()
	}
}

func (l *Link) closePair(p *connPair) {
	l.mu.Lock()
	delete(l.pairs, p)
	l.mu.Unlock()
	p.close()
}

// update runs fn under the lock, and wakes the goroutines in awaitDelivery.
func (l *Link) update(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
	close(l.changed)
	l.changed = make(chan struct{})
}

// Stall holds back the bytes of a direction until Heal, as packet loss would.
func (l *Link) Stall(d Direction) { l.update(func() { l.stalled[d] = true }) }

// Garble inverts every bit of a direction until Heal.
func (l *Link) Garble(d Direction) { l.update(func() { l.garbled[d] = true }) }

// Delay makes the bytes of a direction arrive later.
func (l *Link) Delay(d Direction, by time.Duration) { l.update(func() { l.delay[d] = by }) }

// Break closes the current connections, but allows new ones.
func (l *Link) Break() {
	l.mu.Lock()
	var all []*connPair
	for p := range l.pairs {
		all = append(all, p)
	}
	l.mu.Unlock()
	for _, p := range all {
		l.closePair(p)
	}
}

// Cut closes the current connections, and rejects new ones until Heal.
func (l *Link) Cut() {
	l.update(func() { l.cut = true })
	l.Break()
}

// Heal removes all faults.
func (l *Link) Heal() {
	l.update(func() { l.cut, l.stalled, l.garbled, l.delay = false, [2]bool{}, [2]bool{}, [2]time.Duration{} })
}

// Close closes the link permanently and waits for its goroutines.
func (l *Link) Close() {
	l.update(func() { l.closed = true })
	l.Break()
	l.wg.Wait()
}
