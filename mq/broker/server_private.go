package broker

import (
	"reflect"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/errs"
)

// The listener handles some operations of a connection that nats-server owns (handoff.go). It uses the
// server's permissions and output buffer for them, so that each exists once. The server exports neither.
// If a new version drops a method, the build fails, and if it drops a field, the start does. Compare the
// signatures at each upgrade. The methods need the client's lock.

//go:linkname clientEnqueue github.com/nats-io/nats-server/v2/server.(*client).enqueueProto
func clientEnqueue(client unsafe.Pointer, operations []byte)

//go:linkname clientIsClosed github.com/nats-io/nats-server/v2/server.(*client).isClosed
func clientIsClosed(client unsafe.Pointer) bool

//go:linkname clientMayPublish github.com/nats-io/nats-server/v2/server.(*client).pubAllowedFullCheck
func clientMayPublish(client unsafe.Pointer, subject string, fullCheck, hasLock bool) bool

// privateField returns a field, possibly nested, of the struct that owner points to. It returns nil if there
// is none of that name and type.
func privateField[T any](owner any, path ...string) *T {
	field := reflect.ValueOf(owner).Elem()
	for _, name := range path {
		if field.Kind() != reflect.Struct {
			return nil
		}
		field = field.FieldByName(name)
	}

	if !field.IsValid() || field.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(field.Addr().UnsafePointer())
}

// checkPrivateFields returns an error if the server lacks a field that the listener uses.
func checkPrivateFields(srv *server.Server) error {
	client := newServerClient(reflect.New(reflect.TypeOf(srv.GetClient(0)).Elem()).Interface())
	sublist := privateField[*server.Sublist](srv.GlobalAccount(), "sl")
	if client.mu == nil || client.in == nil || client.out == nil || client.pending == nil ||
		sublist == nil || plainSubs.Index == nil || queueSubs.Index == nil {
		return errServerVersion
	}
	if _, found := plainSubs.Type.Elem().Elem().FieldByName("queue"); !found {
		return errServerVersion
	}
	return nil
}

var errServerVersion = errs.New(errs.Internal,
	"nats-server %s lacks a field that the NATS listener needs; build with the version in NekoQ's go.mod", server.VERSION)

// serverClient is the server's side of a client's connection.
type serverClient struct {
	client  unsafe.Pointer
	mu      *sync.RWMutex
	in, out *int64 // numbers of messages
	pending *int64 // bytes of output
}

func newServerClient(client any) serverClient {
	return serverClient{
		client:  reflect.ValueOf(client).UnsafePointer(),
		mu:      privateField[sync.RWMutex](client, "mu"),
		in:      privateField[int64](client, "inMsgs"),
		out:     privateField[int64](client, "outMsgs"),
		pending: privateField[int64](client, "out", "pb"),
	}
}

func (c serverClient) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clientIsClosed(c.client)
}

func (c serverClient) pendingBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.pending
}

// mayPublish reports whether the server would accept a publish from the client.
func (c serverClient) mayPublish(subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !clientIsClosed(c.client) && clientMayPublish(c.client, subject, true /* fullCheck */, true /* hasLock */)
}

func (c serverClient) countInbound() { atomic.AddInt64(c.in, 1) }

// write copies whole operations to the connection's output. It never blocks: the server disconnects a
// client that does not read.
func (c serverClient) write(operations []byte, messages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.out += int64(messages)
	clientEnqueue(c.client, operations)
}

var (
	plainSubs, _ = reflect.TypeFor[server.SublistResult]().FieldByName("psubs")
	queueSubs, _ = reflect.TypeFor[server.SublistResult]().FieldByName("qsubs") // one slice for each group
)

// hasOtherSubscribers reports whether anybody but the bridges subscribes to a subject, on any node.
func hasOtherSubscribers(subscriptions *server.Sublist, subject string) bool {
	match := reflect.ValueOf(subscriptions.Match(subject)).Elem()
	groups := match.FieldByIndex(queueSubs.Index)
	for i := range groups.Len() {
		if members := groups.Index(i); members.Len() > 0 && string(members.Index(0).Elem().FieldByName("queue").Bytes()) != bridgeGroup {
			return true
		}
	}
	return match.FieldByIndex(plainSubs.Index).Len() > 0
}
