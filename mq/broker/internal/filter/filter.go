// Package filter stands between NATS clients and the embedded server. A Listener accepts their connections
// and ends TLS. A Filter reads one client's operations, enforces its grant, and offers its messages to a Handoff.
//
// One goroutine reads from a Filter; others may replace or revoke its grant meanwhile.
package filter

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/wake"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/services/memory"
)

// Filter reads the NATS protocol that a client sends, and enforces what nats-server's permissions cannot
// express: inboxes are private, and a client may direct a response only to a subject that it could
// publish to. It replaces a forbidden operation with one that the server rejects with its usual error.
//
// It also removes the operations that its handoff takes.
type Filter struct {
	deps      *Deps
	conn      net.Conn // to the client
	source    io.Reader
	proxied   bool // the output reaches the server through the WebSocket proxy
	inboxes   *inbox.Set
	gate      loginGate
	checkHeap func() error
	throttle  func(input []byte, closed <-chan struct{})
	// beforeUpdate is called with a permitted request to update a stream.
	beforeUpdate func(subject, body []byte)
	checkGap     func(client *embedded.LocalClient, subject, body []byte) error

	grant atomic.Pointer[grant.Grant] // nil allows everything
	// applyGrant gives the server a new grant. That waits for the client's next operation, because it turns off
	// the check of deliveries until the filter can insert one.
	applyGrant atomic.Pointer[func()]
	admitted   chan struct{}         // closed when CONNECT was accepted
	isLoggedIn func() bool           // set before admitted is closed
	client     *embedded.LocalClient // likewise
	closed     chan struct{}
	closing    sync.Once
	revoked    atomic.Bool            // the grant no longer holds
	release    atomic.Pointer[func()] // frees the place among mq.nats.max_connections
	forget     atomic.Pointer[func()] // drops our references to the client, and so to its buffers
	incomplete incompleteMessage
	activity   *activity
	lastInput  atomic.Int64 // in Unix nanoseconds

	// Only the reading goroutine uses the remaining fields.
	handoff      Handoff // set before admitted is closed
	state        filterState
	readBytes    int    // the size of the next read
	unwanted     string // the last subject of the current read that the handoff did not want
	unwantedMax  int    // up to this size of a message
	in, out      bytes.Buffer
	messageBytes int   // the size of the current message, or 0 between messages
	payloadLeft  int   // bytes of the current message that are still to be passed on
	err          error // returned once out is drained

	hasSubscribed, checksDeliveries bool
	uncheckedBytes                  int // see reserveSubscription
}

// Handoff takes messages of one connection past the server. Only its reading goroutine calls the methods.
type Handoff interface {
	// Wants reports whether a message should be offered, and which topic stores it, if any.
	Wants(subject string, size int) (topic string, wanted bool, rejection error)
	// Take handles a wanted message, or returns false if the server must. It may block.
	Take(topic, subject, reply string, headers, data []byte, rejection error) bool
	// End returns when all further operations can be left to the server.
	End()
}

type filterState int

const (
	beforeConnect filterState = iota
	awaitingAdmission
	filtering
	passing // after a line that the filter cannot parse, while authentication is off
)

// rejectedOperation makes the server close the connection with an error.
const rejectedOperation = "?\r\n"

// maxLineBytes is above the server's limit for a protocol line, so that the server reports the error.
const maxLineBytes = 8 << 10

const minReadBytes, maxReadBytes = 512, 64 << 10

func (l *Listener) newFilter(source io.Reader) *Filter {
	f := &Filter{
		deps:         &l.deps,
		source:       source,
		inboxes:      l.deps.Inboxes.NewSet(),
		gate:         l.gate,
		activity:     &l.activity,
		checkHeap:    l.checkHeap,
		throttle:     l.throttleInput,
		beforeUpdate: l.beforeUpdate,
		checkGap:     l.checkGap,
		admitted:     make(chan struct{}),
		closed:       make(chan struct{}),
		readBytes:    minReadBytes,
	}
	if l.deps.Limits != nil {
		f.incomplete.memory.Init(l.deps.Limits, f)
	}
	return f
}

