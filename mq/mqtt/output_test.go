package mqtt

import (
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// failingSocket records the writes that it fails.
type failingSocket struct {
	net.Conn
	attempts []string
}

func (s *failingSocket) Write(b []byte) (int, error) {
	s.attempts = append(s.attempts, string(b))
	return 0, os.ErrDeadlineExceeded
}

func TestSharedPayloadIsNotWrittenWithoutItsHead(t *testing.T) {
	socket := &failingSocket{}
	out := &output{conn: &connection{socket: socket}}
	head := []byte("head")
	payload := &sharedPayload{data: []byte("payload")}

	err := out.write(&chunk{bytes: &head, shared: []insertion{{offset: len(head), payload: payload}}})
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.Equal(t, []string{"head"}, socket.attempts)
}
