package mqtt

import (
	"fmt"

	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
)

// memoryOwner is the doors.Owner of a connection's buffers.
type memoryOwner struct{ conn *connection }

// ClientName identifies the client in the log. Any goroutine may call it.
func (o memoryOwner) ClientName() string {
	c := o.conn
	if !c.loggedIn.Load() {
		return c.socket.RemoteAddr().String()
	}
	return fmt.Sprintf("%.100q (user %s, %s)", c.clientID, c.caller.Name, c.caller.Addr)
}

// Evict starts to close a connection whose memory others need.
func (o memoryOwner) Evict(reason error) {
	o.conn.fail(packet.QuotaExceeded.Errorf("%s", errs.From(reason).Message))
}