// Admit lets the operations after CONNECT through, as far as g allows them. It is called by the
// server's goroutine for the connection.
func (f *Filter) Admit(client *embedded.LocalClient, g *grant.Grant, holder string, isLoggedIn func() bool) {
	if !f.IsAdmitted() {
		f.client = client
		f.handoff = f.deps.NewHandoff(client, f.proxied)
		f.inboxes.SetHolder(holder)
		f.isLoggedIn = isLoggedIn
		f.grant.Store(g)
		close(f.admitted)
		f.activity.add(f)
	}
}

// IsAdmitted reports whether the client has logged in.
func (f *Filter) IsAdmitted() bool { return wake.IsClosed(f.admitted) }

// ReplaceGrant changes the grant of an admitted client. apply gives it to the server, and is called before the
// client's next operation.
func (f *Filter) ReplaceGrant(g *grant.Grant, apply func()) {
	f.grant.Store(g)
	f.applyGrant.Store(&apply)
}

// Ping makes an admitted client send an operation.
func (f *Filter) Ping() { f.client.Write([]byte("PING\r\n"), 0) }

// Revoke fails all further reads and writes of an admitted client.
func (f *Filter) Revoke() { f.revoked.Store(true) }

// OnFullHeap sets the function that is called when the filter ends the connection for lack of memory.
func (f *Filter) OnFullHeap(forget func()) { f.forget.Store(&forget) }

func (f *Filter) close() {
	f.closing.Do(func() {
		close(f.closed)
		f.activity.remove(f)
		f.inboxes.Close()
		f.releasePlace()
		f.resizeIncomplete(0)
	})
}

// checkAccess returns an error once the client's grant or login has ended. It follows each read from the client.
// It also precedes each write, because messages arrive over routes and from streams too.
func (f *Filter) checkAccess() error {
	if !f.IsAdmitted() {
		return nil
	}
	if !f.revoked.Load() {
		f.deps.CatchUp()
	}
	if f.revoked.Load() || f.deps.IsStopped() || !f.isLoggedIn() {
		return net.ErrClosed
	}
	return nil
}

// Read returns the filtered input. It may be called again after an error from the source.
func (f *Filter) Read(p []byte) (int, error) {
	for f.out.Len() == 0 {
		if f.err != nil {
			return 0, f.err
		}
		if f.state == awaitingAdmission {
			f.awaitAdmission()
			continue
		}
		if f.state == passing {
			if f.in.Len() > 0 {
				return f.in.Read(p)
			}
			return f.readSource(p)
		}

		for f.step() {
		}
		if !f.chargeIncomplete() {
			return 0, f.err
		}
		if f.out.Len() > 0 || f.err != nil || f.state == passing {
			continue
		}
		if n, err := f.fill(); n == 0 {
			return 0, err
		}
	}
	return f.out.Read(p)
}

// fill reads more input. The size of its reads follows the client's rate.
func (f *Filter) fill() (int, error) {
	shrink(&f.in, f.readBytes)
	shrink(&f.out, f.readBytes)
	f.in.Grow(f.readBytes)

	space := f.in.AvailableBuffer()[:f.readBytes]
	n, err := f.readSource(space)
	f.in.Write(space[:n])
	f.unwanted = ""

	if n == f.readBytes {
		f.readBytes = min(2*n, maxReadBytes)
	} else if n < f.readBytes/4 {
		f.readBytes = max(f.readBytes/2, minReadBytes)
	}
	return n, err
}

// readSource reads from the client and applies throttling. A large read while the heap is full ends the
// connection, because the server keeps incomplete and unread messages in memory and limits them only per
// connection.
func (f *Filter) readSource(p []byte) (int, error) {
	n, err := f.source.Read(p)
	f.lastInput.Store(time.Now().UnixNano())
	f.incomplete.memory.Advance(n)
	f.throttle(p[:n], f.closed)
	if err := f.checkAccess(); err != nil {
		return 0, err
	}
	if n >= memory.Small && f.endIfHeapIsFull() {
		return 0, f.err
	}
	return n, err
}

func (f *Filter) endIfHeapIsFull() bool {
	f.err = f.checkHeap()
	if forget := f.forget.Load(); f.err != nil && forget != nil {
		(*forget)()
	}
	return f.err != nil
}

