// Package ports reserves loopback ports for tests and benchmarks that must know an address before its
// server listens, listen on it again after a restart, or rely on nobody listening there. A server that
// listens once and reports its address needs only port 0.
//
// A reserved port lies outside the ephemeral range, so the kernel gives it to no other socket. Other
// processes that use this package skip it, because its owner keeps a socket bound to the next port. That
// lock ends with its process and, like the port, belongs to one network namespace.
//
// It is safe for concurrent use. Test code only.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"syscall"
	"testing"
)

// Addr reserves a TCP and UDP port until the test ends, and returns it as host:port.
func Addr(t testing.TB) string {
	t.Helper()
	addr, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return addr
}

// Addrs calls Addr n times.
func Addrs(t testing.TB, n int) []string {
	t.Helper()
	addrs := make([]string, n)
	for i := range addrs {
		addrs[i] = Addr(t)
	}
	return addrs
}

// Listen listens on a reserved port, which the test can close and listen on again.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// Reserve reserves a TCP and UDP port until the process exits or release is called. Call release at most once.
func Reserve() (addr string, release func(), err error) {
	return outside(ephemeral()).reserve()
}

// span is an inclusive range of ports.
type span struct{ first, last int }

// ephemeral returns the ports that the kernel assigns to connections and to listeners on port 0.
func ephemeral() span {
	var s span
	text, _ := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if _, err := fmt.Sscan(string(text), &s.first, &s.last); err != nil {
		return span{32768, 65535} // covers the defaults of other systems
	}
	return s
}

// outside returns the larger of the spans below and above the ephemeral range. It excludes the low ports,
// where NekoQ and similar servers listen by default. If that span is too small, the result includes the
// ephemeral range, and only the locks protect a port.
func outside(ephemeral span) span {
	const lowest, highest, minPorts = 10000, 65535, 2000
	best := span{lowest, ephemeral.first - 1}
	if above := (span{max(ephemeral.last+1, lowest), highest}); above.last-above.first > best.last-best.first {
		best = above
	}
	if best.last-best.first < minPorts {
		return span{lowest, highest}
	}
	return best
}

// reserve takes an even port and locks it with the odd port after it. It starts at random, so that the
// clients of a finished test are unlikely to reach the servers of the next.
func (s span) reserve() (addr string, release func(), err error) {
	// A child that is forked meanwhile would keep the probed port bound until it executes its program.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	first := s.first + s.first%2
	pairs := (s.last - first + 1) / 2
	start := rand.IntN(pairs)
	for i := range pairs {
		port := first + (start+i)%pairs*2
		release, err = lock(port)
		if err == nil {
			return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), release, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return "", nil, fmt.Errorf("reserve a port from %d to %d: %w", s.first, s.last, err)
}

// lock locks a port, unless it is locked already or another program uses it.
func lock(port int) (release func(), err error) {
	release, err = bind(syscall.SOCK_STREAM, port+1)
	if err != nil {
		return nil, err
	}

	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		unbind, err := bind(kind, port)
		if err != nil {
			release()
			return nil, err
		}
		unbind()
	}
	return release, nil
}

// bind binds a socket to a port of all addresses, without listening.
func bind(kind, port int) (unbind func(), err error) {
	fd, err := syscall.Socket(syscall.AF_INET, kind, 0)
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(fd)

	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: port}); err != nil {
		_ = syscall.Close(fd)
		return nil, err
	}
	return func() { _ = syscall.Close(fd) }, nil
}
