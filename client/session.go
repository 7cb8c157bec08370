package client

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

const (
	// sessionWindow is how far a session's newest write may be ahead of its oldest pending one. The
	// server keeps 4,096 results per session.
	sessionWindow = 2048
	// maxSessions limits the sessions of one client. A new one is opened only when all windows are full.
	maxSessions = 16
)

// sessions allocates the request IDs with which servers deduplicate writes. A client opens one session at
// its first write. It opens more only when the window is full, because very many writes are in flight or
// one is very slow.
type sessions struct {
	mu      sync.Mutex
	list    []*session
	opening *opening
	freed   wake.Broadcast // notified when a window advances or a session is dropped
}

// opening is a request for a new session that is in flight. err is valid once done is closed.
type opening struct {
	done chan struct{}
	err  error
}

// session is a client session, which numbers writes from 1; it is unrelated to the lease-based Session.
// done is a circular bitmap of the finished writes within the window.
type session struct {
	owner         *sessions
	id            uint64
	oldestPending atomic.Uint64 // lowest unfinished sequence number; sent as Acked
	next          uint64        // next sequence number; guarded by owner.mu
	done          [sessionWindow / 64]uint64
}

// acked returns the sequence number below which the client needs no more results.
func (s *session) acked() uint64 { return s.oldestPending.Load() }

// nextRequestID allocates an ID for a new write. If all windows are full it opens a session or, at
// maxSessions, waits. The caller must pass the ID's Seq to session.finish.
func (ss *sessions) nextRequestID(ctx context.Context, c *Client, deadline time.Time) (*session, command.RequestID, error) {
	for {
		ss.mu.Lock()
		for _, s := range ss.list {
			oldestPending := s.oldestPending.Load()
			if s.next-oldestPending < sessionWindow {
				id := command.RequestID{Session: s.id, Seq: s.next, Acked: oldestPending}
				s.next++
				ss.mu.Unlock()
				return s, id, nil
			}
		}

		if len(ss.list) >= maxSessions {
			freed := ss.freed.Next()
			ss.mu.Unlock()
			if err := await(ctx, c, freed, deadline); err != nil {
				return nil, command.RequestID{}, err
			}
			continue
		}

		// No session has a free ID. Open another, unless that is already in progress.
		o := ss.opening
		if o == nil {
			o = &opening{done: make(chan struct{})}
			if !c.spawn(func() { ss.open(c, o) }) {
				ss.mu.Unlock()
				return nil, command.RequestID{}, errClosed
			}
			ss.opening = o
		}

		ss.mu.Unlock()
		if err := await(ctx, c, o.done, deadline); err != nil {
			return nil, command.RequestID{}, err
		}
		if o.err != nil {
			return nil, command.RequestID{}, o.err
		}
	}
}

// await waits for ch. It returns an error if ctx ends, the deadline passes or the client is closed first.
func await(ctx context.Context, c *Client, ch <-chan struct{}, deadline time.Time) error {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-c.ctx.Done():
		return errClosed
	case <-timer.C:
		return c.noResponseError(&failures{}, context.DeadlineExceeded)
	}
}

// open requests a session on behalf of all waiting writes. If a response is lost, an unused session
// remains on the server until it expires.
func (ss *sessions) open(c *Client, o *opening) {
	// Time out slightly before the waiting writes do, so that they get the cause of the failure.
	r := retrier{c: c, req: wire.Request{Method: wire.MethodSessionOpen, Deadline: time.Now().Add(c.cfg.Timeout - c.cfg.Timeout/10)}}
	resp, err := r.run(c.ctx)
	if err == nil && (len(resp) != 8 || binary.BigEndian.Uint64(resp) == 0) {
		err = errs.New(errs.Internal, "the server's response is not a session ID (%d bytes)", len(resp))
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	o.err = err
	if err == nil {
		s := &session{owner: ss, id: binary.BigEndian.Uint64(resp), next: 1}
		s.oldestPending.Store(1)
		ss.list = append(ss.list, s)
	}
	ss.opening = nil
	close(o.done)
}

// sessionCloseTimeout limits how long Close waits for a server to close the sessions.
const sessionCloseTimeout = 500 * time.Millisecond

// closeAll closes the sessions on the server, if a connection is already open. Sessions that it fails to
// close expire.
func (ss *sessions) closeAll(p *pool) {
	ss.mu.Lock()
	list := slices.Clone(ss.list)
	ss.mu.Unlock()
	conn := p.openConn()
	if conn == nil {
		return
	}

	var wg sync.WaitGroup
	for _, s := range list {
		wg.Go(func() {
			r := wire.Request{
				Method:   wire.MethodSessionClose,
				Payload:  binary.BigEndian.AppendUint64(nil, s.id),
				Deadline: time.Now().Add(sessionCloseTimeout),
			}
			_, _ = conn.Do(p.c.ctx, r)
		})
	}
	wg.Wait()
}

// drop removes an expired session. Its other writes in flight get their own errors from the server.
func (ss *sessions) drop(s *session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.list = slices.DeleteFunc(ss.list, func(other *session) bool { return other == s })
	ss.freed.Notify()
}

// finish records that the result of write seq is no longer needed, and advances the window past all finished writes.
func (s *session) finish(seq uint64) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()

	bit := func(n uint64) (*uint64, uint64) {
		n %= sessionWindow
		return &s.done[n/64], 1 << (n % 64)
	}

	word, mask := bit(seq)
	*word |= mask

	oldestPending := s.oldestPending.Load()
	for oldestPending < s.next {
		word, mask := bit(oldestPending)
		if *word&mask == 0 {
			break
		}
		*word &^= mask
		oldestPending++
	}

	if oldestPending != s.oldestPending.Load() {
		s.oldestPending.Store(oldestPending)
		s.owner.freed.Notify()
	}
}