// reserveSubscription checks the heap whenever new subscriptions add up to a large read. It returns false if
// the connection ends, or if the server must first process the earlier ones, so that they count.
func (f *Filter) reserveSubscription(subject []byte) bool {
	const bytesPerToken = 400 // in the server's tree of subscriptions
	f.uncheckedBytes += bytesPerToken * (bytes.Count(subject, []byte(".")) + 2)
	if f.uncheckedBytes < memory.Small {
		return true
	}
	if f.out.Len() > 0 || f.endIfHeapIsFull() {
		return false
	}

	f.uncheckedBytes = 0
	return true
}

// shrink frees an empty buffer that is much larger than the reads have become.
func shrink(b *bytes.Buffer, readBytes int) {
	if b.Len() == 0 && b.Cap() > 8*readBytes {
		*b = bytes.Buffer{}
	}
}

func (f *Filter) awaitAdmission() {
	select {
	case <-f.admitted:
		f.state = filtering
	case <-f.closed:
		f.err = net.ErrClosed
	}
}

// step handles one protocol line or a part of a payload. It reports whether another step may follow.
func (f *Filter) step() bool {
	if f.payloadLeft > 0 {
		n, _ := f.out.Write(f.in.Next(f.payloadLeft))
		f.payloadLeft -= n
		return f.payloadLeft == 0
	}

	f.messageBytes = 0
	input := f.in.Bytes()
	end := bytes.IndexByte(input, '\n')
	if end < 0 {
		if len(input) > maxLineBytes {
			return f.endWith(input)
		}
		return false
	}
	line := input[:end+1]

	if f.state == beforeConnect { // the server accepts nothing else here
		f.state = awaitingAdmission
		f.gate.enter(f.admitted, f.closed)
		f.pass(line)
		return false
	}

	if f.applyGrant.Load() != nil {
		(*f.applyGrant.Swap(nil))()
		f.checksDeliveries = false
		f.checkDeliveries()
	}

	var buffer [maxFields][]byte
	fields := splitLine(line, buffer[:0])
	switch {
	case isOperation(fields, "PUB", 2):
		return f.publish(line, fields[1:len(fields)-1], nil, fields[len(fields)-1])
	case isOperation(fields, "HPUB", 3):
		return f.publish(line, fields[1:len(fields)-2], fields[len(fields)-2], fields[len(fields)-1])
	case isOperation(fields, "SUB", 2):
		return f.reserveSubscription(fields[1]) && f.subscribe(line, fields[1:])
	case isOperation(fields, "UNSUB", 1):
		f.client.Unsubscribe(string(fields[1]))
		f.inboxes.Unsubscribe(string(fields[1]), len(fields) == 3 && parseSize(fields[2]) > 0)
		return f.pass(line)
	case isOperation(fields, "PING", 0), isOperation(fields, "PONG", 0):
		return f.pass(line)
	}
	return f.unparsable()
}

// unparsable handles a line that the server might read differently from the filter.
func (f *Filter) unparsable() bool {
	if f.grant.Load() != nil {
		return f.endWith([]byte(rejectedOperation))
	}

	f.handoff.End()
	f.state = passing
	return false
}

func (f *Filter) pass(line []byte) bool {
	f.out.Write(f.in.Next(len(line)))
	return true
}

// replace drops n bytes of the input and passes other text in their place.
func (f *Filter) replace(n int, format string, args ...any) bool {
	fmt.Fprintf(&f.out, format, args...)
	f.in.Next(n)
	return true
}

// endWith ends the input with last, which must make the server close the connection with an error.
func (f *Filter) endWith(last []byte) bool {
	f.out.Write(last)
	f.err = io.EOF
	return false
}

