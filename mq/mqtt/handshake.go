package mqtt

import (
	"cmp"
	"context"
	"crypto/rand"
	"math"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/statetable"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// connectTimeout limits the wait for CONNECT, for a leader, and for the import.
	connectTimeout = 10 * time.Second
	// loginTimeout also covers the queue of password checks.
	loginTimeout = 30 * time.Second
	// raceTimeout is how long a CONNECT may compete with others for its client ID. After that, its client has
	// probably given up and made one of them.
	raceTimeout = 2 * time.Second
	// handoverDelay lets an old connection on this node read a DISCONNECT that has just arrived.
	handoverDelay = 20 * time.Millisecond
	importPoll    = 20 * time.Millisecond

	maxClientIDBytes = 4096 // at least 23 [MQTT-3.1.3-5]

	// The server's offer in CONNACK.
	receiveMaximum  = 1024
	maxTopicAliases = 16
)

// handshake reads CONNECT, takes the session and sends CONNACK.
func (c *connection) handshake() error {
	p, err := c.readConnect()
	if err != nil {
		return err
	}
	defer c.in.releasePacket()

	ctx, cancel := context.WithTimeout(c.ctx, loginTimeout)
	defer cancel()
	op := &mqtttable.Connect{
		ClientID: c.clientID, CleanStart: p.CleanStart, ReceiveMaximum: uint64(c.delivery.credit),
		Login: mqtttable.Login{Node: c.listener.service.deps.Replica.NodeID(), Address: c.caller.Addr, Version: uint8(p.Version), Expiry: c.expiry},
	}
	old, err := c.listener.lookUp(ctx, op)
	if err != nil {
		return err
	}
	if err := c.logIn(ctx, &p); err != nil { // [MQTT-3.1.4-2]
		return err
	}
	if err := c.addCaller(op, p.Will); err != nil {
		return err
	}
	if err := c.authorizeAdoption(ctx, op); err != nil {
		return err
	}

	if op.Will != nil && op.Will.Retain {
		c.willTopic = c.listener.witness.add(p.Will.Topic)
	}
	result, err := c.takeSession(ctx, op, old)
	if err != nil {
		return err
	}
	sessionPresent := result.Outcome == mqtttable.Existed // [MQTT-3.2.2-2] [MQTT-3.2.2-3]
	return c.resume(ctx, result, c.connAck(&p, sessionPresent))
}

// readConnect validates CONNECT [MQTT-3.1.4-1], and takes over the client's settings.
func (c *connection) readConnect() (p packet.Connect, err error) {
	body, err := c.in.first()
	if err != nil {
		return p, err
	}
	p, err = packet.DecodeConnect(body)
	c.peer.Version = p.Version
	if err != nil {
		return p, err
	}

	problemInfo, isSet := p.Properties.Get(packet.RequestProblemInfo)
	c.peer.MaxPacketSize = int(p.Properties.Number(packet.MaximumPacketSize))
	c.peer.NoProblemInfo = isSet && problemInfo.Number == 0
	c.delivery.credit = int(min(cmp.Or(p.Properties.Number(packet.ReceiveMaximum), math.MaxUint16), mqtttable.MaxWindow)) // [MQTT-4.9.0-1]
	c.in.keepAlive = time.Duration(p.KeepAlive) * time.Second
	c.isBridge = p.Bridge
	c.expiry = p.Properties.Number(packet.SessionExpiry)
	if p.Version == packet.V311 && !p.CleanStart { // [MQTT-3.1.2-4] of 3.1.1
		c.expiry = mqtttable.Forever
	}
	if err := checkConnect(&p); err != nil {
		return p, err
	}

	c.clientID = cmp.Or(p.ClientID, "auto-"+rand.Text()) // [MQTT-3.1.3-6]
	if size := len(c.connAck(&p, false /* sessionPresent */)); !c.peer.Accepts(size) {
		return p, packet.TooLarge.Errorf("CONNACK has %d bytes; raise the client's Maximum Packet Size", size)
	}

	if err := c.listener.deps.Admit(); err != nil {
		return p, err
	}
	return p, memory.CheckHeap()
}

func checkConnect(p *packet.Connect) error {
	method, hasMethod := p.Properties.Get(packet.AuthMethod)
	_, hasData := p.Properties.Get(packet.AuthData)
	switch {
	case hasMethod: // [MQTT-4.12.0-1]
		return packet.BadAuthMethod.Errorf("the authentication method %.40q is not supported; use a password, a token or a certificate", method.Value)
	case hasData:
		return packet.ProtocolError.Errorf("CONNECT has authentication data without a method")
	case len(p.ClientID) > maxClientIDBytes: // [MQTT-3.1.3-8]
		return packet.InvalidClientID.Errorf("the client ID has %d bytes; shorten it to at most %d", len(p.ClientID), maxClientIDBytes)
	case p.ClientID == "" && p.Version == packet.V311 && !p.CleanStart: // [MQTT-3.1.3-8] of 3.1.1
		return packet.InvalidClientID.Errorf("a persistent session needs a client ID")
	case p.Will != nil:
		return checkTopic(p.Will.Topic)
	}
	return nil
}

