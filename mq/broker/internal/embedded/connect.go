package embedded

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// InternalUser is the user name of the broker's internal connections.
const InternalUser = "nekoq-door"

// SystemUser is the user name of the broker's connections to the system account, which may change
// JetStream's meta group.
const SystemUser = "nekoq-system"

// RouteUser is the user name with which servers connect to each other.
const RouteUser = "nekoq"

// Loopback is the host of the ports that only this process dials.
const Loopback = "127.0.0.1"

// StallRecovery is how long a node that has stood still may hold the traffic of its connections, while it
// catches up with the leader.
const StallRecovery = 5 * time.Second

// ConnectInProcess opens a connection that does not reconnect, unless opts say otherwise.
func ConnectInProcess(srv *server.Server, opts ...nats.Option) (*nats.Conn, error) {
	defaults := []nats.Option{nats.InProcessServer(srv), nats.NoReconnect(), nats.Timeout(2 * StallRecovery)}
	return nats.Connect("", append(defaults, opts...)...)
}

// maxPendingAcks limits the published messages that await acknowledgement, across all requests.
const maxPendingAcks = 1 << 18

// NewJetStream creates the JetStream client of a connection. All requests share it, because each client
// keeps a subscription open.
func NewJetStream(conn *nats.Conn) (jetstream.JetStream, error) {
	return jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(maxPendingAcks), jetstream.WithPublishAsyncTimeout(2*StreamTimeout))
}

// StreamTimeout bounds requests about streams whose callers set no deadline.
const StreamTimeout = 10 * time.Second
