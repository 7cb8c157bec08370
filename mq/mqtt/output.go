package mqtt

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/mq/internal/buffers"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/doors"
)

// The limits of the bytes that wait for the socket.
const (
	maxStoredOutput  = 256 << 10 // from the state, where the rest can wait
	maxLiveOutput    = 16 << 20  // beyond it, messages of QoS 0 are dropped
	maxControlOutput = 512 << 10 // responses; beyond it, the connection is closed
)

const (
	// minSharedBytes is the size from which the subscribers of a live message share its payload.
	minSharedBytes = 4 << 10
	// writeBytes is the step in which the progress of a client is measured.
	writeBytes = 64 << 10
	// freePerUnread is how many bytes must stay free for each that a subscriber has left unread. However many
	// subscribers lag, they leave more to the next one than any of them holds.
	freePerUnread = 2
)

// output queues the packets for a client, and never blocks a sender. A writer goroutine runs while there is
// something to do. It also fetches the session's messages, so a client that does not read costs no work.
type output struct {
	conn   *connection
	writer sync.WaitGroup

	mu       sync.Mutex
	next     chunk
	waiting  sizes // of next, and of the chunk that is being written
	memory   buffers.Reservation
	shared   int // bytes of the shared payloads among those that wait
	reserved int // bytes of the live messages on the waitlist
	writing  bool
	woken    bool // the state may have more for the client
	starved  bool // offerStored has lacked room
	closed   bool
}

// sizes are bytes by their source.
type sizes struct{ stored, live, control int }

// chunk is a sequence of packets.
type chunk struct {
	sizes
	bytes              *[]byte // from chunkBuffers, or nil
	reserved, messages int
	shared             []insertion
}

// insertion is a payload that belongs at an offset of a chunk's bytes.
type insertion struct {
	offset  int
	payload *sharedPayload
}

// sharedPayload is charged to the budget once, from the first reference to the last.
type sharedPayload struct {
	data   []byte
	memory doors.Holder
	refs   atomic.Int32
}

// sharePayload returns nil if the budget lacks the memory. The caller has a reference.
func sharePayload(data []byte, door *doors.Door) *sharedPayload {
	p := &sharedPayload{data: data, memory: doors.Holder{Share: door.Memory}}
	if !p.memory.Take(int64(len(data))) {
		return nil
	}
	p.refs.Store(1)
	return p
}

func (p *sharedPayload) release() {
	if p != nil && p.refs.Add(-1) == 0 {
		p.memory.Return(int64(len(p.data)))
	}
}

var chunkBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (o *output) init(c *connection) {
	o.conn = c
	o.memory.Init(c.listener.deps.Door, o)
}

// buffer returns the bytes to append to, and starts the writer. The caller holds mu.
func (o *output) buffer() *[]byte {
	if o.next.bytes == nil {
		o.next.bytes = chunkBuffers.Get().(*[]byte)
	}
	o.start()
	return o.next.bytes
}

func (o *output) start() {
	if !o.writing {
		o.writing = true
		o.writer.Go(o.run)
	}
}

// send queues a packet other than PUBLISH.
func (o *output) send(p []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case o.closed || len(p) == 0:
	case !o.conn.peer.Accepts(len(p)):
		o.conn.fail(packet.TooLarge.Errorf("a response has %d bytes, over the client's Maximum Packet Size of %d", len(p), o.conn.peer.MaxPacketSize))
	case o.waiting.control > maxControlOutput:
		o.conn.fail(packet.QuotaExceeded.Errorf("the client has left more than %d bytes of responses unread", maxControlOutput))
	default:
		b := o.buffer()
		*b = append(*b, p...)
		o.next.control += len(p)
		o.waiting.control += len(p)
	}
}

// offerStored queues a message from the state. If it returns false, the writer calls pump when there is room.
func (o *output) offerStored(m *packet.Publish, size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.waiting.stored < maxStoredOutput && o.appendPublish(m, size, nil) {
		o.next.stored += size
		o.waiting.stored += size
		return true
	}

	if o.waiting == (sizes{}) && !o.closed {
		time.AfterFunc(buffers.RetryDelay, o.wake)
	}
	o.starved = true
	return false
}

// offerLive queues a message that cannot wait elsewhere. It returns how many bytes of those the writer has
// not begun, or 0 if there is no room. payload may be nil.
func (o *output) offerLive(m *packet.Publish, size int, payload *sharedPayload) (unwritten int) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.closed { // it is lost with the connection
		return size
	}
	if !o.takesLive() || !o.appendPublish(m, size, payload) {
		return 0
	}
	o.next.live += size
	o.waiting.live += size
	return o.next.live
}

// liveMessage is a message of QoS 0 for one subscriber.
type liveMessage struct {
	packet.Publish
	size   int
	shared *sharedPayload // nil if each subscriber has a copy of the payload
}

// waitingOverhead is what a message on the waitlist takes beside its packet.
const waitingOverhead = 256

func (m *liveMessage) sharedBytes() int {
	if m.shared == nil {
		return 0
	}
	return len(m.Payload)
}

// reserveLive is offerLive for a message that must wait. sendReserved or discardReserved ends the reservation.
func (o *output) reserveLive(m *liveMessage) (reserved int) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if !o.takesLive() || !o.memory.Add(m.size+waitingOverhead-m.sharedBytes()) {
		return 0
	}
	if m.shared != nil {
		m.shared.refs.Add(1)
		o.addShared(m.sharedBytes())
	}
	o.reserved += m.size + waitingOverhead
	return o.reserved
}

