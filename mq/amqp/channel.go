package amqp

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/queuetable"
)

// workerLinger is how long a worker waits for more methods. A new goroutine for each would grow its stack each time.
const workerLinger = 100 * time.Millisecond

// channel runs its methods in order on a worker goroutine, which exists only while the channel is in use.
type channel struct {
	conn    *connection
	number  uint16
	charged int64         // see chargeFor
	done    chan struct{} // closed after the last task

	// Only the reader uses these fields.
	arriving   assembly
	inputEnded bool

	inboxMu sync.Mutex
	inbox   []task
	arrived chan struct{} // wakes the worker; nil without one

	// closed says that the channel has released its resources, and discards methods and output. The worker
	// sets it under the mutex of the connection's output.
	closed bool

	lastQueue  string // the most recently declared queue
	publishing channelPublishing
	consuming  channelConsuming
}

// task is a method from the client, or a call from another goroutine.
type task struct {
	method frame.Method
	call   func() error
	cost   int  // reserved in the connection's input
	last   bool // it ends the channel
}

// openChannel waits for the previous channel with the number, if that is still closing.
func (c *connection) openChannel(number uint16, previous *channel) error {
	if number > c.channelMax {
		return frame.NotAllowed.Errorf("channel number %d exceeds the negotiated channel_max (%d)", number, c.channelMax)
	}
	if !c.out.awaitReader() {
		return errNotReading
	}
	if previous != nil {
		if !wake.Wait(c.reading, previous.done) {
			return context.Cause(c.reading)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	charged, err := c.objects.chargeFor("channel", len(c.channels))
	if err != nil {
		return err
	}
	c.channels[number] = &channel{conn: c, number: number, charged: charged, done: make(chan struct{})}
	c.listener.metrics.channels.Inc()
	c.out.send(number, &frame.ChannelOpenOk{})
	return nil
}

// send queues methods for the client without blocking, and keeps no reference to them. It returns false
// if the channel has closed. Any goroutine may call it.
func (ch *channel) send(methods ...frame.Method) bool {
	out := &ch.conn.out
	out.mu.Lock()
	defer out.mu.Unlock()
	return !ch.closed && out.sendLocked(ch.number, methods)
}

// reply sends m unless the client asked for no reply. It returns nil, to end a handler.
func (ch *channel) reply(noWait bool, m frame.Method) error {
	if !noWait {
		ch.send(m)
	}
	return nil
}

// post runs call on the worker like a method, unless the channel closes first. It does not block.
func (ch *channel) post(call func() error) { ch.enqueue(task{call: call}) }

// fail raises an exception from outside the worker.
func (ch *channel) fail(err error) { ch.post(func() error { return err }) }

func (ch *channel) enqueue(t task) {
	ch.inboxMu.Lock()
	defer ch.inboxMu.Unlock()

	ch.inbox = append(ch.inbox, t)
	if ch.arrived == nil {
		ch.arrived = make(chan struct{}, 1)
		go ch.work()
	}
	if len(ch.inbox) == 1 {
		wake.Notify(ch.arrived)
	}
}

// takeInbox waits for tasks and empties the inbox. If it returns nil, the worker must exit.
func (ch *channel) takeInbox(idle *time.Timer) (tasks []task) {
	idle.Reset(workerLinger)
	select {
	case <-ch.arrived:
	case <-idle.C:
	}

	ch.inboxMu.Lock()
	defer ch.inboxMu.Unlock()
	tasks, ch.inbox = ch.inbox, nil
	if tasks == nil {
		ch.arrived = nil
	}
	return tasks
}

// work flushes once for all publishes and settlements that arrived during the previous flush.
func (ch *channel) work() {
	idle := time.NewTimer(workerLinger)
	for tasks := ch.takeInbox(idle); tasks != nil; tasks = ch.takeInbox(idle) {
		cost := 0
		for _, t := range tasks {
			cost += t.cost
			if t.last {
				ch.end(t.method, cost)
				return
			}
			ch.run(t)
		}

		ch.flushOrRaise()
		ch.conn.in.release(cost)
	}
}

func (ch *channel) run(t task) {
	switch t.method.(type) {
	case *frame.BasicPublish, *frame.BasicAck, *frame.BasicNack, *frame.BasicReject:
	default:
		ch.flushOrRaise()
	}
	if _, isAck := t.method.(*frame.BasicAck); !isAck {
		ch.awaitAcks()
	}
	if ch.closed {
		return
	}

	err := protect(func() error {
		switch {
		case !ch.conn.out.awaitReader():
			return errNotReading
		case t.call != nil:
			return t.call()
		}
		return ch.handle(t.method)
	})
	if err != nil {
		ch.flushOrRaise() // the methods before the failed one take effect
		ch.raise(err, t.method)
	}
}

func (ch *channel) flushOrRaise() {
	if ch.closed {
		return
	}
	if err := protect(ch.flush); err != nil {
		ch.raise(err, &frame.BasicPublish{})
	}
}

// raise closes the channel, or the connection if the error calls for that.
func (ch *channel) raise(err error, cause frame.Method) {
	if ch.closed {
		return
	}
	ch.shutDown()

	e := ch.conn.exception(err, cause)
	if shortage(err) != "" && ch.conn.ctx.Err() != nil {
		// The connection closes for another reason, which would not tell the client of the loss.
		ch.conn.listener.deps.Logger.Warn("amqp: dropping the blocked publishes of a closing connection", "from", ch.conn.caller.Load().Addr, "reason", e)
	} else if e.Code.IsHard() {
		ch.conn.fail(e)
		return
	}
	ch.conn.listener.metrics.count(e)
	ch.conn.out.send(ch.number, &frame.ChannelClose{ReplyCode: e.Code, ReplyText: e.Error(), Method: e.Method})
}

func (ch *channel) shutDown() {
	if ch.closed {
		return
	}
	ch.conn.cleanUp(ch.closePublishing, ch.closeConsuming)

	ch.conn.out.mu.Lock()
	defer ch.conn.out.mu.Unlock()
	ch.closed = true
}

// end frees the channel's number and its remaining memory. m is nil if the connection is closing.
func (ch *channel) end(m frame.Method, cost int) {
	c := ch.conn
	ch.flushOrRaise()
	ch.shutDown()
	c.in.release(cost)
	c.objects.refund(ch.charged)
	c.listener.metrics.channels.Dec()
	if _, requested := m.(*frame.ChannelClose); requested {
		c.out.send(ch.number, &frame.ChannelCloseOk{})
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.channels, ch.number)
	close(ch.done)
}

func (ch *channel) handle(m frame.Method) error {
	switch m := m.(type) {
	case *frame.BasicPublish:
		return ch.basicPublish(m)
	case *frame.ConfirmSelect:
		return ch.confirmSelect(m)
	case *frame.TxSelect:
		return ch.txSelect()
	case *frame.TxCommit:
		return ch.txCommit()
	case *frame.TxRollback:
		return ch.txRollback()

	case *frame.BasicAck:
		return ch.settle(m.DeliveryTag, m.Multiple, queuetable.Ack)
	case *frame.BasicNack:
		return ch.settle(m.DeliveryTag, m.Multiple, rejectAction(m.Requeue))
	case *frame.BasicReject:
		return ch.settle(m.DeliveryTag, false /* multiple */, rejectAction(m.Requeue))

	case *frame.BasicQos:
		return ch.basicQos(m)
	case *frame.BasicConsume:
		return ch.conn.retryAfterFailover(func() error { return ch.basicConsume(m) })
	case *frame.BasicCancel:
		return ch.basicCancel(m)
	case *frame.BasicGet:
		return ch.basicGet(m)
	case *frame.BasicRecover:
		return ch.basicRecover(m.Requeue, false /* async */)
	case *frame.BasicRecoverAsync:
		return ch.basicRecover(m.Requeue, true /* async */)

	case *frame.QueueDeclare:
		return ch.conn.retryAfterFailover(func() error { return ch.queueDeclare(m) })
	case *frame.QueueDelete:
		return ch.conn.retryAfterFailover(func() error { return ch.queueDelete(m) })
	case *frame.QueuePurge:
		return ch.queuePurge(m)
	case *frame.ExchangeDeclare:
		return ch.exchangeDeclare(m)
	case *frame.ExchangeDelete:
		return ch.exchangeDelete(m)
	case *frame.ExchangeBind:
		return ch.exchangeBind(m, false /* remove */, &frame.ExchangeBindOk{})
	case *frame.ExchangeUnbind:
		return ch.exchangeBind((*frame.ExchangeBind)(m), true /* remove */, &frame.ExchangeUnbindOk{})
	case *frame.QueueBind:
		return ch.queueBind(m)
	case *frame.QueueUnbind:
		return ch.queueUnbind(m)
	}
	return ch.handleStateless(m)
}

// handleStateless responds to the methods that change nothing.
func (ch *channel) handleStateless(m frame.Method) error {
	switch m := m.(type) {
	case *frame.ChannelFlow:
		if !m.Active {
			return frame.NotImplemented.Errorf("active=false; use basic.qos or basic.cancel")
		}
		ch.send(&frame.ChannelFlowOk{Active: true})
	case *frame.AccessRequest:
		ch.send(&frame.AccessRequestOk{Ticket: 1})
	case *frame.BasicCancelOk: // some clients confirm the server's basic.cancel
	case *frame.ChannelOpen:
		return frame.ChannelError.Errorf("second 'channel.open' seen")
	default:
		return frame.CommandInvalid.Errorf("a client cannot send '%s' on a channel", frame.IDOf(m))
	}
	return nil
}
