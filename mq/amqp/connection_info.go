package amqp

import (
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/doors"
)

// ConnectionInfo describes a connection that has opened a virtual host.
type ConnectionInfo struct {
	Peer, Local       string // addresses
	User, VirtualHost string
	Since             time.Time
	Channels          int
	TLS, Blocked      bool
}

// EachConnection calls fn for each connection, with a function that closes it.
func (l *Listener) EachConnection(fn func(info ConnectionInfo, disconnect func(reason string))) {
	for _, c := range l.connections() {
		host := c.host.Load()
		if host == nil || c.reading.Err() != nil {
			continue
		}

		info := ConnectionInfo{
			Peer: c.caller.Load().Addr, Local: c.socket.LocalAddr().String(), User: c.caller.Load().Name, VirtualHost: host.name,
			Since: c.since, TLS: doors.TLSState(c.socket) != nil,
		}
		c.mu.Lock()
		info.Channels = len(c.channels)
		info.Blocked = c.blockers > 0
		c.mu.Unlock()
		fn(info, func(reason string) { c.fail(frame.ConnectionForced.Errorf("%.200s", reason)) })
	}
}