// publish handles PUB and HPUB. subjects are the subject and the optional reply subject.
func (f *Filter) publish(line []byte, subjects [][]byte, headerField, sizeField []byte) bool {
	headerBytes := parseSize(headerField)
	size := parseSize(sizeField)
	switch {
	case headerBytes < 0 || size < headerBytes:
		return f.unparsable()
	case size > f.deps.MaxMessageBytes:
		return f.endWith(line)
	}

	f.messageBytes = size

	var reply []byte
	if len(subjects) == 2 {
		reply = subjects[1]
	}
	if f.grant.Load() != nil && reply != nil && !f.inboxes.Has(reply) && !f.maySendTo(string(reply)) {
		return f.rejectReply(line, subjects[0], reply, headerField, size)
	}

	if headerBytes > 0 {
		if f.in.Len() < len(line)+headerBytes {
			return false
		}
		protocol.VoidMQTTOrigin(f.in.Bytes()[len(line):][:headerBytes])
	}
	if isCheckedCall(subjects[0]) {
		if f.in.Len() < len(line)+size {
			return false
		}
		body := f.in.Bytes()[len(line)+headerBytes : len(line)+size]
		if err := f.checkCall(subjects[0], body); err != nil {
			reason := jsapi.Failure(protocol.RejectedCall, err).Data
			f.payloadLeft = len("\r\n")
			return f.replace(len(line)+size, "PUB %s %s %d\r\n%s", protocol.APIPrefix+protocol.RejectedCall, reply, len(reason), reason)
		}
	}

	if g := f.grant.Load(); bytes.HasPrefix(subjects[0], inbox.StreamPullPrefix) && (g == nil || !g.OnlyTopics) {
		if f.in.Len() < len(line)+size {
			return false
		}
		f.inboxes.RecordPull(string(subjects[0]), string(reply), f.in.Bytes()[len(line)+headerBytes:len(line)+size])
	}

	// Both of these block, so the server gets the earlier operations first.
	if isUpdate := bytes.HasPrefix(subjects[0], updatePrefix); isUpdate || f.deps.Holds.Covers(subjects[0]) {
		if f.out.Len() > 0 || (isUpdate && f.in.Len() < len(line)+size) {
			return false
		}
		f.deps.Holds.Wait(f.closed, subjects[0])
		if isUpdate && f.client.MayPublish(string(subjects[0])) {
			f.beforeUpdate(subjects[0], f.in.Bytes()[len(line)+headerBytes:len(line)+size])
		}
	}

	return f.offer(line, subjects[0], reply, headerBytes, size)
}

// offer passes a message to the handoff, or else to the server.
func (f *Filter) offer(line, subjectField, reply []byte, headerBytes, size int) bool {
	if (string(subjectField) == f.unwanted && size <= f.unwantedMax) || len(subjectField)+len(reply) > server.MAX_CONTROL_LINE_SIZE {
		return f.passMessage(line, size)
	}
	subject := string(subjectField)
	topic, wanted, rejection := f.handoff.Wants(subject, size)
	if !wanted && topic != "" {
		return f.passToTopic(line, subject, reply, headerBytes, size)
	}
	if !wanted {
		f.unwanted = subject
		f.unwantedMax = size
		return f.passMessage(line, size)
	}

	// The server reads again only after it has processed all earlier output, such as a subscription.
	end := len(line) + size + len("\r\n")
	if f.out.Len() > 0 || f.in.Len() < end {
		return false
	}

	body, wellFormed := bytes.CutSuffix(f.in.Bytes()[len(line):end], []byte("\r\n"))
	if !wellFormed || !f.handoff.Take(topic, subject, string(reply), body[:headerBytes], body[headerBytes:], rejection) {
		return f.passToTopic(line, subject, reply, headerBytes, size)
	}
	f.in.Next(end)
	return true
}

// passToTopic passes a message that reaches a bridge through the server. It repairs the headers, because
// the bridge's connection would drop them.
func (f *Filter) passToTopic(line []byte, subject string, reply []byte, headerBytes, size int) bool {
	if headerBytes == 0 {
		return f.passMessage(line, size)
	}
	if f.in.Len() < len(line)+headerBytes {
		return false
	}
	_, repaired := protocol.DecodeHeaders(f.in.Bytes()[len(line):][:headerBytes])
	if repaired == nil {
		return f.passMessage(line, size)
	}

	f.payloadLeft = size - headerBytes + len("\r\n")
	return f.replace(len(line)+headerBytes, "HPUB %s %s %d %d\r\n%s", subject, reply, len(repaired), len(repaired)+size-headerBytes, repaired)
}

func (f *Filter) passMessage(line []byte, size int) bool {
	f.payloadLeft = size + len("\r\n")
	return f.pass(line)
}

// rejectReply prefixes the reply subject of a publish, so that the server rejects the message.
func (f *Filter) rejectReply(line, subject, reply, headerField []byte, size int) bool {
	operation := "PUB"
	if headerField != nil {
		operation = "HPUB"
	}
	f.payloadLeft = size + len("\r\n")
	return f.replace(len(line), "%s %s %s%s %s %d\r\n", operation, subject, natsserver.RejectedReplyPrefix, reply, headerField, size)
}

