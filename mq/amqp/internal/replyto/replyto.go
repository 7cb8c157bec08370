// Package replyto routes the replies of RabbitMQ's direct reply-to, which bypass queues and the log.
//
// An address names the requester's node and has a random token for its channel. Knowing it is the
// permission to reply. A reply for another node is one call on the cluster port, and is delivered at
// most once.
package replyto

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/vhost"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// Queue is the pseudo-queue from which a requester consumes.
const Queue = "amq.rabbitmq.reply-to"

// Method is the call between nodes that Router.Serve handles.
const Method wire.Method = 0x0f90

const (
	prefix = Queue + "."

	// timeout limits a call. After a call has timed out, its node is skipped while it stays silent, so that
	// a responder does not wait again for each of that node's requests.
	timeout = 3 * time.Second
)

// IsAddress reports whether a routing key or queue name has the form of a requester's address.
func IsAddress(name string) bool { return strings.HasPrefix(name, prefix) }

// Peers is the transport to the other nodes.
type Peers interface {
	Others() []string
	Silence(node string) time.Duration
	Call(ctx context.Context, node string, m wire.Method, req []byte) ([]byte, error)
}

// Reply is a message for a requester.
type Reply struct {
	Key              string
	Properties, Body []byte
}

// A Receiver hands a reply to its requester, and reports whether it could. It must not block.
type Receiver func(*Reply) bool

// Router holds the addresses of one node's requesters. It is safe for concurrent use.
type Router struct {
	node      string
	peers     Peers
	log       *slog.Logger
	receivers sync.Map    // address → Receiver
	timedOut  sync.Map    // node → time of its last timeout
	failing   atomic.Bool // the last call failed, and that was logged
}

// NewRouter returns the router of a node. peers is nil for a single node.
func NewRouter(node string, peers Peers, log *slog.Logger) *Router {
	return &Router{node: node, peers: peers, log: log}
}

// Add returns a new address for the receiver. The other methods take it with the prefix of its virtual host.
func (r *Router) Add(hostPrefix string, receive Receiver) string {
	address := prefix + r.node + "." + rand.Text()
	r.receivers.Store(hostPrefix+address, receive)
	return address
}

// Remove forgets an address. A concurrent Send may still call its receiver.
func (r *Router) Remove(address string) { r.receivers.Delete(address) }

// Exists reports whether a requester has the address and can be reached.
func (r *Router) Exists(ctx context.Context, address string) bool {
	found, _ := r.Send(ctx, address, nil)
	return found
}

// Send reports whether a requester got the reply. After an error, that is unknown.
func (r *Router) Send(ctx context.Context, address string, reply *Reply) (bool, error) {
	node := strings.TrimPrefix(vhost.Local(address), prefix)
	node = node[:max(strings.LastIndexByte(node, '.'), 0)]
	switch {
	case node == r.node:
		return r.deliver(address, reply), nil
	case r.peers == nil || !slices.Contains(r.peers.Others(), node):
		return false, nil
	}
	if at, ok := r.timedOut.Load(node); ok && r.peers.Silence(node) > time.Since(at.(time.Time)) {
		return false, errs.New(errs.Unavailable, "node %s of the requester does not respond", node)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := r.peers.Call(ctx, node, Method, record.Encode(&request{address, reply}))
	if ctx.Err() == context.DeadlineExceeded {
		r.timedOut.Store(node, time.Now())
	}
	if err == nil {
		r.failing.Store(false)
	} else if !r.failing.Swap(true) {
		r.log.Warn("amqp: dropping direct replies for a node that cannot be reached", "node", node, "error", err)
	}
	return len(resp) > 0, err
}

// Serve handles Method. The response is empty unless the requester was found.
func (r *Router) Serve(_ context.Context, payload, dst []byte) ([]byte, error) {
	req, err := record.Decode[request](slices.Clone(payload)) // the receiver may keep the reply
	if err == nil && r.deliver(req.address, req.reply) {
		dst = append(dst, 1)
	}
	return dst, err
}

func (r *Router) deliver(address string, reply *Reply) bool {
	receive, ok := r.receivers.Load(address)
	return ok && (reply == nil || receive.(Receiver)(reply))
}

type request struct {
	address string
	reply   *Reply // nil only asks whether the address exists
}

func (r *request) Fields(c *record.Codec) {
	c.String(&r.address)
	record.Optional(c, &r.reply, func(c *record.Codec, reply *Reply) {
		c.String(&reply.Key)
		c.Bytes(&reply.Properties)
		c.Bytes(&reply.Body)
	})
}
