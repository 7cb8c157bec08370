package amqp

import (
	"context"
	"slices"
	"sync"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/wire"
)

// maxUnreadReplies is the unwritten output at which a direct reply closes its requester's connection.
// No queue can hold the reply, and its sender must not wait.
const maxUnreadReplies = 16 << 20

var errUnreadReplies = frame.ResourceError.Errorf(
	"unread direct replies exceed %d bytes or the node's memory (doors.memory_bytes); read faster, or use a reply queue", maxUnreadReplies)

// ServePeers registers the call by which other nodes deliver direct replies. The cluster port opens before
// the listener, so current may return nil.
func ServePeers(mux *wire.Mux, current func() *Listener) {
	mux.Unary(replyto.Method, "amqp.reply", func(ctx context.Context, req, dst []byte) ([]byte, error) {
		if l := current(); l != nil {
			return l.replies.Serve(ctx, req, dst)
		}
		return dst, nil
	})
}

// requester is a channel's consumer of replyto.Queue.
type requester struct {
	ch           *channel
	tag, address string

	mu        sync.Mutex
	cancelled bool // no delivery may follow cancel-ok
}

func (ch *channel) consumeReplies(tag string, m *frame.BasicConsume) error {
	switch {
	case !m.NoAck:
		return frame.PreconditionFailed.Errorf("reply consumer cannot acknowledge")
	case ch.publishing.requester != nil:
		return frame.PreconditionFailed.Errorf("reply consumer already set")
	}

	r := &requester{ch: ch, tag: tag}
	r.address = ch.conn.listener.replies.Add(ch.conn.host.Load().prefix, r.receive)
	ch.publishing.requester = r
	return ch.reply(m.NoWait, &frame.BasicConsumeOk{ConsumerTag: tag})
}

func (ch *channel) hasReplyConsumer(tag string) bool {
	return ch.publishing.requester != nil && ch.publishing.requester.tag == tag
}

func (ch *channel) removeRequester() {
	r := ch.publishing.requester
	if r == nil {
		return
	}
	ch.publishing.requester = nil
	ch.conn.listener.replies.Remove(ch.conn.stored(r.address))

	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelled = true
}

// receive runs on the responder's worker, or on a goroutine of the cluster port.
func (r *requester) receive(reply *replyto.Reply) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.cancelled:
		return false
	case !r.ch.conn.out.takesDirectReply():
		r.ch.conn.fail(errUnreadReplies)
		return false
	}
	r.ch.deliverDirect(&frame.BasicDeliver{ConsumerTag: r.tag, RoutingKey: reply.Key}, reply.Properties, reply.Body)
	return true
}

// takesDirectReply lets replies exceed outputWindow as far as the budget covers them.
func (o *output) takesDirectReply() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unwritten < min(maxUnreadReplies, o.memory.Used+outputWindow)
}

// sendReplies delivers a message to the requesters that its routing keys name. It reports whether one of
// them got it, and whether the node of one could not be reached.
func (c *connection) sendReplies(pub *publication) (delivered, failed bool) {
	if e := pub.AMQP; !topology.IsDefaultExchange(e.Exchange) || (!pub.replyOnly && len(e.CC)+len(e.BCC) == 0) {
		return false, false
	}

	keys := pub.RoutingKeys()
	for i, key := range keys {
		if !replyto.IsAddress(key) || slices.Contains(keys[:i], key) {
			continue
		}
		found, err := c.listener.replies.Send(c.ctx, c.stored(key), &replyto.Reply{Key: pub.Key, Properties: pub.AMQP.Properties, Body: pub.Data})
		delivered, failed = delivered || found, failed || err != nil
	}
	return delivered, failed
}

func isReplyAddress(queue string) bool { return queue == replyto.Queue || replyto.IsAddress(queue) }

// declareReplyAddress creates nothing. A responder declares an address to learn whether its requester still waits.
func (ch *channel) declareReplyAddress(m *frame.QueueDeclare) error {
	if m.Queue != replyto.Queue && !ch.conn.listener.replies.Exists(ch.conn.ctx, ch.conn.stored(m.Queue)) {
		return notFound("queue", ch.conn.stored(m.Queue))
	}
	return ch.reply(m.NoWait, &frame.QueueDeclareOk{Queue: m.Queue, ConsumerCount: 1})
}
