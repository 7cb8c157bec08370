package cluster

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/wire"
)

// The first byte of a connection selects its protocol.
const (
	connRaft byte = 'R'
	connCall byte = 'C'
)

// network holds the links between all nodes, over TCP or in memory.
type network struct {
	memory bool
	host   loopback.Host

	mu    sync.Mutex
	ports map[string]*port // running nodes by ID
	links map[[2]string]*link
}

type link struct {
	*faultproxy.Link
	ln net.Listener // the proxy's listener; nil in memory
}

func newNetwork(memory bool, host loopback.Host) *network {
	return &network{memory: memory, host: host, ports: map[string]*port{}, links: map[[2]string]*link{}}
}

// link returns the link from one node to another, and creates it on first use.
func (n *network) link(from, to string) *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.links[[2]string{from, to}]; l != nil {
		return l
	}
	l := &link{Link: faultproxy.New(func(ctx context.Context) (net.Conn, error) { return n.dialDirect(ctx, to) })}
	if !n.memory {
		ln, err := n.host.Listen("127.0.0.1:0")
		if err != nil {
			panic(err) // the machine has no loopback interface
		}
		l.ln = ln
		go l.Serve(ln)
	}
	n.links[[2]string{from, to}] = l
	return l
}

// dialDirect connects to a node without a proxy.
func (n *network) dialDirect(ctx context.Context, to string) (net.Conn, error) {
	n.mu.Lock()
	p := n.ports[to]
	n.mu.Unlock()
	if p == nil {
		return nil, errs.New(errs.Unavailable, "node %s is down", to)
	}
	if !n.memory {
		return n.host.Dial(ctx, p.ln.Addr().String())
	}
	client, server := wire.Pipe()
	go p.handleConn(server)
	return client, nil
}

// dial connects from a node to another, through their link.
func (n *network) dial(ctx context.Context, from, to string, connType byte) (net.Conn, error) {
	l := n.link(from, to)
	var c net.Conn
	if n.memory {
		client, proxied := wire.Pipe()
		if err := l.Carry(ctx, proxied); err != nil {
			_ = client.Close()
			return nil, err
		}
		c = client
	} else {
		var err error
		if c, err = n.host.Dial(ctx, l.ln.Addr().String()); err != nil {
			return nil, err
		}
	}

	if _, err := c.Write([]byte{connType}); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

func (n *network) close() {
	n.mu.Lock()
	links := n.links
	n.links = map[[2]string]*link{}
	n.mu.Unlock()
	for _, l := range links {
		if l.ln != nil {
			_ = l.ln.Close()
		}
		l.Close()
	}
}

// port is one node's attachment to the network. It implements raftnode.Peers.
type port struct {
	id     string
	net    *network
	ln     net.Listener // nil in memory
	server *wire.Server
	raft   *raftListener

	mu           sync.Mutex
	closed       bool
	callConns    map[string]*wire.Conn
	dialing      map[string]chan struct{}
	unclassified map[net.Conn]struct{} // accepted, but the first byte has not arrived
	wg           sync.WaitGroup
}

var _ raftnode.Peers = (*port)(nil)

func newPort(n *network, id string) (*port, error) {
	p := &port{id: id, net: n, callConns: map[string]*wire.Conn{}, dialing: map[string]chan struct{}{}, unclassified: map[net.Conn]struct{}{}}
	p.raft = &raftListener{conns: make(chan net.Conn), done: make(chan struct{})}
	if !n.memory {
		ln, err := n.host.Listen("127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		p.ln = ln
	}
	return p, nil
}

// serve starts accepting connections, and routes peer calls to mux.
func (p *port) serve(mux *wire.Mux) {
	p.server = wire.NewServer(mux, wire.ServerOptions{
		Authenticate: func(_ context.Context, _ net.Conn, nodeID []byte) (auth.Principal, error) {
			return auth.Principal{Name: string(nodeID), Door: "peer"}, nil
		},
	})
	p.net.mu.Lock()
	p.net.ports[p.id] = p
	p.net.mu.Unlock()
	if p.ln == nil {
		return
	}
	p.wg.Go(func() {
		for {
			c, err := p.ln.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.handleConn(c) })
		}
	})
}

