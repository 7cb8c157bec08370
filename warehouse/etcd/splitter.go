package etcd

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"nekoq/internal/handoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
)

// sniffTimeout is how long a new connection may take to send its first bytes.
const sniffTimeout = 10 * time.Second

// acceptRetryDelay is the delay after a temporary Accept error, such as running out of file descriptors.
const acceptRetryDelay = 20 * time.Millisecond

// splitter routes the connections of one port: to the gRPC server if they begin with the HTTP/2 preface,
// and to the HTTP/1 server otherwise. It reads only the first bytes, in a short-lived goroutine, so gRPC
// keeps its own transport and later traffic has no overhead.
type splitter struct {
	ln         net.Listener // nil without a port
	grpc, http *handoff.Listener

	mu       sync.Mutex
	sniffing map[net.Conn]struct{} // connections whose protocol is not known yet
	wg       sync.WaitGroup
	done     chan struct{}
}

func newSplitter(ln net.Listener) *splitter {
	addr := net.Addr(inProcessAddr{})
	if ln != nil {
		addr = ln.Addr()
	}
	return &splitter{
		ln: ln, grpc: handoff.NewListener(addr), http: handoff.NewListener(addr),
		sniffing: map[net.Conn]struct{}{}, done: make(chan struct{}),
	}
}

// serve accepts connections until Close is called.
func (s *splitter) serve() error {
	for s.ln != nil {
		c, err := s.ln.Accept()
		if err != nil {
			if wake.IsClosed(s.done) {
				return nil
			}
			if ne, ok := errors.AsType[*net.OpError](err); ok && ne.Temporary() { //nolint:staticcheck // EMFILE and the like
				if !sleep.Unless(s.done, acceptRetryDelay) {
					return nil
				}
				continue
			}
			return err
		}

		if !s.startSniff(c) {
			_ = c.Close()
		}
	}

	<-s.done
	return nil
}

// startSniff routes c in a new goroutine. It returns false if the splitter is closed.
func (s *splitter) startSniff(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if wake.IsClosed(s.done) {
		return false
	}
	s.sniffing[c] = struct{}{}
	s.wg.Go(func() { s.sniff(c) })
	return true
}

const http2Preface = "PRI "

func (s *splitter) sniff(c net.Conn) {
	head := make([]byte, len(http2Preface))
	_ = c.SetReadDeadline(time.Now().Add(sniffTimeout))
	_, err := io.ReadFull(c, head)

	s.mu.Lock()
	delete(s.sniffing, c)
	s.mu.Unlock()
	if err != nil || c.SetReadDeadline(time.Time{}) != nil {
		_ = c.Close()
		return
	}

	target := s.http
	if string(head) == http2Preface {
		target = s.grpc
	}
	if !target.Deliver(context.Background(), &handoff.Conn{Conn: c, Head: head}) {
		_ = c.Close()
	}
}

// dial returns an in-process connection.
func (s *splitter) dial(context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	if !s.startSniff(server) {
		return nil, net.ErrClosed
	}
	return client, nil
}

// Close stops accepting connections. Connections that were already handed to a server stay open.
func (s *splitter) Close() error {
	s.mu.Lock()
	if wake.IsClosed(s.done) {
		s.mu.Unlock()
		return nil
	}
	close(s.done)
	_ = s.grpc.Close()
	_ = s.http.Close()
	for c := range s.sniffing {
		_ = c.Close()
	}
	s.mu.Unlock()
	var err error
	if s.ln != nil {
		err = s.ln.Close()
	}
	s.wg.Wait()
	return err
}

type inProcessAddr struct{}

func (inProcessAddr) Network() string { return "pipe" }
func (inProcessAddr) String() string  { return "in-process" }
