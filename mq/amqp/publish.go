package amqp

import (
	"slices"
	"sync"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
)

// channelPublishing belongs to the channel's worker.
type channelPublishing struct {
	modeMu sync.Mutex // for changes of mode, and for other goroutines that read it
	mode   publishMode

	pending      []publication // until the next flush or commit
	pendingBytes int
	reserved     int    // the channel's part of txMemory
	finished     uint64 // the tag of the last publish whose outcome is known
	confirmed    uint64 // the tag of the last publish whose confirm was sent
	requester    *requester
}

// publishMode says how a client learns that its publishes are stored. A channel can select one only once.
type publishMode uint8

const (
	modeUnconfirmed publishMode = iota
	modeConfirm
	modeTx
)

func (p *channelPublishing) setMode(mode publishMode) {
	p.modeMu.Lock()
	defer p.modeMu.Unlock()
	p.mode = mode
}

// currentMode may be called by any goroutine.
func (p *channelPublishing) currentMode() publishMode {
	p.modeMu.Lock()
	defer p.modeMu.Unlock()
	return p.mode
}

// publication is a validated basic.publish.
type publication struct {
	stored.Message
	mandatory bool
	replyOnly bool // all its routing keys are addresses of direct reply-to, so it is not stored
}

// closePublishing runs once on the worker, after the last flush and before closeConsuming.
func (ch *channel) closePublishing() {
	ch.removeRequester()
	ch.discardPending()
	if ch.transactional() {
		ch.rollbackSettles()
	}
}

func (ch *channel) discardPending() {
	p := &ch.publishing
	if p.reserved > 0 {
		ch.conn.uncommitted.release(p.reserved)
	}
	p.pending, p.pendingBytes, p.reserved = nil, 0, 0
}

// basicPublish buffers a message. It reports the client's mistakes at once, so that the channel closes
// before it handles the next method.
func (ch *channel) basicPublish(m *frame.BasicPublish) error {
	size := len(m.RoutingKey) + len(m.Properties) + len(m.Body)
	pub, err := ch.validatePublish(m, size)
	if err != nil {
		return err
	}
	if !pub.replyOnly {
		if err := ch.conn.listener.deps.Service.PaceUser(ch.conn.caller.Load().Name, size, ch.pause); err != nil {
			return err
		}
	}

	p := &ch.publishing
	switch {
	case ch.transactional():
		err = ch.growTransaction(&pub, size)
	case len(p.pending) == queuetable.MaxPublish, len(p.pending) > 0 && p.pendingBytes+size > maxBatchBytes:
		err = ch.flush()
	}
	if err != nil {
		return err
	}

	p.pending = append(p.pending, pub)
	p.pendingBytes += size
	return nil
}

func (ch *channel) validatePublish(m *frame.BasicPublish, size int) (pub publication, err error) {
	c, exchange := ch.conn, ch.conn.stored(m.Exchange)
	if m.Immediate {
		return pub, frame.NotImplemented.Errorf("immediate=true; use an expiration of 0")
	}
	if m.Exchange != "" {
		if err := c.checkPublishesTo(exchange); err != nil {
			return pub, err
		}
	}
	if limit := c.listener.deps.Service.MaxMessageBytes(exchange); size > limit {
		return pub, frame.PreconditionFailed.Errorf("message size %d is larger than configured max size %d, "+
			"which includes the routing key and properties (mq.max_message_bytes, or the topic's own limit)", size, limit)
	}

	properties, err := ch.resolveProperties(m.Properties)
	if err != nil {
		return pub, err
	}
	if pub.Message, err = stored.NewAMQPMessage(exchange, m.RoutingKey, properties, m.Body); err != nil {
		return pub, err
	}
	pub.mandatory = m.Mandatory
	if m.Exchange != "" {
		return pub, nil
	}

	pub.replyOnly = replyto.IsAddress(pub.Key) &&
		!slices.ContainsFunc(pub.RoutingKeys(), func(key string) bool { return !replyto.IsAddress(key) })
	return pub, c.authorizePublish(&pub)
}

// checkPublishesTo rejects an exchange to which the client cannot publish. It trusts this node's topology
// only to accept, because the exchange may just have been declared on another node.
func (c *connection) checkPublishesTo(exchange string) error {
	if err := c.authorize(onExchange(auth.Write, exchange)); err != nil {
		return err
	}
	if checkDestination(c.listener.localTopology(), exchange) == nil {
		return nil
	}

	topo, err := c.topology()
	if err != nil {
		return err
	}
	return checkDestination(topo, exchange)
}

func checkDestination(topo *topology.Topology, name string) error {
	switch topic, exists := topo.GetTopic(name); {
	case !exists:
		return notFound("exchange", name)
	case topic.AsExchange().Internal:
		return frame.AccessRefused.Errorf("cannot publish to internal %s", topology.Describe("exchange", name))
	case topic.Log || topic.Level == topology.AtMostOnce:
		return frame.PreconditionFailed.Errorf("topic %q is an event log or at_most_once; publish to it over NATS or REST", name)
	default:
		return topic.CheckProducer(name, "")
	}
}

// resolveProperties verifies user_id, and replaces the pseudo-queue in reply_to with the channel's address.
func (ch *channel) resolveProperties(encoded []byte) ([]byte, error) {
	properties, err := content.ParseProperties(encoded)
	if err != nil {
		return nil, err
	}
	if user := properties[content.UserID]; user != nil && !ch.conn.isNamed(string(user)) {
		return nil, frame.PreconditionFailed.Errorf("user_id property set to '%s' but authenticated user was '%s'", user, ch.conn.user)
	}
	if string(properties[content.ReplyTo]) != replyto.Queue {
		return encoded, nil
	}

	if ch.publishing.requester == nil {
		return nil, frame.PreconditionFailed.Errorf("fast reply consumer does not exist; consume from %s on this channel first", replyto.Queue)
	}
	properties[content.ReplyTo] = []byte(ch.publishing.requester.address)
	return properties.Append(nil), nil
}

// authorizePublish checks write on the exchange or, for the default exchange, publish on each queue.
func (c *connection) authorizePublish(pub *publication) error {
	switch {
	case pub.replyOnly || auth.AllowsAll(c.listener.deps.Auth):
		return nil
	case !topology.IsDefaultExchange(pub.AMQP.Exchange):
		return c.authorize(onExchange(auth.Write, pub.AMQP.Exchange))
	}

	for _, queue := range pub.RoutingKeys() {
		if err := c.authorize(toEnqueue(c.stored(queue))); err != nil {
			return err
		}
	}
	return c.authorize(onDefaultExchange(pub.AMQP.Exchange))
}
