package sockowner

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// loopbackIndex is the same in every network namespace. A query for it also finds a socket that is bound to no device.
const loopbackIndex = 1

// socketID, request and response are inet_diag_sockid, inet_diag_req_v2 and inet_diag_msg of sock_diag(7).
type (
	socketID struct {
		SourcePort, DestinationPort [2]byte
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      [2]uint32
	}
	request struct {
		Header           unix.NlMsghdr
		Family, Protocol uint8
		_                [2]uint8
		States           uint32
		ID               socketID
	}
	response struct {
		Header                         unix.NlMsghdr
		Family, State, Timer, Retrans  uint8
		ID                             socketID
		Expires, ReadQueue, WriteQueue uint32
		UID, Inode                     uint32
	}
)

// Peer returns the owner of the other end of an accepted connection. It makes one lookup in the kernel's hash
// table of sockets, so its cost does not grow with their number.
func Peer(conn net.Conn) (uid int, err error) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, fmt.Errorf("a %T has no socket", conn)
	}
	query := requestFor(tcp.RemoteAddr().(*net.TCPAddr), tcp.LocalAddr().(*net.TCPAddr))
	found, err := ask(query)

	switch {
	case errors.Is(err, unix.ENOENT) && !isConnected(tcp):
		return 0, ErrClosed
	case err != nil:
		return 0, fmt.Errorf("ask the kernel for the caller's socket, which needs its module tcp_diag: %w", err)
	case found.Inode == 0: // a closed socket lingers, and reports the user root
		return 0, ErrClosed
	case found.ID.DestinationPort != query.ID.DestinationPort: // the lookup falls back to a listener on the peer's port
		return 0, ErrClosed
	case !isConnected(tcp): // after a reset, another user's connection can have the same ports
		return 0, ErrClosed
	case int(found.UID) == ambiguousUID():
		return 0, ErrUnmapped
	}
	return int(found.UID), nil
}

func requestFor(source, destination *net.TCPAddr) *request {
	const noCookie = ^uint32(0)
	r := &request{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	r.ID = socketID{Interface: loopbackIndex, Cookie: [2]uint32{noCookie, noCookie}}
	binary.BigEndian.PutUint16(r.ID.SourcePort[:], uint16(source.Port))
	binary.BigEndian.PutUint16(r.ID.DestinationPort[:], uint16(destination.Port))

	// A query for IPv4 also finds an IPv6 socket with mapped addresses, as Java uses.
	from, to := source.IP, destination.IP
	if from.To4() != nil {
		r.Family, from, to = unix.AF_INET, from.To4(), to.To4()
	}
	copy(r.ID.Source[:], from)
	copy(r.ID.Destination[:], to)
	return r
}

// netlink is the socket of all requests, since opening one costs several times as much as a request.
var netlink struct {
	sync.Mutex
	isOpen bool
	fd     int
}

// ask sends a request to the kernel, which queues the response before the write returns.
func ask(r *request) (*response, error) {
	netlink.Lock()
	defer netlink.Unlock()
	if !netlink.isOpen {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
		if err != nil {
			return nil, os.NewSyscallError("socket", err)
		}
		netlink.fd, netlink.isOpen = fd, true
	}

	message, _ := binary.Append(nil, binary.NativeEndian, r) // its size is fixed
	if _, err := unix.Write(netlink.fd, message); err != nil {
		return nil, os.NewSyscallError("write", err)
	}

	// The buffer cuts off the attributes that follow a response. An error, which quotes the request, also fills it.
	var found response
	message = make([]byte, binary.Size(&found))
	n, err := unix.Read(netlink.fd, message)
	if err != nil {
		_, netlink.isOpen = unix.Close(netlink.fd), false // or the next request could get this response
		return nil, os.NewSyscallError("read", err)
	}
	if _, err := binary.Decode(message[:n], binary.NativeEndian, &found); err != nil {
		return nil, err
	}
	if found.Header.Type == unix.NLMSG_ERROR {
		return nil, unix.Errno(-int32(binary.NativeEndian.Uint32(message[unix.SizeofNlMsghdr:])))
	}
	return &found, nil
}

// isConnected reports whether a connection has not been reset.
func isConnected(conn *net.TCPConn) (connected bool) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails after Close
			_, err := unix.Getpeername(int(fd))
			connected = err == nil
		})
	}
	return connected
}

// ambiguousUID returns the ID that the kernel reports for all users from outside this user namespace, or -1 if
// none of them can connect. They can if the network namespace belongs to an outer user namespace, which
// NS_GET_USERNS refuses to open.
var ambiguousUID = sync.OnceValue(func() int {
	network, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return -1
	}
	defer network.Close()

	owner, err := unix.IoctlRetInt(int(network.Fd()), unix.NS_GET_USERNS)
	if err == nil {
		_ = unix.Close(owner)
	}
	if !errors.Is(err, unix.EPERM) {
		return -1
	}

	const nobody = 65534
	text, _ := os.ReadFile("/proc/sys/kernel/overflowuid")
	if uid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
		return uid
	}
	return nobody
})
