package wire

import (
	"cmp"
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"nekoq/internal/wake"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// Stream is the client side of a streaming call. Only one goroutine may call Recv, but any goroutine may call Close.
type Stream struct {
	c      *Conn
	id     uint32
	offset atomic.Int64 // end of the opening frame in the outgoing stream
	window int64

	mu           sync.Mutex
	queue        []byte        // received messages, each prefixed with a uvarint length
	creditUsed   int64         // bytes received whose credit has not been returned
	sizeHint     int           // size of the last batch, for allocating queue
	err          error         // why the stream ended; returned once queue is empty
	stopWatching func() bool   // undoes watchContext
	wake         chan struct{} // capacity 1; signals a change of queue or err

	// The remaining fields belong to the goroutine that calls Recv.
	batch    []byte // unread messages, moved here from queue all at once
	consumed int64  // bytes read but not yet returned as credit

	reuse     bool
	prevBatch []byte // the last batch's buffer, if reuse is set
}

// Stream opens a stream, which is canceled when ctx ends. It does not wait for the server, so even a
// rejection is returned by Recv. The caller must always call Close.
func (c *Conn) Stream(ctx context.Context, m Method, req []byte) (*Stream, error) {
	r := Request{Method: m, Payload: req, RequestID: command.RequestIDFrom(ctx)}
	head, _, err := c.buildHead(ctx, r)
	if err != nil {
		return nil, err
	}
	s := &Stream{c: c, window: c.opts.Limits.WindowBytes, wake: make(chan struct{}, 1)}
	if s.id, _, err = c.register(nil, s); err != nil {
		return nil, err
	}
	if err := c.w.Begin(ctx.Done(), nil, false /* urgent */); err != nil {
		c.removeStream(s)
		return nil, c.notSentError(ctx, err)
	}
	c.w.Buf = appendRequest(c.w.Buf, frameOpen, s.id, head, req)
	s.offset.Store(c.w.End(false /* lone */))
	s.watchContext(ctx)
	return s, nil
}

// watchContext cancels the stream when ctx ends.
func (s *Stream) watchContext(ctx context.Context) {
	if ctx.Done() == nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { s.cancel(errs.From(ctx.Err())) })
	s.mu.Lock()
	ended := s.err != nil
	s.stopWatching = stop
	s.mu.Unlock()
	if ended {
		stop()
	}
}

// ReuseBuffers makes each message valid only until the next Recv, so that a long stream produces no
// garbage. It must be called by the goroutine that calls Recv.
func (s *Stream) ReuseBuffers() { s.reuse = true }

// Recv returns the next message, which the caller may retain unless ReuseBuffers was called. After the
// last message, every call returns io.EOF or the error that ended the stream. Canceling ctx interrupts
// only this call, not the stream.
func (s *Stream) Recv(ctx context.Context) ([]byte, error) {
	for {
		if len(s.batch) > 0 {
			return s.pop(), nil
		}

		s.mu.Lock()
		if len(s.queue) > 0 {
			s.batch, s.queue = s.queue, s.prevBatch[:0]
			if s.reuse {
				s.prevBatch = s.batch
			}
			s.sizeHint = len(s.batch)
			s.mu.Unlock()
			continue
		}
		err := s.err
		s.mu.Unlock()
		if err != nil {
			return nil, err
		}

		if !wake.Wait(ctx, s.wake) {
			return nil, errs.From(ctx.Err())
		}
	}
}

// pop removes the next message from the batch. It returns credit after each half window, so that the
// server never stalls while the reader keeps up.
func (s *Stream) pop() []byte {
	n, k := binary.Uvarint(s.batch)
	end := k + int(n)
	msg := s.batch[k:end:end]
	s.batch = s.batch[end:]
	s.consumed += headerSize + int64(n)
	if s.consumed >= s.window/2 {
		s.mu.Lock()
		s.creditUsed -= s.consumed
		ended := s.err != nil
		s.mu.Unlock()
		if !ended {
			var b [binary.MaxVarintLen64]byte
			sendControl(s.c.w, frameCredit, s.id, b[:binary.PutUvarint(b[:], uint64(s.consumed))])
		}
		s.consumed = 0
	}
	return msg
}

// Close ends the stream and cancels the context of the server's handler. Messages that are still in
// transit are dropped.
func (s *Stream) Close() { s.cancel(errStreamClosed) }

var errStreamClosed = errs.New(errs.Canceled, "the stream was closed")

func (s *Stream) cancel(err error) {
	if s.c.removeStream(s) {
		sendControl(s.c.w, frameCancel, s.id, nil)
	}
	s.end(err)
}

// end records why the stream ended and wakes the reader. The first error wins.
func (s *Stream) end(err error) {
	s.mu.Lock()
	s.err = cmp.Or(s.err, err)
	stop := s.stopWatching
	s.mu.Unlock()
	if stop != nil {
		stop()
	}
	s.signal()
}

func (s *Stream) signal() { wake.Notify(s.wake) }

// removeStream unregisters s. It returns false if s was already removed.
func (c *Conn) removeStream(s *Stream) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams[s.id] != s {
		return false
	}
	delete(c.streams, s.id)
	c.closeIfDrainedLocked()
	return true
}

func (c *Conn) findStream(id uint32) *Stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.streams[id]
}

// handleMessage queues a message frame for its stream. Flow control bounds the queue.
func (c *Conn) handleMessage(fr frame) error {
	s := c.findStream(fr.id)
	if s == nil {
		return nil // the stream was closed meanwhile
	}

	if fr.skippedBytes > 0 {
		if c.removeStream(s) {
			sendControl(c.w, frameCancel, s.id, nil)
		}
		s.end(tooLarge("message", fr.skippedBytes+minLength, c.fr.limit))
		return nil
	}

	s.mu.Lock()
	if s.creditUsed >= s.window {
		s.mu.Unlock()
		return violation("the server exceeded a stream's credit of %d bytes", s.window)
	}

	s.creditUsed += int64(headerSize + len(fr.body))
	if s.queue == nil {
		s.queue = make([]byte, 0, max(s.sizeHint, binary.MaxVarintLen32+len(fr.body)))
	}
	s.queue = binary.AppendUvarint(s.queue, uint64(len(fr.body)))
	s.queue = append(s.queue, fr.body...)

	s.mu.Unlock()
	s.signal()
	return nil
}

func (c *Conn) endStream(id uint32, err error) {
	if s := c.findStream(id); s != nil && c.removeStream(s) {
		s.end(err)
	}
}
