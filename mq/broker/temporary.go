package broker

import (
	"errors"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
)

// temporaryServer serves a stream directory that the broker's own server does not use, for a restore, a
// move or a recovery.
type temporaryServer struct {
	server *server.Server
	conn   *nats.Conn
}

// startTemporary starts a server and connects to it.
func startTemporary(o *server.Options, log *slog.Logger, connOpts ...nats.Option) (*temporaryServer, error) {
	srv, err := newServer(o, log)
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
	return &temporaryServer{srv, conn}, nil
}

func (t *temporaryServer) close() {
	t.conn.Close()
	embedded.ShutDown(t.server)
}
