package embedded

import (
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/services/errs"
)

// A node subscribes to these subjects of the system account while it has streams to move, so that all nodes know.
const (
	MovingStreams  = "$NEKOQ.moving.streams"
	MovingMQTT     = "$NEKOQ.moving.mqtt"
	MovingStream   = "$NEKOQ.moving.stream." // and its name, or a wildcard until the names are known
	UnmovedStreams = "$NEKOQ.moving.left"    // also after the node has given up
)

// Announcements are those subscriptions. Without a connection, its methods do nothing.
type Announcements struct {
	conn *nats.Conn
	subs map[string]*nats.Subscription
}

// Open connects without a user name, because new routes close every connection that has one.
func (a *Announcements) Open(srv *server.Server, secret string) (err error) {
	a.subs = map[string]*nats.Subscription{}
	a.conn, err = ConnectInProcess(srv, nats.UserInfo("", secret))
	return err
}

// Close ends all announcements.
func (a *Announcements) Close() { a.conn.Close() }

// Begin announces subjects.
func (a *Announcements) Begin(subjects ...string) {
	for _, subject := range subjects {
		a.subs[subject], _ = a.conn.SubscribeSync(subject)
	}
}

// End returns when this node's server no longer announces the subjects.
func (a *Announcements) End(subjects ...string) {
	for _, subject := range subjects {
		_ = a.subs[subject].Unsubscribe()
	}
	_ = a.conn.Flush()
}

// IsAnnounced reports whether any connected node announces a subject.
func IsAnnounced(srv *server.Server, subject string) bool {
	account := srv.SystemAccount()
	return account != nil && account.SubscriptionInterest(subject)
}

// CheckMoved returns an error while a stream is being moved. It looks missing then, and a client that created
// it again would replace it with an empty one.
func CheckMoved(running Locator, stream string) error {
	if srv := running.StartedServer(); srv != nil && IsAnnounced(srv, MovingStream+stream) {
		return errs.New(errs.Unavailable, "stream %.255q is being moved into the cluster; try again", stream)
	}
	return nil
}
