package sockowner

import (
	"io"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// owner is the user of the clients' sockets. It differs from that of the accepted ones if the test runs as root.
func owner() int {
	if os.Geteuid() == 0 {
		return 4242
	}
	return os.Geteuid()
}

// connect returns both ends of a connection.
func connect(t testing.TB, host string, dialer net.Dialer) (client *net.TCPConn, accepted net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	require.NoError(t, err)
	defer ln.Close()

	// A socket belongs to the file system user of the thread that creates it.
	runtime.LockOSThread()
	_ = unix.Setfsuid(owner())
	conn, err := dialer.Dial("tcp", ln.Addr().String())
	_ = unix.Setfsuid(os.Geteuid())
	runtime.UnlockOSThread()
	require.NoError(t, err)

	accepted, err = ln.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = conn.Close(), accepted.Close() })
	return conn.(*net.TCPConn), accepted
}

func requireOwner(t *testing.T, accepted net.Conn) {
	t.Helper()
	uid, err := Peer(accepted)
	require.NoError(t, err)
	require.Equal(t, owner(), uid)
}

func awaitEnd(accepted net.Conn) { _, _ = io.Copy(io.Discard, accepted) }

func TestOwnerIsKnownUntilTheSocketIsClosed(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		client, accepted := connect(t, host, net.Dialer{})
		requireOwner(t, accepted)

		require.NoError(t, client.CloseWrite())
		awaitEnd(accepted)
		requireOwner(t, accepted)

		require.NoError(t, client.Close())
		_, err := Peer(accepted)
		require.ErrorIs(t, err, ErrClosed, host)
	}
}

func TestSocketThatIsBoundToTheLoopbackDevice(t *testing.T) {
	bind := func(_, _ string, raw syscall.RawConn) (err error) {
		_ = raw.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), "lo") })
		return err
	}
	_, accepted := connect(t, "127.0.0.1", net.Dialer{Control: bind})
	requireOwner(t, accepted)
}

func TestNextUserOfThePortIsNotTheOwner(t *testing.T) {
	client, accepted := connect(t, "127.0.0.1", net.Dialer{})
	require.NoError(t, client.SetLinger(0))
	require.NoError(t, client.Close())
	awaitEnd(accepted)
	_, err := Peer(accepted)
	require.ErrorIs(t, err, ErrClosed)

	if ln, err := net.Listen("tcp", client.LocalAddr().String()); err == nil { // another program may have been faster
		defer ln.Close()
	}
	_, err = Peer(accepted)
	require.ErrorIs(t, err, ErrClosed)
}

func BenchmarkPeer(b *testing.B) {
	_, accepted := connect(b, "127.0.0.1", net.Dialer{})
	for b.Loop() {
		if _, err := Peer(accepted); err != nil {
			b.Fatal(err)
		}
	}
}
