package filter

import (
	"net"
	"sync"
)

// ports holds the clients' listening sockets, so that they can be closed before their connections are.
type ports struct {
	mu        sync.Mutex
	nats, web net.Listener // nil before they are opened
	closed    bool         // for good
}

// set records a socket in one of the fields. A server that starts while the node stops gets a closed one.
func (p *ports) set(field *net.Listener, port net.Listener) {
	p.mu.Lock()
	defer p.mu.Unlock()

	*field = port
	if p.closed {
		closePort(port)
	}
}

func (p *ports) areClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// CloseNATSPort refuses new NATS clients until the next ListenForClients. It must precede the shutdown of a server,
// which closes its connections first and its port last. In between, it would greet the clients that dial again
// and then drop them, after which nats.js waits for 20 s before it tries another node.
func (l *Listener) CloseNATSPort() {
	l.ports.mu.Lock()
	defer l.ports.mu.Unlock()
	closePort(l.ports.nats)
}

// ClosePorts refuses new NATS and WebSocket clients for good. Their connections stay open.
func (l *Listener) ClosePorts() {
	l.ports.mu.Lock()
	defer l.ports.mu.Unlock()

	l.ports.closed = true
	closePort(l.ports.nats)
	closePort(l.ports.web)
}

func closePort(port net.Listener) {
	if port != nil {
		_ = port.Close() // it may be closed already
	}
}
