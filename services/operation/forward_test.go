package operation_test

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

type askNode struct {
	operation.OnNode
	operation.Page
}

type nodeResponse struct {
	Node      string `json:"node"`
	Principal string `json:"principal"`
	Limit     int    `json:"limit"`
	operation.Next
}

func needsNode(*askNode) []auth.Demand {
	return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "test", Kind: "node"}}}
}

var (
	describeNode = operation.Call[askNode, nodeResponse]{Name: "test.node", Method: 0x10, Route: "GET /v1/test/node", Needs: needsNode}
	followNode   = operation.Stream[askNode, nodeResponse]{Name: "test.follow", Method: 0x11, Route: "GET /v1/test/follow", Needs: needsNode}
)

// member is a node whose operations return its ID and the caller.
type member struct {
	id    string
	gate  *operation.Gate
	list  []*operation.Operation
	conns map[string]*wire.Conn
}

func (m *member) Self() string { return m.id }

func (m *member) Call(ctx context.Context, node string, method wire.Method, req []byte) ([]byte, error) {
	return m.conns[node].Call(ctx, method, req)
}

func (m *member) Stream(_ context.Context, node string, method wire.Method, req []byte) (*wire.Stream, error) {
	return m.conns[node].Stream(context.Background(), method, req)
}

func newMember(id string, authz auth.Authorizer) *member {
	m := &member{id: id, conns: map[string]*wire.Conn{}}
	m.gate = operation.NewGate(authz, operation.Pages{Default: 7, Max: 50}).Reach(m)
	answer := func(ctx context.Context, q *askNode) *nodeResponse {
		p := auth.FromContext(ctx)
		a := &nodeResponse{Node: id, Principal: p.Actor() + "@" + p.Addr, Limit: q.Limit}
		if p.Guard != nil {
			a.Principal += " under " + string(p.Guard.Condition)
		}
		if q.Cursor() == nil {
			a.GoOnAt([]byte("2"))
		}
		return a
	}
	m.list = []*operation.Operation{
		describeNode.Do(func(ctx context.Context, q *askNode) (*nodeResponse, error) { return answer(ctx, q), nil }),
		followNode.Send(func(ctx context.Context, q *askNode, send func(*nodeResponse) error) error {
			for range 3 {
				if err := send(answer(ctx, q)); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	return m
}

// connect lets m call other.
func (m *member) connect(t *testing.T, other *member) {
	mux := wire.NewMux()
	operation.ServeNodes(mux, other.gate, other.list)
	srv := wire.NewServer(mux, wire.ServerOptions{Door: "peer"})
	here, there := wire.Pipe()
	served := make(chan struct{})
	go func() { defer close(served); srv.ServeConn(there) }()
	conn, err := wire.NewConn(t.Context(), here, wire.Options{})
	require.NoError(t, err)
	m.conns[other.id] = conn
	t.Cleanup(func() { _ = conn.Close(); <-served })
}

// A forwarded request keeps its caller.
func TestRequestIsForwardedToNamedNode(t *testing.T) {
	n1, n2 := newMember("n1", nil), newMember("n2", nil)
	n1.connect(t, n2)
	who := auth.Principal{Name: "ann", Door: "http", Addr: "10.0.0.1:5"}
	ctx := auth.NewContext(t.Context(), who)

	for node, from := range map[string]string{"": "n1", "n1": "n1", "n2": "n2"} {
		q := &askNode{OnNode: operation.OnNode{Node: node}}
		a, err := n1.gate.Do(ctx, n1.list[0], q)
		require.NoError(t, err)
		require.Equal(t, from, a.(*nodeResponse).Node)
		require.Equal(t, "http:ann@10.0.0.1:5", a.(*nodeResponse).Principal)
		require.Equal(t, 7, a.(*nodeResponse).Limit, "the limit is that of the door which was asked")

		// The token of a page belongs to the node that gave it.
		next := &askNode{OnNode: operation.OnNode{Node: node}, Page: operation.Page{PageToken: a.(*nodeResponse).NextPageToken}}
		a, err = n1.gate.Do(ctx, n1.list[0], next)
		require.NoError(t, err)
		require.Empty(t, a.(*nodeResponse).NextPageToken)

		s, err := n1.gate.Open(ctx, n1.list[1], q)
		require.NoError(t, err)
		for range 3 {
			m, err := s.Next(ctx)
			require.NoError(t, err)
			require.Equal(t, from, m.(*nodeResponse).Node)
			require.Equal(t, "http:ann@10.0.0.1:5", m.(*nodeResponse).Principal)
		}
		_, err = s.Next(ctx)
		require.ErrorIs(t, err, io.EOF)
		s.Close()
	}

	who.Guard = &command.Guard{Kind: 3, Condition: []byte("a condition")}
	a, err := n1.gate.Do(auth.NewContext(t.Context(), who), n1.list[0], &askNode{OnNode: operation.OnNode{Node: "n2"}})
	require.NoError(t, err)
	require.Equal(t, "http:ann@10.0.0.1:5 under a condition", a.(*nodeResponse).Principal)
}

func TestForwardedRequestIsAuthorizedAgain(t *testing.T) {
	deny := authtest.DenyAll()
	n1, n2 := newMember("n1", nil), newMember("n2", deny)
	n1.connect(t, n2)
	ctx := auth.NewContext(t.Context(), auth.Principal{Name: "ann", Door: "http"})
	q := &askNode{OnNode: operation.OnNode{Node: "n2"}}

	_, err := n1.gate.Do(ctx, n1.list[0], q)
	require.True(t, errs.Has(err, errs.Forbidden), "%v", err)
	s, err := n1.gate.Open(ctx, n1.list[1], q)
	require.NoError(t, err)
	_, err = s.Next(ctx)
	require.True(t, errs.Has(err, errs.Forbidden), "%v", err)
	s.Close()
	for _, ask := range deny.Take() {
		require.Equal(t, "http:ann", ask.Principal.Actor())
	}
}
