package amqp

import (
	"slices"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/buffers"
)

const (
	// outputWindow is the size of unwritten frames at which deliveries pause.
	outputWindow = 512 << 10
	// maxReplies is the size of waiting replies at which methods pause. Deliveries do not count, because a
	// client may stop reading them until it has written its acknowledgements.
	maxReplies = 1 << 20
	// writeTimeout is how long paused methods wait for the client to read writeChunk bytes.
	writeTimeout = 30 * time.Second
	writeChunk   = 128 << 10
)

var errNotReading = frame.ResourceError.Errorf("the client sends methods, but has not read their replies for %s", writeTimeout)

var outputBuffers = sync.Pool{New: func() any { return new([]byte) }}

// output queues a connection's frames. Sending never blocks; senders bound the queue with room and
// awaitReader. A goroutine and buffers exist only while there is something to write.
type output struct {
	conn    *connection
	writer  sync.WaitGroup
	stall   buffers.Stall
	traffic trafficMeter

	mu        sync.Mutex
	frameSize int
	pending   *[]byte // nil if the writer has taken all frames
	replies   int     // bytes of pending that are not deliveries
	unwritten int     // pending, and what the writer has taken
	memory    buffers.Reservation
	drained   wake.Broadcast // notified when the writer advances
	heartbeat *time.Timer
	closed    bool
}

func (o *output) init(c *connection) {
	o.conn, o.frameSize = c, frame.MinSize
	o.memory.Init(c.listener.deps.Door, outputOwner{inputOwner{c}})
}

// tune applies the negotiated values. Heartbeats go out at half their timeout.
func (o *output) tune(frameSize int, heartbeat time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.frameSize = frameSize
	if heartbeat > 0 {
		o.heartbeat = time.AfterFunc(heartbeat/2, func() { o.beat(heartbeat / 2) })
	}
}

func (o *output) beat(interval time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return
	}

	if o.unwritten == 0 {
		o.appendLocked(func(b []byte) []byte { return frame.AppendFrame(b, frame.TypeHeartbeat, 0, nil) })
	}
	o.heartbeat.Reset(interval)
}

// send queues the methods without others in between, and keeps no reference to them. It returns false
// if the socket takes no more frames.
func (o *output) send(channel uint16, methods ...frame.Method) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.sendLocked(channel, methods)
}

func (o *output) sendLocked(channel uint16, methods []frame.Method) bool {
	if o.closed {
		return false
	}

	for _, m := range methods {
		size := o.appendLocked(func(b []byte) []byte { return frame.Append(b, channel, m, o.frameSize) })
		if _, isDelivery := m.(*frame.BasicDeliver); !isDelivery {
			o.replies += size
		}
		if frame.ContentOf(m) != nil {
			o.conn.listener.metrics.sent.Inc()
		}
	}
	return true
}

func (o *output) appendLocked(encode func([]byte) []byte) (size int) {
	if o.pending == nil {
		o.pending = outputBuffers.Get().(*[]byte)
	}
	before := len(*o.pending)
	*o.pending = encode(*o.pending)
	size = len(*o.pending) - before

	if o.unwritten == 0 {
		o.writer.Go(o.write)
	}
	o.resizeLocked(size)
	return size
}

// resizeLocked charges the budget for the queue. The frames exist even if that fails, but room is then 0.
func (o *output) resizeLocked(delta int) {
	o.unwritten += delta
	o.memory.Add(o.unwritten - o.memory.Used)
}

// room returns how many bytes of deliveries the queue takes, which the last message may exceed. If that
// is 0, drained is closed when it is worth asking again.
func (o *output) room() (n int, drained <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()

	window := outputWindow
	if !o.conn.listener.hasSpareMemory() {
		window = buffers.UncountedBytes / 2
	}
	if o.closed || o.unwritten >= window || o.unwritten > o.memory.Used {
		return 0, o.drained.Next()
	}
	return window - o.unwritten, nil
}

// affords reports whether the budget has memory for a message of n bytes. It reserves nothing.
func (o *output) affords(n int) bool {
	if n < buffers.UncountedBytes {
		return true
	}

	if !o.memory.Take(int64(n)) {
		return false
	}
	o.memory.Return(int64(n))
	return true
}

// awaitReader waits while too many replies are unread. It returns false if the client has stopped reading.
func (o *output) awaitReader() bool {
	for {
		o.mu.Lock()
		if o.replies < maxReplies {
			o.mu.Unlock()
			return true
		}
		drained := o.drained.Next()
		o.mu.Unlock()

		select {
		case <-drained:
		case <-o.conn.ctx.Done():
			return false
		case <-time.After(time.Second):
			if o.stall.Exceeds(writeTimeout) {
				return false
			}
		}
	}
}

// write runs while the queue is not empty.
func (o *output) write() {
	o.mu.Lock()
	defer o.mu.Unlock()

	for o.unwritten > 0 {
		buffer := o.pending
		o.pending, o.replies = nil, 0
		o.mu.Unlock()
		err := o.writeChunks(*buffer)
		o.mu.Lock()

		o.closed = o.closed || err != nil
		o.resizeLocked(-len(*buffer))
		if *buffer = (*buffer)[:0]; cap(*buffer) <= 2*outputWindow {
			outputBuffers.Put(buffer)
		}
		o.drained.Notify()
	}
}

func (o *output) writeChunks(b []byte) error {
	o.memory.BeginWait()
	defer o.memory.EndWait()

	for chunk := range slices.Chunk(b, writeChunk) {
		o.stall.Begin()
		written, err := o.conn.socket.Write(chunk)
		o.stall.End()
		o.traffic.add(written)
		o.memory.Advance(len(chunk))
		if err != nil {
			o.conn.failAfterInput()
			return err
		}
	}
	return nil
}

// close queues the last methods of the connection, and waits for the writer.
func (o *output) close(last ...frame.Method) {
	o.mu.Lock()
	o.sendLocked(0, last)
	o.closed = true
	if o.heartbeat != nil {
		o.heartbeat.Stop()
	}
	o.mu.Unlock()

	o.writer.Wait()
}
