package broker

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
)

// instance is a server that is ready, with the broker's internal connections to it.
type instance struct {
	server     *server.Server
	conn       *nats.Conn          // in the clients' account
	js         jetstream.JetStream // over that connection
	systemConn *nats.Conn          // in the system account; nil if the broker has no ports
	unloaded   []string            // the streams whose files a standalone server could not load
}

// locator finds the embedded server. A restart replaces the server and a reload its connections, so look
// them up for each use.
type locator interface {
	// CurrentInstance returns nil until the server is ready, and while a node waits for its cluster.
	CurrentInstance() *instance
	// CurrentServer returns the server of that instance, or nil.
	CurrentServer() *server.Server
	// StartedServer returns the server from just before its start, when it may already get connections, or nil.
	StartedServer() *server.Server
}

// askNodes returns the responses of all nodes to a request in the system account, and after a timeout
// those that have arrived. It asks nobody if this node is the only one.
func (in *instance) askNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	if in.server.SystemAccount().Interest(subject) <= 1 {
		return nil, nil
	}
	return in.ask(subject, request, timeout)
}

func (in *instance) ask(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	nodes := in.server.SystemAccount().Interest(subject)
	if nodes == 0 {
		return nil, nil
	}

	inbox, err := in.systemConn.SubscribeSync(in.systemConn.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only if the connection is closed
	if err := in.systemConn.PublishRequest(subject, inbox.Subject, request); err != nil {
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

// replicaServer returns the instance as package replicas needs it. It returns nil for a nil instance.
func (in *instance) replicaServer() *replicas.Server {
	if in == nil {
		return nil
	}
	return &replicas.Server{
		Server:    in.server,
		JetStream: in.js,
		API:       natsserver.Over(in.conn),
		System:    in.systemConn,
		AskAll:    in.askNodes,
		Moving:    isAnnounced(in.server, movingStreams),
	}
}

func shutDown(srv *server.Server) {
	srv.Shutdown()
	srv.WaitForShutdown()
}