// handleConn passes a connection to Raft or to the call server, depending on its first byte.
func (p *port) handleConn(c net.Conn) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		_ = c.Close()
		return
	}
	p.unclassified[c] = struct{}{}
	p.mu.Unlock()

	var connType [1]byte
	_, err := io.ReadFull(c, connType[:])
	p.mu.Lock()
	delete(p.unclassified, c)
	p.mu.Unlock()

	switch {
	case err != nil:
		_ = c.Close()
	case connType[0] == connRaft:
		p.raft.offer(c)
	default:
		p.server.ServeConn(c)
	}
}

func (p *port) RaftListener() net.Listener { return p.raft }

func (p *port) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	return p.net.dial(ctx, p.id, addr, connRaft)
}

func (p *port) Call(ctx context.Context, id string, m wire.Method, req []byte) ([]byte, error) {
	c, err := p.conn(ctx, id)
	if err != nil {
		return nil, err
	}
	return c.Call(ctx, m, req)
}

// conn returns the shared connection for calls to a node. Only one caller at a time dials; the others wait for it.
func (p *port) conn(ctx context.Context, id string) (*wire.Conn, error) {
	for {
		p.mu.Lock()
		if p.closed {
			p.mu.Unlock()
			return nil, errs.New(errs.Unavailable, "node %s is stopping", p.id)
		}

		if c := p.callConns[id]; c != nil {
			select {
			case <-c.Done():
				delete(p.callConns, id)
			default:
				p.mu.Unlock()
				return c, nil
			}
		}

		dialDone := p.dialing[id]
		if dialDone == nil {
			dialDone = make(chan struct{})
			p.dialing[id] = dialDone
			p.mu.Unlock()
			return p.connect(ctx, id, dialDone)
		}
		p.mu.Unlock()

		select {
		case <-dialDone:
		case <-ctx.Done():
			return nil, errs.From(ctx.Err())
		}
	}
}

func (p *port) connect(ctx context.Context, id string, dialDone chan struct{}) (*wire.Conn, error) {
	c, err := p.handshake(ctx, id)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.dialing, id)
	close(dialDone)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "node %s cannot be reached", id).Wrap(err)
	}
	if p.closed {
		_ = c.Close()
		return nil, errs.New(errs.Unavailable, "node %s is stopping", p.id)
	}
	p.callConns[id] = c
	return c, nil
}

func (p *port) handshake(ctx context.Context, id string) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	nc, err := p.net.dial(ctx, p.id, id, connCall)
	if err != nil {
		return nil, err
	}
	return wire.NewConn(ctx, nc, wire.Options{Token: []byte(p.id)})
}

// close closes the port without waiting for calls to complete.
func (p *port) close() {
	p.net.mu.Lock()
	if p.net.ports[p.id] == p {
		delete(p.net.ports, p.id)
	}
	p.net.mu.Unlock()

	p.mu.Lock()
	p.closed = true
	callConns, unclassified := p.callConns, p.unclassified
	p.callConns, p.unclassified = map[string]*wire.Conn{}, map[net.Conn]struct{}{}
	p.mu.Unlock()

	if p.ln != nil {
		_ = p.ln.Close()
	}
	_ = p.raft.Close()
	for c := range unclassified {
		_ = c.Close()
	}
	for _, c := range callConns {
		_ = c.Close()
	}

	if p.server != nil {
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = p.server.Shutdown(canceled)
	}
	p.wg.Wait()
}

// raftListener is the net.Listener from which Raft accepts its connections.
type raftListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *raftListener) offer(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.done:
		_ = c.Close()
	}
}

func (l *raftListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *raftListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

type raftAddr struct{}

func (raftAddr) Network() string { return "test" }
func (raftAddr) String() string  { return "raft" }

func (l *raftListener) Addr() net.Addr { return raftAddr{} }
