package amqp

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/buffers"
)

const (
	// frameTimeout is how long the reader waits for the rest of a frame, or for the next frame of a message.
	frameTimeout = 30 * time.Second
	// maxBacklog is the size of the methods that wait for workers, at which the reader pauses.
	maxBacklog = 2 << 20
	// maxIncomplete limits the messages whose frames a connection interleaves, in bytes.
	maxIncomplete = 64 << 20
	// methodCost is the memory of a method beyond its encoding.
	methodCost = 256
)

// input reads a connection's frames within its limits on time and memory. Timeouts count only the time
// spent waiting for the client, so backpressure never causes one.
type input struct {
	conn       *connection
	frames     frame.Reader
	traffic    trafficMeter
	heartbeat  time.Duration
	waited     time.Duration // for the current frame
	incomplete int           // bytes reserved for messages that are still arriving

	mu     sync.Mutex
	memory buffers.Reservation // the backlog and the incomplete messages
	freed  chan struct{}       // signals that memory has shrunk
}

func (in *input) init(c *connection) {
	in.conn, in.freed = c, make(chan struct{}, 1)
	in.memory.Init(c.listener.deps.Door, inputOwner{c})
	in.frames.Source, in.frames.MaxSize = in, maxHandshakeFrame
}

// Read reads from the socket. Its error is the reason to close the connection.
func (in *input) Read(b []byte) (int, error) {
	start, inFrame := time.Now(), in.frames.InFrame() || in.incomplete > 0
	var deadline time.Time
	if in.heartbeat > 0 {
		deadline = start.Add(2 * in.heartbeat)
	}
	if end := start.Add(frameTimeout - in.waited); inFrame && (deadline.IsZero() || end.Before(deadline)) {
		deadline = end
	}

	// The check comes second, because this deadline may replace the one by which fail interrupts the read.
	_ = in.conn.socket.SetReadDeadline(deadline)
	if in.conn.reading.Err() != nil {
		return 0, context.Cause(in.conn.reading)
	}

	n, err := in.conn.socket.Read(b)
	in.memory.Advance(n)
	in.traffic.add(n)
	if inFrame {
		in.waited += time.Since(start)
	}
	switch {
	case err == nil:
		return n, nil
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return n, errDisconnected
	case in.waited >= frameTimeout:
		return n, frame.FrameError.Errorf("a frame or a message was still incomplete after %s", frameTimeout)
	}
	return n, frame.ConnectionForced.Errorf("missed heartbeats from client, timeout: %s", in.heartbeat)
}

// next returns the header of the next frame that is not a heartbeat.
func (in *input) next() (frame.Header, error) {
	for {
		if in.incomplete == 0 {
			in.waited = 0
		}

		h, err := in.frames.Next()
		if err != nil || h.Type != frame.TypeHeartbeat {
			return h, err
		}
		if h.Channel != 0 || h.Size != 0 {
			return h, frame.FrameError.Errorf("a heartbeat must be empty and on channel 0")
		}
	}
}

func (in *input) readMethod() (frame.Method, error) {
	payload, err := in.frames.Payload()
	if err != nil {
		return nil, err
	}
	return frame.ParseMethod(payload)
}

// reserve waits until the connection may hold n more bytes.
func (in *input) reserve(n int) error {
	for {
		var retry <-chan time.Time
		in.mu.Lock()
		backlog := in.memory.Used - in.incomplete
		hasRoom := backlog < buffers.UncountedBytes || (backlog < maxBacklog && in.conn.listener.hasSpareMemory())
		reserved := hasRoom && in.memory.Add(n)
		in.mu.Unlock()

		if reserved {
			return nil
		}
		if hasRoom {
			retry = time.After(buffers.RetryDelay)
		}

		select {
		case <-in.freed:
		case <-retry:
		case <-in.conn.reading.Done():
			return context.Cause(in.conn.reading)
		}
	}
}

// release may be called by any goroutine.
func (in *input) release(n int) {
	in.mu.Lock()
	in.memory.Add(-n)
	in.mu.Unlock()
	wake.Notify(in.freed)
}

// addIncomplete records that n reserved bytes began to belong to an incomplete message, or ceased to.
func (in *input) addIncomplete(n int) {
	in.incomplete += n
	if n < 0 {
		in.memory.EndWait()
	}
	if in.incomplete >= buffers.UncountedBytes {
		in.memory.BeginWait()
	}
}