// lookUp waits until MQTT is open, sets op.After, and returns the client's current connection.
func (l *Listener) lookUp(ctx context.Context, op *mqtttable.Connect) (old topology.Client, _ error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	for {
		var progress mqtttable.Progress
		err := l.service.read(ctx, replica.Linearizable, func(view *state.View) error {
			session, _, err := statetable.Read[mqtttable.Session](view, mqtttable.Sessions, []byte(op.ClientID))
			if err == nil {
				progress, err = mqtttable.ReadProgress(view)
			}
			old = session.Client
			op.After = view.Revision()
			return err
		})
		if err != nil || progress.Open {
			return old, err
		}

		if l.service.bus.link() == nil { // so there are no streams; a failure is repeated
			_, _ = replica.Submit(replica.AsNode(ctx, Name), l.service.deps.Replica, mqtttable.KindImport, record.Encode(&mqtttable.Import{Open: true}))
		}
		if progress.Problem != "" || !sleep.For(ctx, importPoll) {
			return old, errs.New(errs.Unavailable, "the sessions and retained messages of MQTT are being imported after an upgrade; try again")
		}
	}
}

// takeSession applies op. old is the connection that it replaces.
func (c *connection) takeSession(ctx context.Context, op *mqtttable.Connect, old topology.Client) (result mqtttable.Result, err error) {
	l := c.listener
	previous := l.find(old)
	if previous != nil && !sleep.Unless(previous.ctx.Done(), handoverDelay) {
		sleep.Unless(previous.done, closeTimeout) // its last acknowledgements count, and its DISCONNECT discards its will
	}

	if c.leaveHost, err = l.service.deps.MQ.AdmitConnection(vhost.Default, c.caller.Name, previous != nil); err != nil {
		return result, err
	}
	if c.session, err = l.sessions.Join(ctx); err != nil {
		return result, err
	}
	if err := l.admit(c, previous != nil); err != nil {
		return result, err
	}

	for {
		result, err = c.call(ctx, mqtttable.Op{Connect: op})
		if err != nil {
			return result, err
		}
		if result.Outcome != mqtttable.Later || time.Since(c.in.connectedAt) > raceTimeout {
			return result, c.explainConnect(result.Outcome)
		}
		if _, err := l.lookUp(ctx, op); err != nil {
			return result, err
		}
	}
}

func (c *connection) connAck(p *packet.Connect, sessionPresent bool) []byte {
	var offer packet.Properties
	if p.ClientID == "" { // [MQTT-3.2.2-16]
		offer = offer.Append(packet.Property{ID: packet.AssignedClientID, Value: []byte(c.clientID)})
	}
	offer = offer.Append(packet.Property{ID: packet.TopicAliasMaximum, Number: maxTopicAliases}).
		Append(packet.Property{ID: packet.ReceiveMaximum, Number: receiveMaximum}).
		Append(packet.Property{ID: packet.MaximumPacketSize, Number: uint32(c.in.maxSize)})
	return c.peer.ConnAck(sessionPresent, packet.Reason{}, offer)
}

// resume restores the subscriptions and the unacknowledged deliveries of the session, and sends connAck.
func (c *connection) resume(ctx context.Context, result mqtttable.Result, connAck []byte) error {
	s := c.listener.service
	var stored []*subscription
	var wills []mqtttable.DueWill
	err := s.read(ctx, replica.Stale, func(view *state.View) (err error) {
		session, _, err := statetable.Read[mqtttable.Session](view, mqtttable.Sessions, []byte(c.clientID))
		if session.Client != c.session.Client() {
			return cmp.Or[error](err, errTakenOver)
		}
		c.backlog = result.Backlog

		if wills, err = mqtttable.ReadEarlierWills(view, c.clientID); err != nil {
			return err
		}
		if err := c.loadFlights(view, result.Unsent); err != nil {
			return err
		}

		gaps, err := mqtttable.ReadGapPositions(view, c.backlog)
		if err != nil {
			return err
		}
		return mqtttable.ScanSubscriptions(view, c.backlog, nil, func(_ []byte, _ uint64, filter string, row mqtttable.Subscription) bool {
			stored = append(stored, &subscription{conn: c, filter: filter, Subscription: row, gapPosition: gaps[filter]})
			return true
		})
	})
	if err == errTakenOver { // it had the session for a moment, and learns of the loss as any other would
		c.accepted = true
		c.out.send(connAck)
	}
	if err != nil {
		return err
	}

	// A will that says "offline" must not follow the new connection's "online".
	if err := s.publishWills(ctx, wills); err != nil {
		return err
	}
	if err := c.listener.awaitLog(ctx, c); err != nil {
		return err
	}
	if err := c.restoreSubscriptions(ctx, stored, connAck); err != nil {
		return err
	}

	c.accepted = true
	c.keepWill = true
	c.setPaused(false)
	return nil
}
