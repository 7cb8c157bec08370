package simulation

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"nekoq/internal/sleep"
	mqtt "nekoq/test/mqttclient"
)

// responseTimeout is how long an MQTT client waits for a node. It pings in half of that time.
const responseTimeout = 4 * time.Second

// connectMQTT connects to a random member. The connection has a deadline of responseTimeout.
func (a *actor) connectMQTT(ctx context.Context, o mqtt.Options) (_ *mqtt.Client, sessionPresent bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	node := a.w.members[a.rand.IntN(clusterSize)].Load()
	addr := node.Config.MQTT.Listen
	socket, err := a.host.Dial(ctx, addr)
	if err != nil {
		return nil, false, err
	}
	_ = socket.SetDeadline(time.Now().Add(responseTimeout))

	secure := a.w.cluster.TLS.Clone()
	secure.ServerName, _, _ = net.SplitHostPort(addr)
	secure.CurvePreferences = []tls.CurveID{tls.X25519} // the cheapest
	o.User, o.Password, o.KeepAlive = "token", a.w.cluster.Token, uint16(responseTimeout.Seconds())
	c, ack, err := mqtt.Open(tls.Client(socket, secure), o)
	if err == nil && ack.Code != 0 {
		err = fmt.Errorf("CONNACK has the code %#x %s", ack.Code, ack.Properties.Get(mqtt.ReasonString).Value)
	}
	if err != nil {
		_ = socket.Close()
		return nil, false, err
	}

	a.note(nil, "connect to %s", node.ID())
	return c, ack.Present, nil
}

// device is an MQTT client with a persistent session.
type device struct {
	*actor
	flow    *mqttFlow
	options mqtt.Options
}

// role is what a device does with a connection. One goroutine calls all methods.
type role interface {
	resume(*mqtt.Client) error
	receive(*mqtt.Client, mqtt.Packet) error
	// act is called again and again, each time after a pause.
	act(*mqtt.Client) error
	pause() time.Duration
}

func (f *mqttFlow) newDevice(name string, version byte, receiveMaximum int) *device {
	a := f.w.newHost(name)
	properties := mqtt.Properties{{ID: mqtt.SessionExpiry, Number: 3600}}
	if receiveMaximum > 0 {
		properties = append(properties, mqtt.Property{ID: mqtt.ReceiveMaximum, Number: uint32(receiveMaximum)})
	}
	return &device{a, f, mqtt.Options{Version: version, ID: a.name, Resume: true, Properties: properties}}
}

// violation fails the test, and returns an error that ends the connection.
func (d *device) violation(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	d.w.Errorf("%s %v", d.name, err)
	return err
}

// createSession makes the first connection, before any fault.
func (d *device) createSession(use func(*mqtt.Client) error) error {
	c, present, err := d.connectMQTT(d.w.Context(), d.options)
	if err != nil {
		return err
	}
	defer c.Close()

	if present {
		return d.violation("has a session before its first connection")
	}
	return use(c)
}

// visit resumes the session on any node, briefly or through several faults. It ends with DISCONNECT, by closing
// the socket, or by falling silent, so that the next connection takes the session over.
func (d *device) visit(ctx context.Context, r role) error {
	c, present, err := d.connectMQTT(ctx, d.options)
	if err != nil {
		return err
	}
	closeAfter := time.Duration(0)
	defer func() {
		d.w.services.Go(func() {
			sleep.For(ctx, closeAfter)
			_ = c.Close()
		})
	}()

	if !present {
		return d.violation("has lost its session")
	}
	d.flow.resumed.Add(1)

	steps := 1 + d.rand.IntN(pick(d.rand, 10, 40, 300))
	if err := d.converse(ctx, c, r, steps); err != nil {
		return err
	}

	ending := pick(d.rand, "disconnect", "close", "fall silent")
	d.note(nil, "%s", ending)
	switch ending {
	case "disconnect":
		return c.Send(mqtt.Disconnect<<4, "")
	case "fall silent":
		closeAfter = responseTimeout
	}
	return nil
}

// converse plays a role for a number of steps, so it often stops in the middle of an exchange.
func (d *device) converse(ctx context.Context, c *mqtt.Client, r role, steps int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	packets, failed := make(chan mqtt.Packet), make(chan error, 1)
	d.w.services.Go(func() { failed <- readPackets(ctx, c, packets) })

	ping, turn := time.Tick(responseTimeout/2), time.After(r.pause())
	err := r.resume(c)
	for ; err == nil && steps > 0; steps-- {
		select {
		case p := <-packets:
			err = r.receive(c, p)
		case <-turn:
			err, turn = r.act(c), time.After(r.pause())
		case <-ping:
			err = c.Send(mqtt.PingReq<<4, "")
		case err = <-failed:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func readPackets(ctx context.Context, c *mqtt.Client, packets chan<- mqtt.Packet) error {
	for {
		_ = c.SetDeadline(time.Now().Add(responseTimeout))
		p, err := c.Next()
		switch {
		case err != nil:
			return err
		case p.Type == mqtt.Disconnect:
			return fmt.Errorf("DISCONNECT has the code %#x %s", p.Code, p.Properties.Get(mqtt.ReasonString).Value)
		case p.Type == mqtt.PingResp:
			continue
		}

		select {
		case packets <- p:
		case <-ctx.Done():
			return nil
		}
	}
}
