package doors

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/pires/go-proxyproto"

	"nekoq/internal/handoff"
)

const (
	// proxyHeaderTimeout limits the wait for a whole header. The specification asks for at least 3 s, to cover a
	// TCP retransmission. The library limits its size: to 107 bytes in version 1, and 4 KiB in version 2.
	proxyHeaderTimeout = 5 * time.Second
	// localHeaderWait is how long a silent connection from this machine may still begin a header. After that it
	// is taken for a client that waits for the server's greeting.
	localHeaderWait = 250 * time.Millisecond
	// maxV1HeaderBytes is the longest line of version 1 (section 2.1 of the specification).
	maxV1HeaderBytes = 107
)

// readProxyHeader consumes the PROXY protocol header of a connection from a load balancer, and returns the
// connection with the client's address.
//
// The header is required, as the specification demands: if a balancer omitted it, its clients could send their
// own. The exception is this machine, whose CLI and health checks must work beside a local balancer.
func readProxyHeader(conn net.Conn) (net.Conn, error) {
	peer := conn.RemoteAddr()
	isLocal := isLoopback(peer)

	firstByteWait := proxyHeaderTimeout
	if isLocal {
		firstByteWait = localHeaderWait
	}
	start := time.Now()
	reader := bufio.NewReaderSize(conn, 256)

	_ = conn.SetReadDeadline(start.Add(firstByteWait)) // fails only on a closed connection, where the read fails too
	_, err := reader.Peek(1)
	if isLocal && errors.Is(err, os.ErrDeadlineExceeded) {
		return newProxiedConn(conn, reader, peer)
	}
	if err != nil {
		return nil, err
	}

	_ = conn.SetReadDeadline(start.Add(proxyHeaderTimeout))
	if err := bufferV1Header(reader); err != nil {
		return nil, err
	}
	if !mayBeginWith(reader, proxyproto.SIGV1) && !mayBeginWith(reader, proxyproto.SIGV2) {
		if isLocal {
			return newProxiedConn(conn, reader, peer)
		}
		return nil, proxyproto.ErrNoProxyProtocol
	}

	header, err := proxyproto.Read(reader)
	if err != nil {
		return nil, err
	}
	return newProxiedConn(conn, reader, clientOf(header, peer))
}

// bufferV1Header waits for the rest of a version 1 line, because the library rejects one that arrives in pieces.
func bufferV1Header(reader *bufio.Reader) error {
	for mayBeginWith(reader, proxyproto.SIGV1) {
		line := buffered(reader)
		if bytes.ContainsRune(line, '\n') || len(line) >= maxV1HeaderBytes {
			break
		}
		if _, err := reader.Peek(len(line) + 1); err != nil {
			return err
		}
	}
	return nil
}

// mayBeginWith reports whether the bytes that have arrived so far agree with a signature.
func mayBeginWith(reader *bufio.Reader, signature []byte) bool {
	arrived := buffered(reader)
	return bytes.HasPrefix(arrived, signature) || bytes.HasPrefix(signature, arrived)
}

func buffered(reader *bufio.Reader) []byte {
	arrived, _ := reader.Peek(reader.Buffered()) // cannot fail
	return arrived
}

// clientOf returns the client's address in a header. It returns the balancer's own for a health check (LOCAL or
// UNKNOWN), for a client without a TCP address, and for an address that would pass for this machine.
func clientOf(header *proxyproto.Header, balancer net.Addr) net.Addr {
	client, isTCP := header.SourceAddr.(*net.TCPAddr)
	if header.Command.IsLocal() || !isTCP || client.IP.IsUnspecified() {
		return balancer
	}
	if isLoopback(client) && !isLoopback(balancer) {
		return balancer
	}
	return client
}

// ipOf returns the IP address of a TCP address, in the form that networks in settings match.
func ipOf(addr net.Addr) netip.Addr {
	tcp, _ := addr.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

// proxiedConn is a connection from a load balancer. It first returns the bytes that were read with the header.
type proxiedConn struct {
	handoff.Conn
	client net.Addr
}

func newProxiedConn(conn net.Conn, reader *bufio.Reader, client net.Addr) (net.Conn, error) {
	if err := conn.SetReadDeadline(time.Time{}); err != nil {
		return nil, err
	}
	return &proxiedConn{Conn: handoff.Conn{Conn: conn, Head: buffered(reader)}, client: client}, nil
}

// RemoteAddr returns the client's address.
func (c *proxiedConn) RemoteAddr() net.Addr { return c.client }

// Peek returns the next byte without consuming it, so that a port can tell TLS from plaintext.
func (c *proxiedConn) Peek() (byte, error) {
	if len(c.Head) == 0 {
		next := make([]byte, 1)
		if _, err := io.ReadFull(c.Unwrap(), next); err != nil {
			return 0, err
		}
		c.Head = next
	}
	return c.Head[0], nil
}

// Socket returns the socket of a connection from ListenToForward, for vectored writes. Reads, Close and the
// client's address must go through conn itself.
func Socket(conn net.Conn) *net.TCPConn { return acceptedConn(conn).TCPConn }
