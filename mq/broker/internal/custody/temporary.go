package custody

import (
	"errors"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
)

// TemporaryServer serves a stream directory that the broker's own server does not use, for a restore, a
// move or a recovery.
type TemporaryServer struct {
	Server *server.Server
	conn   *nats.Conn
}

// startTemporary starts a server and connects to it.
func startTemporary(o *server.Options, log *slog.Logger, connOpts ...nats.Option) (*TemporaryServer, error) {
	srv, err := NewServer(o, log)
	if err != nil {
		return nil, err
	}

	var fatal error
	srv.SetLoggerV2(&embedded.Logger{Log: log, Fail: func(err error) { fatal = err }}, false /* debug */, false /* trace */, false /* sysTrace */)
	srv.Start()

	conn, err := embedded.ConnectInProcess(srv, connOpts...)
	if err = errors.Join(fatal, err); err != nil {
		embedded.ShutDown(srv)
		return nil, err
	}
	return &TemporaryServer{srv, conn}, nil
}

// Close returns when the server has stopped.
func (t *TemporaryServer) Close() {
	t.conn.Close()
	embedded.ShutDown(t.Server)
}
