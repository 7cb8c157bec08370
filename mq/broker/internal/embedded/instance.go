// Package embedded is what the broker's parts know of the embedded nats-server: its internal connections, its
// local clients, its errors and its log. Package broker starts and stops the server; the parts find the
// current one through a Locator.
package embedded

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
)

// Instance is a server that is ready, with the broker's internal connections to it.
type Instance struct {
	Server     *server.Server
	Conn       *nats.Conn          // in the clients' account
	JetStream  jetstream.JetStream // over that connection
	SystemConn *nats.Conn          // in the system account; nil if the broker has no ports
	Files
}

// Files describes the stored streams as they were when the server started.
type Files struct {
	StoreDir        string
	Unloaded        []string // the streams whose files a standalone server could not load
	WithPlaceholder []string // the streams that had natsserver.PlaceholderConsumer
}

// Locator finds the embedded server. A restart replaces the server and a reload its connections, so look
// them up for each use.
type Locator interface {
	// CurrentInstance returns nil until the server is ready, and while a node waits for its cluster.
	CurrentInstance() *Instance
	// CurrentServer returns the server of that instance, or nil.
	CurrentServer() *server.Server
	// StartedServer returns the server from just before its start, when it may already get connections, or nil.
	StartedServer() *server.Server
}

// AskNodes returns the responses of all nodes to a request in the system account, and after a timeout
// those that have arrived. It asks nobody if this node is the only one.
func (in *Instance) AskNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	if in.Server.SystemAccount().Interest(subject) <= 1 {
		return nil, nil
	}
	return in.Ask(subject, request, timeout)
}

// Ask is like AskNodes, but also asks a single node.
func (in *Instance) Ask(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	nodes := in.Server.SystemAccount().Interest(subject)
	if nodes == 0 {
		return nil, nil
	}

	inbox, err := in.SystemConn.SubscribeSync(in.SystemConn.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only if the connection is closed
	if err := in.SystemConn.PublishRequest(subject, inbox.Subject, request); err != nil {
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

// ReplicaServer returns the instance as package replicas needs it. It returns nil for a nil instance.
func (in *Instance) ReplicaServer() *replicas.Server {
	if in == nil {
		return nil
	}
	return &replicas.Server{
		Server:    in.Server,
		JetStream: in.JetStream,
		API:       natsserver.Over(in.Conn),
		System:    in.SystemConn,
		AskAll:    in.AskNodes,
		Moving:    IsAnnounced(in.Server, MovingStreams),
	}
}

// ShutDown returns when a server has stopped.
func ShutDown(srv *server.Server) {
	srv.Shutdown()
	srv.WaitForShutdown()
}
