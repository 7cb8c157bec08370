package mqtt

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFailedWriteClosesTheConnectionToNATS(t *testing.T) {
	client, server := net.Pipe()
	conn := &pacedConn{Conn: client}
	require.NoError(t, conn.SetWriteDeadline(time.Unix(1, 0)))

	_, err := conn.Write([]byte("PING\r\n"))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.ErrorIs(t, server.SetDeadline(time.Time{}), io.ErrClosedPipe)
}
