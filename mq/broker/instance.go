package broker

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
)

// askNodes returns the responses of all nodes to a request in the system account, and after a timeout
// those that have arrived. It asks nobody if this node is the only one.
func (b *bridge) askNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	if b.server.SystemAccount().Interest(subject) <= 1 {
		return nil, nil
	}
	return b.ask(subject, request, timeout)
}

func (b *bridge) ask(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	nodes := b.server.SystemAccount().Interest(subject)
	if nodes == 0 {
		return nil, nil
	}

	inbox, err := b.systemConn.SubscribeSync(b.systemConn.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only if the connection is closed
	if err := b.systemConn.PublishRequest(subject, inbox.Subject, request); err != nil {
		return nil, err
	}

	for range nodes {
		response, err := inbox.NextMsg(timeout)
		if err != nil {
			return responses, err
		}
		responses = append(responses, response.Data)
	}
	return responses, nil
}

func (b *bridge) replicaServer() *replicas.Server {
	return &replicas.Server{
		Server: b.server, JetStream: b.js, API: natsserver.Over(b.conn), System: b.systemConn, AskAll: b.askNodes,
		Moving: isAnnounced(b.server, movingStreams),
	}
}

// replicaServer returns the running server as package replicas needs it, or nil.
func (r *running) replicaServer() *replicas.Server {
	if b := r.currentBridge(); b != nil {
		return b.replicaServer()
	}
	return nil
}

func shutDown(srv *server.Server) {
	srv.Shutdown()
	srv.WaitForShutdown()
}