// maySendTo reports whether the client may direct responses or deliveries to a subject.
func (f *Filter) maySendTo(subject string) bool {
	g := f.grant.Load()
	switch {
	case f.inboxes.WasDenied(subject):
		return false // the response would go to the other user
	case g.MayPublish(subject), g.OwnsPrefix(subject):
		return true
	case !strings.HasPrefix(subject, protocol.DefaultInboxes):
		return false
	}

	taken, err := f.inboxes.IsTaken(subject)
	return !taken && err == nil
}

// subscribe handles SUB. args are the subject, the optional queue group, and the subscription ID.
func (f *Filter) subscribe(line []byte, args [][]byte) bool {
	g := f.grant.Load()
	subject := string(args[0])
	sid := string(args[len(args)-1])
	f.hasSubscribed = true
	f.checkDeliveries()

	allowed := true
	switch {
	case g == nil:
	case len(args) == 3 && isReservedGroup(string(args[1])), g.OnlyTopics && protocol.IsInbox(subject) && f.deps.IsStreamInbox(subject):
		allowed = false
	case strings.HasPrefix(subject, protocol.DefaultInboxes), g.OwnsPrefix(subject):
		var err error
		if allowed, err = f.inboxes.Subscribe(subject, sid); err != nil {
			f.err = err // the client reconnects and subscribes again
			return false
		}
	case protocol.MatchesInboxes(subject) && !protocol.IsInbox(subject) && g.Wide:
		group := rand.Text()
		if len(args) == 3 {
			group = hex.EncodeToString(args[1])
		}
		return f.replace(len(line), "SUB %s %s%s %s\r\n", subject, protocol.WideGroups, group, sid)
	case protocol.MatchesInboxes(subject):
		allowed = false
	}

	if !allowed {
		return f.replace(len(line), "SUB %s %s %s\r\n", subject, natsserver.RejectedGroup, sid)
	}
	if len(args) == 2 { // the server chooses among the members of a group
		f.client.Subscribe(subject, sid)
	}
	return f.pass(line)
}

// checkDeliveries makes the server check each message for a subscriber against Grant.Unreadable. It begins to
// do so at the first wildcard subscription that overlaps a denied subject, as one to inboxes does.
func (f *Filter) checkDeliveries() {
	if g := f.grant.Load(); f.hasSubscribed && !f.checksDeliveries && g != nil && len(g.Unreadable) > 0 {
		f.checksDeliveries = true
		fmt.Fprintf(&f.out, "SUB %s%s.* %[2]s\r\nUNSUB %[2]s\r\n", protocol.DefaultInboxes, rand.Text())
	}
}

// isReservedGroup reports whether a member of a queue group would intercept messages for queues. The groups
// mq.QUEUE.GROUP receive those of at_most_once topics.
func isReservedGroup(group string) bool {
	return group == protocol.BridgeGroup || (strings.HasPrefix(group, "mq.") && strings.Count(group, ".") >= 2)
}

// maxFields is the length of the longest operation: HPUB with a reply subject.
const maxFields = 5

// splitLine appends the fields of a line to fields. It returns nil for a line that the server might parse
// differently from the filter.
func splitLine(line []byte, fields [][]byte) [][]byte {
	line = bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))

	start := 0
	for i, b := range line {
		if b > ' ' {
			continue
		}
		if b == '\r' || i == 0 || len(fields) > maxFields {
			return nil
		}
		if b == ' ' || b == '\t' {
			if i > start {
				fields = append(fields, line[start:i])
			}
			start = i + 1
		}
	}
	if start < len(line) {
		fields = append(fields, line[start:])
	}
	return fields
}

// isOperation reports whether fields are the named operation with args arguments, or one more.
func isOperation(fields [][]byte, name string, args int) bool {
	if (len(fields) != args+1 && len(fields) != args+2) || len(fields[0]) != len(name) {
		return false
	}
	return string(fields[0]) == name || bytes.EqualFold(fields[0], []byte(name))
}

// parseSize reads up to nine digits, as the server does. It returns -1 for anything else.
func parseSize(digits []byte) (n int) {
	for _, d := range digits {
		if d < '0' || d > '9' || len(digits) > 9 {
			return -1
		}
		n = n*10 + int(d-'0')
	}
	return n
}
