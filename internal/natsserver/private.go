package natsserver

import (
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/errs"
)

// The listener handles some operations of a connection that nats-server owns. It uses the server's
// permissions and output buffer for them, so that each exists once. The server exports neither. If a new
// version drops a method, the build fails, and if it drops a field, the start does. The methods need the
// client's lock.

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

// CheckFields returns an error if the server lacks a field that this package uses. Call it first.
func CheckFields(srv *server.Server) error {
	client := clientOf(reflect.New(reflect.TypeOf(srv.GetClient(0)).Elem()).Interface())
	sublist := privateField[*server.Sublist](srv.GlobalAccount(), "sl")
	if client.mu == nil || client.in == nil || client.out == nil || client.pending == nil ||
		privateField[net.Listener](srv, "listener") == nil || sublist == nil || plainSubs.Index == nil || queueSubs.Index == nil {
		return errServerVersion
	}
	if _, found := plainSubs.Type.Elem().Elem().FieldByName("queue"); !found || !hasStreamFields() {
		return errServerVersion
	}
	return nil
}

var errServerVersion = errs.New(errs.Internal,
	"nats-server %s lacks a field that the NATS listener needs; build with the version in NekoQ's go.mod", server.VERSION)

// Client is the server's side of a client's connection.
type Client struct {
	client  unsafe.Pointer
	mu      *sync.RWMutex
	in, out *int64 // numbers of messages
	pending *int64 // bytes of output
}

// ClientOf returns the client that the server is authenticating.
func ClientOf(c server.ClientAuthentication) Client { return clientOf(c) }

func clientOf(client any) Client {
	return Client{
		client:  reflect.ValueOf(client).UnsafePointer(),
		mu:      privateField[sync.RWMutex](client, "mu"),
		in:      privateField[int64](client, "inMsgs"),
		out:     privateField[int64](client, "outMsgs"),
		pending: privateField[int64](client, "out", "pb"),
	}
}

// IsClosed reports whether the server has closed the connection.
func (c Client) IsClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clientIsClosed(c.client)
}

// PendingBytes returns the size of the output that the client has not read yet.
func (c Client) PendingBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.pending
}

// MayPublish reports whether the server would accept a publish from the client.
func (c Client) MayPublish(subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !clientIsClosed(c.client) && clientMayPublish(c.client, subject, true /* fullCheck */, true /* hasLock */)
}

// CountInbound adds a message to the connection's statistics.
func (c Client) CountInbound() { atomic.AddInt64(c.in, 1) }

// Write copies whole operations to the connection's output. It never blocks: the server disconnects a
// client that does not read.
func (c Client) Write(operations []byte, messages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.out += int64(messages)
	clientEnqueue(c.client, operations)
}

var (
	plainSubs, _ = reflect.TypeFor[server.SublistResult]().FieldByName("psubs")
	queueSubs, _ = reflect.TypeFor[server.SublistResult]().FieldByName("qsubs") // one slice for each group
)

// SubscriptionsOf returns the subscriptions of all nodes' clients.
func SubscriptionsOf(srv *server.Server) *server.Sublist {
	return *privateField[*server.Sublist](srv.GlobalAccount(), "sl")
}

// HasOtherSubscribers reports whether anybody outside a queue group subscribes to a subject.
func HasOtherSubscribers(subscriptions *server.Sublist, subject, group string) bool {
	match := reflect.ValueOf(subscriptions.Match(subject)).Elem()
	groups := match.FieldByIndex(queueSubs.Index)
	for i := range groups.Len() {
		if members := groups.Index(i); members.Len() > 0 && string(groupName(members)) != group {
			return true
		}
	}
	return match.FieldByIndex(plainSubs.Index).Len() > 0
}

// MatchesSubscription reports whether a pattern matches the subject of any subscription.
func MatchesSubscription(subscriptions *server.Sublist, pattern string) bool {
	match := reflect.ValueOf(subscriptions.ReverseMatch(pattern)).Elem()
	return match.FieldByIndex(plainSubs.Index).Len()+match.FieldByIndex(queueSubs.Index).Len() > 0
}

