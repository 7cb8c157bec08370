package broker

import (
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/services/errs"
)

// A node subscribes to these subjects of the system account while it has streams to move, so that all nodes know.
const (
	movingStreams  = "$NEKOQ.moving.streams"
	movingMQTT     = "$NEKOQ.moving.mqtt"
	movingStream   = "$NEKOQ.moving.stream." // and its name, or a wildcard until the names are known
	unmovedStreams = "$NEKOQ.moving.left"    // also after the node has given up
)

// announcements are those subscriptions. Without a connection, its methods do nothing.
type announcements struct {
	conn *nats.Conn
	subs map[string]*nats.Subscription
}

// open connects without a user name, because new routes close every connection that has one.
func (a *announcements) open(srv *server.Server, secret string) (err error) {
	a.subs = map[string]*nats.Subscription{}
	a.conn, err = connectInProcess(srv, nats.UserInfo("", secret))
	return err
}

func (a *announcements) close() { a.conn.Close() }

func (a *announcements) begin(subjects ...string) {
	for _, subject := range subjects {
		a.subs[subject], _ = a.conn.SubscribeSync(subject)
	}
}

func (a *announcements) end(subjects ...string) {
	for _, subject := range subjects {
		_ = a.subs[subject].Unsubscribe()
	}
	_ = a.conn.Flush()
}

func isAnnounced(srv *server.Server, subject string) bool {
	account := srv.SystemAccount()
	return account != nil && account.SubscriptionInterest(subject)
}

// checkMoved returns an error while a stream is being moved. It looks missing then, and a client that created
// it again would replace it with an empty one.
func checkMoved(running locator, stream string) error {
	if srv := running.StartedServer(); srv != nil && isAnnounced(srv, movingStream+stream) {
		return errs.New(errs.Unavailable, "stream %.255q is being moved into the cluster; try again", stream)
	}
	return nil
}
