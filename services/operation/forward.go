package operation

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"time"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// OnNode is embedded in the request of an operation that concerns one node, such as reading its log. Any
// node accepts the request, and the gate forwards it to the named node, whose own gate authorizes it
// again for the same caller.
type OnNode struct {
	Node string `json:"node,omitempty" maxBytes:"256" doc:"ID of the node that should respond. Defaults to the node that receives the request."`
}

// AnsweringNode returns the ID of the node that must serve the request, or "" for the node that receives
// it. A request that names the node in another field implements this method itself.
func (n *OnNode) AnsweringNode() string { return n.Node }

type nodeAddressed interface{ AnsweringNode() string }

// Nodes lets a gate call the other nodes of the cluster. Errors from Call and Stream explain why a node
// is unreachable.
type Nodes interface {
	// Self returns the ID of this node.
	Self() string
	Call(ctx context.Context, node string, m wire.Method, payload []byte) ([]byte, error)
	// Stream opens a stream. It ends when it is closed, not when ctx ends.
	Stream(ctx context.Context, node string, m wire.Method, payload []byte) (*wire.Stream, error)
}

// Reach enables forwarding of requests that name another node. Without it they are served locally.
func (g *Gate) Reach(nodes Nodes) *Gate {
	g.nodes = nodes
	g.admit, _ = nodes.(admission)
	if life, ok := nodes.(lifetime); ok {
		g.stopping, g.removed = life.Lifetime()
	}
	return g
}

// remoteNode returns the node to forward a request to, or "" to serve it locally.
func (g *Gate) remoteNode(op *Operation, req any) string {
	if !op.onNode || g.nodes == nil {
		return ""
	}
	if node := req.(nodeAddressed).AnsweringNode(); node != g.nodes.Self() {
		return node
	}
	return ""
}

// callNode forwards a request to another node.
func (g *Gate) callNode(ctx context.Context, node string, op *Operation, req any) (any, error) {
	resp := reflect.New(op.Answer).Interface()
	if err := call(ctx, g.nodes, node, op.Method, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// CallNode calls an operation on another node on behalf of the caller in ctx. It is for services that
// merge the responses of several nodes. The request must embed OnNode.
func CallNode[Q, A any](ctx context.Context, nodes Nodes, node string, c *Call[Q, A], req *Q) (*A, error) {
	resp := new(A)
	return resp, call(ctx, nodes, node, c.Method, req, resp)
}

func call(ctx context.Context, nodes Nodes, node string, m wire.Method, req, resp any) error {
	payload, err := Encode(appendCaller(nil, auth.FromContext(ctx)), req)
	if err != nil {
		return err
	}
	reply, err := nodes.Call(ctx, node, m, payload)
	if err != nil {
		return err
	}
	return Decode(reply, resp)
}

// openNode opens a stream on another node.
func (g *Gate) openNode(ctx context.Context, node string, op *Operation, req any) (Messages, error) {
	payload, err := Encode(appendCaller(nil, auth.FromContext(ctx)), req)
	if err != nil {
		return nil, err
	}
	s, err := g.nodes.Stream(ctx, node, op.Method, payload)
	if err != nil {
		return nil, err
	}

	remote := &remoteStream{Stream: s, request: ctx}
	if op.hasBacklog != nil {
		remote.hasBacklog = func(ctx context.Context) (bool, error) { return op.hasBacklog(ctx, g.nodes, req) }
	}
	return op.receive(remote), nil
}

// backlogTimeout limits how long an unresponsive node can delay a long poll beyond its wait.
const backlogTimeout = 10 * time.Second

// remoteStream is a stream from another node.
type remoteStream struct {
	*wire.Stream
	request    context.Context                         // outlives the wait of a long poll
	hasBacklog func(ctx context.Context) (bool, error) // nil after the first read
}

// next is Recv, except that the end of a long poll's wait does not cancel the read of an existing first message.
func (s *remoteStream) next(ctx context.Context) ([]byte, error) {
	hasBacklog := s.hasBacklog
	s.hasBacklog = nil
	msg, waitErr := s.Recv(ctx)
	if waitErr == nil || hasBacklog == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return msg, waitErr
	}

	read, cancel := context.WithTimeout(s.request, backlogTimeout)
	defer cancel()
	if read.Err() != nil { // the request has ended, not only its wait
		return nil, waitErr
	}
	if exists, err := hasBacklog(read); err != nil || !exists {
		return nil, cmp.Or(err, waitErr)
	}
	return s.Recv(read)
}

// remoteSource decodes the messages of a remoteStream.
type remoteSource[M any] struct{ stream *remoteStream }

func (r remoteSource[M]) Close() { r.stream.Close() }

func (r remoteSource[M]) Next(ctx context.Context) (*M, error) {
	b, err := r.stream.next(ctx)
	if err != nil {
		return nil, err
	}
	m := new(M)
	return m, Decode(b, m)
}

// ServeNodes registers the operations that can be forwarded on the peer port.
func ServeNodes(mux *wire.Mux, g *Gate, list []*Operation) {
	for _, op := range list {
		switch {
		case !op.onNode:
		case op.Streams:
			serve := op.serveStream(g)
			mux.Streaming(op.Method, op.Name, func(ctx context.Context, payload []byte, send func(msg []byte) error) error {
				caller, payload, err := decodeCaller(payload)
				if err != nil {
					return err
				}
				return serve(auth.NewContext(ctx, caller), payload, send)
			})
		default:
			serve := op.serveCall(g)
			mux.Unary(op.Method, op.Name, func(ctx context.Context, payload, dst []byte) ([]byte, error) {
				caller, payload, err := decodeCaller(payload)
				if err != nil {
					return nil, err
				}
				return serve(auth.NewContext(ctx, caller), payload, dst)
			})
		}
	}
}

// appendCaller encodes the caller's identity, which precedes a forwarded request.
func appendCaller(b []byte, p auth.Principal) []byte {
	b = record.AppendBytes(record.AppendBytes(record.AppendBytes(record.AppendBytes(b, p.Name), p.Door), p.Addr), p.Request)
	b = record.AppendUints(record.AppendBytes(b, p.Shown.Token), p.Shown.Revision, uint64(p.Shown.Until))
	b = record.AppendBytes(b, p.Shown.By)
	b = record.AppendBool(b, p.Guard != nil)
	if p.Guard != nil {
		b = record.AppendBytes(record.AppendUints(b, uint64(p.Guard.Kind)), p.Guard.Condition)
	}
	return b
}

// decodeCaller reads the output of appendCaller, and returns the request that follows it.
func decodeCaller(b []byte) (p auth.Principal, payload []byte, err error) {
	r := record.NewReader(b)
	p = auth.Principal{Name: string(r.Bytes()), Door: string(r.Bytes()), Addr: string(r.Bytes()), Request: string(r.Bytes())}
	p.Shown = auth.Shown{Token: string(r.Bytes()), Revision: r.Uint(), Until: int64(r.Uint()), By: string(r.Bytes())}
	if r.Bool() {
		p.Guard = &command.Guard{Kind: command.Kind(r.Uint()), Condition: append([]byte(nil), r.Bytes()...)}
	}
	payload = r.Rest()
	return p, payload, r.Err("the caller of a request from another node")
}