func (o *output) sendReserved(m *liveMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()

	kept := 0
	if !o.closed {
		kept = m.size - m.sharedBytes()
		o.appendCharged(&m.Publish, kept, m.shared)
		o.next.live += m.size
		o.waiting.live += m.size
	}
	o.endReservation(m, kept)
}

func (o *output) discardReserved(m *liveMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.endReservation(m, 0 /* kept */)
}

// endReservation undoes reserveLive, except for the bytes that a chunk has taken over. The caller holds mu.
func (o *output) endReservation(m *liveMessage, kept int) {
	o.reserved -= m.size + waitingOverhead
	o.memory.Add(kept + m.sharedBytes() - m.size - waitingOverhead)
	o.addShared(-m.sharedBytes())
	m.shared.release()
}

// takesLive reports whether the subscriber may lag further. The caller holds mu.
func (o *output) takesLive() bool {
	switch unread := o.waiting.live + o.reserved; {
	case unread < buffers.UncountedBytes:
		return true
	case unread >= maxLiveOutput:
		return false
	default:
		return o.memory.MakeRoom(int64(freePerUnread * unread))
	}
}

// addShared records that the output refers to n more bytes of shared payloads. The caller holds mu.
func (o *output) addShared(n int) {
	before := o.shared / buffers.UncountedBytes
	o.shared += n
	if steps := o.shared / buffers.UncountedBytes; steps != before {
		o.memory.Pin(int64(steps * buffers.UncountedBytes))
	}
}

func (o *output) appendPublish(m *packet.Publish, size int, payload *sharedPayload) bool {
	if payload != nil {
		size -= len(m.Payload)
	}
	if o.closed || !o.memory.Add(size) {
		return false
	}
	o.appendCharged(m, size, payload)
	return true
}

// appendCharged appends a packet whose size, without a shared payload, is charged already. The caller holds mu.
func (o *output) appendCharged(m *packet.Publish, size int, payload *sharedPayload) {
	b := o.buffer()
	*b = o.conn.peer.AppendPublishHead(slices.Grow(*b, size), m)
	if payload == nil {
		*b = append(*b, m.Payload...)
	} else {
		payload.refs.Add(1)
		o.addShared(len(payload.data))
		o.next.shared = append(o.next.shared, insertion{len(*b), payload})
	}
	o.next.reserved += size
	o.next.messages++
}

// wake makes the writer look for messages in the state.
func (o *output) wake() {
	o.mu.Lock()
	defer o.mu.Unlock()

	if !o.closed {
		o.woken = true
		o.start()
	}
}

func (o *output) run() {
	for {
		o.mu.Lock()
		next := o.next
		woken := o.woken
		o.next = chunk{}
		o.woken = false
		o.writing = woken || next.bytes != nil
		o.mu.Unlock()

		if next.bytes != nil {
			o.finish(&next, o.write(&next))
		}
		if woken {
			o.conn.pump()
		} else if next.bytes == nil {
			return
		}
	}
}

func (o *output) write(c *chunk) error {
	o.memory.BeginWait()
	defer o.memory.EndWait()

	written := 0
	for _, in := range c.shared {
		if err := o.writeAll((*c.bytes)[written:in.offset]); err != nil {
			return err
		}
		if err := o.writeAll(in.payload.data); err != nil {
			return err
		}
		written = in.offset
	}
	return o.writeAll((*c.bytes)[written:])
}

func (o *output) writeAll(b []byte) error {
	for part := range slices.Chunk(b, writeBytes) {
		if _, err := o.conn.socket.Write(part); err != nil {
			return err
		}
		o.memory.Advance(len(part))
	}
	return nil
}

// finish frees a chunk. After a failed write, the reader still handles what the client had sent.
func (o *output) finish(c *chunk, err error) {
	shared := 0
	for _, in := range c.shared {
		shared += len(in.payload.data)
		in.payload.release()
	}
	if cap(*c.bytes) <= writeBytes {
		*c.bytes = (*c.bytes)[:0]
		chunkBuffers.Put(c.bytes)
	}
	o.conn.sent.Add(int64(c.messages))
	o.conn.listener.service.metrics.sent.Add(float64(c.messages))

	o.mu.Lock()
	defer o.mu.Unlock()
	o.memory.Add(-c.reserved)
	o.addShared(-shared)
	o.waiting = sizes{o.waiting.stored - c.stored, o.waiting.live - c.live, o.waiting.control - c.control}
	o.closed = o.closed || err != nil
	o.woken = (o.woken || o.starved) && !o.closed
	o.starved = false
}

// close sends a last packet, which may be nil, and waits for the writer. Nothing follows it [MQTT-3.14.4-1].
// The socket must have a deadline.
func (o *output) close(last []byte) {
	o.send(last)

	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.writer.Wait()
}

func (o *output) pendingBytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting.stored + o.waiting.live + o.waiting.control
}

// ClientName implements doors.Owner.
func (o *output) ClientName() string { return memoryOwner{o.conn}.ClientName() }

// Evict implements doors.Owner. The client would not read a DISCONNECT, so the socket is closed at once.
func (o *output) Evict(reason error) {
	memoryOwner{o.conn}.Evict(reason)
	_ = o.conn.socket.SetWriteDeadline(time.Now()) // closing a WebSocket writes to it
	_ = o.conn.socket.Close()
}
