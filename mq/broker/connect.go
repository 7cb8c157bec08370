package broker

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// internalUser is the user name of the broker's internal connections.
const internalUser = "nekoq-door"

// systemUser is the user name of the broker's connections to the system account, which may change
// JetStream's meta group.
const systemUser = "nekoq-system"

// routeUser is the user name with which servers connect to each other.
const routeUser = "nekoq"

// loopback is the host of the ports that only this process dials.
const loopback = "127.0.0.1"

// stallRecovery is how long a node that has stood still may hold the traffic of its connections, while it
// catches up with the leader.
const stallRecovery = 5 * time.Second

// connectInProcess opens a connection that does not reconnect, unless opts say otherwise.
func connectInProcess(srv *server.Server, opts ...nats.Option) (*nats.Conn, error) {
	defaults := []nats.Option{nats.InProcessServer(srv), nats.NoReconnect(), nats.Timeout(2 * stallRecovery)}
	return nats.Connect("", append(defaults, opts...)...)
}

// maxPendingAcks limits the published messages that await acknowledgement, across all requests.
const maxPendingAcks = 1 << 18

// newJetStream creates the JetStream client of a connection. All requests share it, because each client
// keeps a subscription open.
func newJetStream(conn *nats.Conn) (jetstream.JetStream, error) {
	return jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(maxPendingAcks), jetstream.WithPublishAsyncTimeout(2*streamTimeout))
}

// streamTimeout bounds requests about streams whose callers set no deadline.
const streamTimeout = 10 * time.Second