// QueueGroups returns the queue groups that subscribe to a subject.
func QueueGroups(subscriptions *server.Sublist, subject string) (names []string) {
	for _, members := range reflect.ValueOf(subscriptions.Match(subject)).Elem().FieldByIndex(queueSubs.Index).Seq2() {
		if members.Len() > 0 {
			names = append(names, string(groupName(members)))
		}
	}
	return names
}

func groupName(members reflect.Value) []byte {
	return members.Index(0).Elem().FieldByName("queue").Bytes()
}

// SetListener makes a server that has not started yet accept its clients from l. The server has no option
// for that, and a proxy would add four goroutine switches to every request and its reply.
func SetListener(srv *server.Server, l net.Listener) {
	*privateField[net.Listener](srv, "listener") = &trackedListener{Listener: l}
}

// trackedListener notices whether Start has begun the accept loop, which asks for the address first.
type trackedListener struct {
	net.Listener
	used atomic.Bool
}

func (l *trackedListener) Addr() net.Addr {
	l.used.Store(true)
	return l.Listener.Addr()
}

// ShutdownAfterFailedStart stops a server whose Start has reported a fatal error.
func ShutdownAfterFailedStart(srv *server.Server) {
	// Shutdown waits for the accept loop of the listener, even if Start gave up before it ran the loop.
	if l, ok := (*privateField[net.Listener](srv, "listener")).(*trackedListener); ok && !l.used.Load() {
		srv.AcceptLoop(make(chan struct{}))
	}
	srv.Shutdown()
	srv.WaitForShutdown()
}

// StoreCounters returns how many bytes the streams of a started server use, and their limit, which the
// server has no API to lower. Both must be accessed atomically.
func StoreCounters(srv *server.Server) (used, limit *int64, err error) {
	used = jetStreamCounter(srv, "storeUsed")
	limit = jetStreamCounter(srv, "storeMax")
	if used == nil || limit == nil {
		return nil, nil, errServerVersion
	}
	return used, limit, nil
}

// MemoryCounters is StoreCounters for the streams in memory. Raising its limit does not let streams reserve more.
func MemoryCounters(srv *server.Server) (used, limit *int64, err error) {
	used = jetStreamCounter(srv, "memUsed")
	limit = jetStreamCounter(srv, "memMax")
	if used == nil || limit == nil {
		return nil, nil, errServerVersion
	}
	return used, limit, nil
}

// jetStreamCounter returns a private field of JetStream, or nil if this version lacks it.
func jetStreamCounter(srv *server.Server, name string) *int64 {
	field := reflect.ValueOf(srv).Elem().FieldByName("js")
	if !field.IsValid() {
		return nil
	}
	load := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).MethodByName("Load")
	if !load.IsValid() {
		return nil
	}
	js := load.Call(nil)[0].Elem()
	if !js.IsValid() || js.FieldByName(name).Kind() != reflect.Int64 {
		return nil
	}
	return (*int64)(js.FieldByName(name).Addr().UnsafePointer())
}

// Kind is the protocol of a connection.
type Kind string

// The kinds, as the server labels connections in its log.
const (
	NATS      Kind = "cid"
	WebSocket Kind = "wid"
	Route     Kind = "rid"
	LeafNode  Kind = "lid"
)

// KindOf returns the protocol of a client. Only its label, "ADDRESS - KIND:ID", reveals that.
func KindOf(c server.ClientAuthentication) Kind {
	_, kind, _ := strings.Cut(fmt.Sprint(c), " - ")
	kind, _, _ = strings.Cut(kind, ":")
	return Kind(kind)
}

// A queue group and a prefix of reply subjects that the server rejects regardless of permissions.
const (
	RejectedGroup       = "_sys_"
	RejectedReplyPrefix = "_R_."
)

// IsReservedReply reports whether the server may reject a reply subject.
func IsReservedReply(reply string) bool {
	return strings.HasPrefix(reply, "$") || strings.HasPrefix(reply, RejectedReplyPrefix) || strings.HasPrefix(reply, "_GR_.")
}
