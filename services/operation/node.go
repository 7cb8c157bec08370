package operation

import (
	"context"
	"reflect"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// OnNode is embedded in the request of an operation that each node answers for itself, such
// as its log. Any node takes the request: the gate sends it to the node that it names, where
// the same operation runs for the same caller, behind that node's own gate.
type OnNode struct {
	Node string `json:"node,omitempty" maxBytes:"256" doc:"ID of the node that should respond. Defaults to the node that receives the request."`
}

// AnsweringNode is the id of the node that is to answer, "" for the one that is asked. A
// request that says it in another way than by the member node has this method of its own.
func (n *OnNode) AnsweringNode() string { return n.Node }

type onNode interface{ AnsweringNode() string }

// Nodes are the members of the cluster, as a gate reaches them. An error of Call or Stream
// says why a node cannot be asked.
type Nodes interface {
	// Self is the id of this node.
	Self() string
	Call(ctx context.Context, node string, m wire.Method, req []byte) ([]byte, error)
	// Stream opens a stream that ends with its Close, and not with ctx.
	Stream(ctx context.Context, node string, m wire.Method, req []byte) (*wire.Stream, error)
}

// Reach lets the gate send requests that name another node there. Without it they are
// answered here.
func (g *Gate) Reach(nodes Nodes) *Gate {
	g.nodes = nodes
	g.admit, _ = nodes.(admission)
	return g
}

// elsewhere gives the other node that is to answer a request, "" for this one.
func (g *Gate) elsewhere(o *Operation, q any) string {
	if !o.onNode || g.nodes == nil {
		return ""
	}
	if node := q.(onNode).AnsweringNode(); node != g.nodes.Self() {
		return node
	}
	return ""
}

// callNode has another node carry out a request.
func (g *Gate) callNode(ctx context.Context, node string, o *Operation, q any) (any, error) {
	a := reflect.New(o.Answer).Interface()
	if err := call(ctx, g.nodes, node, o.Method, q, a); err != nil {
		return nil, err
	}
	return a, nil
}

// CallNode asks another node for the caller of ctx. It is for services that put an answer
// together from those of several nodes; the request has OnNode.
func CallNode[Q, A any](ctx context.Context, nodes Nodes, node string, c *Call[Q, A], q *Q) (*A, error) {
	a := new(A)
	return a, call(ctx, nodes, node, c.Method, q, a)
}

func call(ctx context.Context, nodes Nodes, node string, m wire.Method, q, a any) error {
	req, err := Encode(appendCaller(nil, auth.FromContext(ctx)), q)
	if err != nil {
		return err
	}
	answer, err := nodes.Call(ctx, node, m, req)
	if err != nil {
		return err
	}
	return Decode(answer, a)
}

// openNode begins a stream at another node.
func (g *Gate) openNode(ctx context.Context, node string, o *Operation, q any) (Messages, error) {
	req, err := Encode(appendCaller(nil, auth.FromContext(ctx)), q)
	if err != nil {
		return nil, err
	}
	s, err := g.nodes.Stream(ctx, node, o.Method, req)
	if err != nil {
		return nil, err
	}
	return o.receive(s), nil
}

// received is the Source of a stream from another node.
type received[M any] struct{ stream *wire.Stream }

func (r received[M]) Close() { r.stream.Close() }

func (r received[M]) Next(ctx context.Context) (*M, error) {
	b, err := r.stream.Recv(ctx)
	if err != nil {
		return nil, err
	}
	m := new(M)
	return m, Decode(b, m)
}

// ServeNodes adds the operations whose requests may name a node to the port on which nodes
// call each other.
func ServeNodes(mux *wire.Mux, g *Gate, list []*Operation) {
	for _, o := range list {
		switch {
		case !o.onNode:
		case o.Streams:
			serve := o.serveStream(g)
			mux.Streaming(o.Method, o.Name, func(ctx context.Context, req []byte, send func(msg []byte) error) error {
				caller, req, err := decodeCaller(req)
				if err != nil {
					return err
				}
				return serve(auth.NewContext(ctx, caller), req, send)
			})
		default:
			serve := o.serveCall(g)
			mux.Unary(o.Method, o.Name, func(ctx context.Context, req, dst []byte) ([]byte, error) {
				caller, req, err := decodeCaller(req)
				if err != nil {
					return nil, err
				}
				return serve(auth.NewContext(ctx, caller), req, dst)
			})
		}
	}
}

// appendCaller writes who asks, in front of the request.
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

// decodeCaller reads what appendCaller wrote, and gives the request after it.
func decodeCaller(b []byte) (p auth.Principal, req []byte, err error) {
	r := record.NewReader(b)
	p = auth.Principal{Name: string(r.Bytes()), Door: string(r.Bytes()), Addr: string(r.Bytes()), Request: string(r.Bytes())}
	p.Shown = auth.Shown{Token: string(r.Bytes()), Revision: r.Uint(), Until: int64(r.Uint()), By: string(r.Bytes())}
	if r.Bool() {
		p.Guard = &command.Guard{Kind: command.Kind(r.Uint()), Condition: append([]byte(nil), r.Bytes()...)}
	}
	req = r.Rest()
	return p, req, r.Err("the caller of a request from another node")
}
