package eventlog

import (
	"bufio"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/broker/internal/embedded"
)

// plainLog is the stream "log" in a server of its own.
type plainLog struct {
	t      *testing.T
	dir    string
	server *server.Server
	js     jetstream.JetStream
}

func newPlainLog(t *testing.T) *plainLog {
	l := &plainLog{t: t, dir: t.TempDir()}
	t.Cleanup(l.stop)
	l.start(server.MAX_PAYLOAD_SIZE)
	_, err := l.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "log"})
	require.NoError(t, err)
	return l
}

func (l *plainLog) start(maxPending int) {
	var err error
	l.server, err = server.NewServer(&server.Options{
		DontListen: true, NoSigs: true, JetStream: true, StoreDir: l.dir, MaxPayload: int32(maxPending), MaxPending: int64(maxPending),
	})
	require.NoError(l.t, err)
	l.server.Start()
	require.True(l.t, l.server.ReadyForConnections(time.Minute))

	conn, err := embedded.ConnectInProcess(l.server)
	require.NoError(l.t, err)
	l.t.Cleanup(conn.Close)
	l.js, err = jetstream.New(conn)
	require.NoError(l.t, err)
}

func (l *plainLog) stop() {
	l.server.Shutdown()
	l.server.WaitForShutdown()
}

// publish stores a header block as it is, which nats.go cannot.
func (l *plainLog) publish(header, data string) {
	conn, err := l.server.InProcessConn()
	require.NoError(l.t, err)
	defer conn.Close()

	go fmt.Fprintf(conn, "CONNECT {\"headers\":true}\r\nSUB ack 1\r\nHPUB log ack %d %d\r\n%s%s\r\n", len(header), len(header)+len(data), header, data)
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if strings.Contains(lines.Text(), `"seq":`) {
			require.NotContains(l.t, lines.Text(), "error")
			return
		}
	}
	l.t.Fatal("the stream has not acknowledged the message")
}

// follower returns a follower that starts at the first message.
func (l *plainLog) follower() *follower {
	logs := &Logs{
		deps:     Deps{Log: slog.New(slog.DiscardHandler)},
		external: &externalCluster{conn: l.js.Conn(), js: l.js},
	}
	t := &tail{logs: logs, ctx: l.t.Context(), backlogs: make(chan struct{}, maxBacklogs)}
	t.conn = tailConn{logs: logs, onChange: t.markStale, onClose: t.markAllStale}
	l.t.Cleanup(t.conn.close)

	f := &follower{tail: t, name: "log"}
	t.followers = map[string]*follower{f.name: f}
	return f
}
