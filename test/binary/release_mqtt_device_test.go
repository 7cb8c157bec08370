package binary_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/release"
)

func prepareMQTTCluster(t *testing.T, nodes int) *cluster {
	return prepareCluster(t, nodes, process.StableLeader(process.WithMQTT)...)
}

// startMQTTVersion3 starts the release whose MQTT is that of nats-server, as a secure cluster,
// or with 0 nodes as a LocalSwitch with authentication.
func startMQTTVersion3(t *testing.T, nodes int) *cluster {
	c := prepareMQTTCluster(t, nodes)
	c.startWith(binaryOf(t, release.Version3Commit))
	c.awaitClusterVersion(3)
	return c
}

// dialDevice returns the CONNACK. The default version is 3.1.1, and the connection fails after wait.Timeout.
func dialDevice(n *process.Nekoq, o mqtt.Options) (*mqtt.Client, mqtt.Packet, error) {
	conn, err := net.DialTimeout("tcp", n.MQTT, wait.Timeout)
	if err != nil {
		return nil, mqtt.Packet{}, err
	}
	_ = conn.SetDeadline(time.Now().Add(wait.Timeout))
	if n.TLS != nil {
		config := n.TLS.Clone()
		config.ServerName = n.Host()
		conn = tls.Client(conn, config)
	}

	o.Version, o.User = max(o.Version, 4), "device"
	client, ack, err := mqtt.Open(conn, o)
	if err != nil || ack.Code != 0 {
		_ = conn.Close()
	}
	return client, ack, err
}

// device is an MQTT client that fails its test at anything unexpected.
type device struct {
	*mqtt.Client
	t         *testing.T
	isResumed bool
}

// connectDevice tries until it is admitted.
func connectDevice(t *testing.T, n *process.Nekoq, o mqtt.Options) (d *device) {
	t.Helper()
	wait.NoError(t, o.ID+" is admitted", func() error {
		client, ack, err := dialDevice(n, o)
		if err == nil && ack.Code != 0 {
			err = fmt.Errorf("return code %d", ack.Code)
		}
		d = &device{client, t, ack.Present}
		return err
	})

	t.Cleanup(func() { _ = d.Close() })
	return d
}

func (d *device) next() mqtt.Packet {
	d.t.Helper()
	require.NoError(d.t, d.SetDeadline(time.Now().Add(wait.Timeout)))
	p, err := d.Next()
	require.NoError(d.t, err)
	return p
}

func (d *device) expect(kind byte) mqtt.Packet {
	d.t.Helper()
	p := d.next()
	require.Equal(d.t, kind, p.Type, describeMessage(p.Message))
	return p
}

func (d *device) subscribe(qos byte, filter string) {
	d.t.Helper()
	require.NoError(d.t, d.Subscribe(1, nil, qos, filter))
	require.Equal(d.t, []byte{qos}, d.expect(mqtt.SubAck).Codes, filter)
}

// publish returns when all messages are acknowledged.
func (d *device) publish(messages ...mqtt.Message) {
	d.t.Helper()
	require.NoError(d.t, d.SetDeadline(time.Now().Add(wait.Timeout)))
	for i, m := range messages {
		require.NoError(d.t, d.Publish(uint16(i+1), m))
	}

	for left := len(messages); left > 0; {
		if p := d.next(); p.Type == mqtt.PubRec {
			require.NoError(d.t, d.Ack(mqtt.PubRel, p.ID, 0))
		} else {
			require.Contains(d.t, []byte{mqtt.PubAck, mqtt.PubComp}, p.Type)
			left--
		}
	}
}

// hold publishes with QoS 2, and sends no PUBREL.
func (d *device) hold(id uint16, m mqtt.Message) {
	d.t.Helper()
	m.QoS = 2
	require.NoError(d.t, d.Publish(id, m))
	d.expect(mqtt.PubRec)
}

// take acknowledges the next message.
func (d *device) take() {
	d.t.Helper()
	require.NoError(d.t, respond(d.Client, d.expect(mqtt.Publish)))
}

// respond sends what a packet for a subscriber calls for.
func respond(c *mqtt.Client, p mqtt.Packet) error {
	switch {
	case p.Type == mqtt.PubRel:
		return c.Ack(mqtt.PubComp, p.ID, 0)
	case p.QoS == 1:
		return c.Ack(mqtt.PubAck, p.ID, 0)
	case p.QoS == 2:
		return c.Ack(mqtt.PubRec, p.ID, 0)
	}
	return nil
}

// requireNext acknowledges the given messages, and requires that no other precedes the response to a ping.
func (d *device) requireNext(want ...string) {
	d.t.Helper()
	var got []string
	for unreleased, pinged := 0, false; ; {
		if len(got) >= len(want) && unreleased == 0 && !pinged {
			require.NoError(d.t, d.Send(mqtt.PingReq<<4, ""))
			pinged = true
		}

		p := d.next()
		require.NoError(d.t, respond(d.Client, p))
		switch p.Type {
		case mqtt.PingResp:
			require.Equal(d.t, want, got)
			return
		case mqtt.PubRel:
			unreleased--
		default:
			got, unreleased = append(got, describeMessage(p.Message)), unreleased+int(p.QoS/2)
		}
	}
}

// disconnect returns when the server has closed the connection.
func (d *device) disconnect() {
	d.t.Helper()
	require.NoError(d.t, d.Send(mqtt.Disconnect<<4, ""))
	_, _ = io.Copy(io.Discard, d.Conn)
}

func describeMessage(m mqtt.Message) string {
	if len(m.Payload) > 20 {
		m.Payload = fmt.Sprintf("%.20s (%d bytes)", m.Payload, len(m.Payload))
	}
	return fmt.Sprintf("%s=%s qos=%d", m.Topic, m.Payload, m.QoS)
}
