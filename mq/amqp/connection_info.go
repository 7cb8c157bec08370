package amqp

import (
	"maps"
	"slices"
	"time"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/doors"
)

// ConnectionInfo describes a connection that has opened a virtual host.
type ConnectionInfo struct {
	Peer, Local       string // addresses
	User, VirtualHost string
	ClientName        string // its client property connection_name
	Since             time.Time
	Channels          int
	TLS, Blocked      bool
	Received, Sent    Traffic

	conn *connection // nil in a decoded copy
}

// ChannelInfo describes a channel.
type ChannelInfo struct {
	Number                   uint16
	Confirm, Transactional   bool
	Prefetch, GlobalPrefetch uint16 // 0 for no limit
	Unacknowledged           int
	ConsumerCount            int
	Consumers                []ConsumerInfo
}

// ConsumerInfo describes a consumer of a queue.
type ConsumerInfo struct {
	ID               queuetable.ConsumerID
	Tag              string
	Queue            string // as the client names it
	NoAck, Exclusive bool
	Prefetch         uint16 // 0 for no limit
	Priority         int64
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
			Since: c.since, TLS: doors.TLSState(c.socket) != nil, Received: c.in.traffic.read(), Sent: c.out.traffic.read(),
			ClientName: c.clientName, conn: c,
		}
		c.mu.Lock()
		info.Channels = len(c.channels)
		info.Blocked = c.blockers > 0
		c.mu.Unlock()
		fn(info, func(reason string) { c.fail(frame.ConnectionForced.Errorf("%.200s", reason)) })
	}
}

// ListChannels describes the channels of a connection that EachConnection has passed, and optionally their consumers.
func (info ConnectionInfo) ListChannels(withConsumers bool) []ChannelInfo {
	info.conn.mu.Lock()
	channels := slices.Collect(maps.Values(info.conn.channels))
	info.conn.mu.Unlock()

	list := make([]ChannelInfo, len(channels))
	for i, ch := range channels {
		list[i] = ch.consuming.describe(withConsumers)
		list[i].Number = ch.number

		mode := ch.publishing.currentMode()
		list[i].Confirm = mode == modeConfirm
		list[i].Transactional = mode == modeTx
	}
	return list
}

func (s *channelConsuming) describe(withConsumers bool) ChannelInfo {
	s.mu.Lock()
	defer s.mu.Unlock()

	info := ChannelInfo{Prefetch: s.prefetch, GlobalPrefetch: s.window.limit, Unacknowledged: s.unacked.Len(), ConsumerCount: len(s.consumers)}
	if !withConsumers {
		return info
	}

	for _, c := range s.consumers {
		info.Consumers = append(info.Consumers, ConsumerInfo{
			ID: c.id, Tag: c.tag, Queue: vhost.Local(c.queue),
			NoAck: c.noAck, Exclusive: c.exclusive, Prefetch: c.window.limit, Priority: c.priority,
		})
	}
	return info
}
