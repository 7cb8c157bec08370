package mqtt

import (
	"context"
	"math"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// follow passes the changes of the state to the connections, in the order of their positions.
func (l *Listener) follow(changes *watch.Follower) {
	defer changes.Close()
	defer l.progress.Advance(math.MaxUint64) // so that nothing keeps waiting

	for {
		events, missed, err := changes.Next(l.ctx)
		if err != nil {
			return
		}

		for missed && l.catchUp() != nil {
			if !sleep.For(l.ctx, failurePause) {
				return
			}
		}
		for _, e := range events {
			l.apply(e.Data.(*mqtttable.Changes))
		}
	}
}

func (l *Listener) apply(changes *mqtttable.Changes) {
	for _, closed := range changes.Closed {
		if c := l.find(closed.Client); c != nil && closed.ByOperator {
			c.fail(errByOperator)
		} else if c != nil {
			c.fail(errTakenOver) // [MQTT-3.1.4-3]
		}
	}
	l.witness.observe(changes)
	l.bypass.awaitMark(l.ctx, changes.Mark)

	// The live messages must not pass the new entries, which may be sent once their positions are reached.
	sendable := l.findAll(changes.Sendable)
	for _, c := range sendable {
		c.waitlist.noteStored()
	}

	l.stepping.Lock()
	for i := range changes.Steps {
		l.applyStep(&changes.Steps[i])
	}
	l.progress.Advance(changes.Position)
	l.stepping.Unlock()

	for _, c := range sendable {
		c.out.wake()
	}
}

func (l *Listener) applyStep(step *mqtttable.Step) {
	if step.Position != 0 {
		if l.progress.HasPassed(step.Position) { // catchUp has covered it
			return
		}
		l.progress.Advance(step.Position - 1)
	}

	if live := step.Live; live != nil {
		if m, err := decodeMessage(&live.Publication); err == nil { // the applier has decoded it too
			l.live.deliver(m, live.From)
		}
	} else if c := l.find(step.Subscribed.Client); c != nil {
		if request := c.subscribing.Load(); request != nil {
			request.activate(step.Subscribed.Outcomes)
		}
	}
}

// catchUp continues after events were lost. The subscribers get the messages that were retained meanwhile.
func (l *Listener) catchUp() error {
	position, err := l.readPosition(l.ctx)
	if err != nil {
		return err
	}

	connections := l.connections()
	if len(connections) > 0 {
		l.service.deps.Logger.Warn("mqtt: the node fell behind the log, so subscribers with QoS 0 may have missed messages")
	}
	for _, c := range connections {
		c.waitlist.noteStored()
	}

	l.witness.noteAbsence()
	l.stepping.Lock()
	l.live.sendRetainedUpTo(position)
	l.progress.Advance(position)
	l.stepping.Unlock()

	for _, c := range connections { // each finds its messages, or the loss of its session
		c.out.wake()
	}
	return nil
}

// awaitLog waits until this node has delivered what precedes a new connection, some of which an earlier
// connection to another node may have got. The client's own messages then follow all of that.
func (l *Listener) awaitLog(ctx context.Context, c *connection) (err error) {
	if c.connected, err = l.readPosition(ctx); err != nil {
		return err
	}
	c.logged.Store(c.connected)
	return l.progress.Await(ctx, c.connected)
}

// readPosition returns the latest position in this node's state.
func (l *Listener) readPosition(ctx context.Context) (position uint64, _ error) {
	err := l.service.read(ctx, replica.Stale, func(view *state.View) error {
		totals, err := mqtttable.ReadTotals(view)
		position = totals.Number
		return err
	})
	return position, err
}
