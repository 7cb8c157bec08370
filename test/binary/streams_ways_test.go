package binary_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"nekoq/client"
	"nekoq/mq/eventspb"
	alertapi "nekoq/services/alerts/api"
	"nekoq/services/testkit/process"
	mqtt "nekoq/test/mqttclient"
)

// A way leads into a stream or an event log. AMQP, transactions and pipelines have none, since they reject event logs.
type way struct {
	name string
	// newPublisher returns a function that publishes through a node until the first error.
	newPublisher func(target string) publisher
}

// publisher passes its function for one message to publish, which returns at the first error.
type publisher func(ctx context.Context, n *process.Nekoq, publish func(sendFunc))

// sendFunc returns nil if a message was acknowledged.
type sendFunc func(ctx context.Context, body []byte) error

var (
	byJetStream = way{"JetStream", jetStreamPublisher}
	byQoS2      = way{"MQTT 5 with QoS 2", qos2Publisher}

	waysIntoLogs = []way{
		byJetStream,
		{"the Go SDK", sdkPublisher},
		{"REST", restPublisher},
		{"CloudEvents over HTTP", eventPublisher},
		{"CloudEvents over gRPC", grpcPublisher},
		{"MQTT 3.1.1 with QoS 1", qos1Publisher},
		byQoS2,
		{"MQTT over WebSocket", webSocketPublisher},
		{"MQTT wills", willPublisher},
		{"a job", jobPublisher},
		{"an alert", alertPublisher},
	}
)

func jetStreamPublisher(target string) publisher {
	return func(_ context.Context, n *process.Nekoq, publish func(sendFunc)) {
		js, err := dialJetStream(n)
		if err != nil {
			return
		}
		defer js.Conn().Close()

		publish(func(ctx context.Context, body []byte) error {
			_, err := js.Publish(ctx, target, body)
			return err
		})
	}
}

// withSDK returns a publisher that has a client of the Go SDK.
func withSDK(send func(ctx context.Context, c *client.Client, body []byte) error) publisher {
	return func(_ context.Context, n *process.Nekoq, publish func(sendFunc)) {
		c, err := dialNode(n)
		if err != nil {
			return
		}
		defer c.Close()

		publish(func(ctx context.Context, body []byte) error { return send(ctx, c, body) })
	}
}

func sdkPublisher(log string) publisher {
	return withSDK(func(ctx context.Context, c *client.Client, body []byte) error {
		_, err := c.MQ().Publish(ctx, log, client.NewMessageOf("", body))
		return err
	})
}

// jobPublisher runs the job that ledger.open has created. A run that has succeeded is an acknowledgement.
func jobPublisher(log string) publisher {
	return withSDK(func(ctx context.Context, c *client.Client, body []byte) error {
		run, err := c.Jobs().Run(ctx, "", log, map[string]string{"number": string(body)})
		if err == nil {
			run, err = c.Jobs().WaitRun(ctx, run.ID)
		}
		if err == nil && run.State != "succeeded" {
			return fmt.Errorf("the run has %s", run.State)
		}
		return err
	})
}

// alertPublisher sends test notifications, which have their number as the target of the rule.
func alertPublisher(log string) publisher {
	return withSDK(func(ctx context.Context, c *client.Client, body []byte) error {
		rule := alertapi.Rule{Name: log, On: alertapi.HostOffline, Target: string(body), Topic: log}
		if _, err := client.Call(ctx, c, &alertapi.SetRule, &rule); err != nil {
			return err
		}
		_, err := client.Call(ctx, c, &alertapi.TestRule, &rule.Ref)
		return err
	})
}

// numberInLog returns the number of a message that has come by any way.
func numberInLog(body []byte) int {
	var alert alertapi.Alert
	if json.Unmarshal(body, &alert) == nil {
		return numberOf([]byte(alert.Target))
	}
	return numberOf(body)
}

// withHTTP returns a publisher that posts each message with the headers that headerOf returns.
func withHTTP(log string, headerOf func(body []byte) http.Header) publisher {
	return func(_ context.Context, n *process.Nekoq, publish func(sendFunc)) {
		transport := &http.Transport{TLSClientConfig: n.TLS}
		defer transport.CloseIdleConnections()

		publish(func(ctx context.Context, body []byte) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL("/v1/mq/topics/"+log+"/publish"), bytes.NewReader(body))
			if err != nil {
				return err
			}
			req.Header = headerOf(body)
			req.Header.Set("Authorization", "Bearer "+n.Token)

			resp, err := transport.RoundTrip(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode >= http.StatusMultipleChoices {
				return fmt.Errorf("the response is %s", resp.Status)
			}
			return nil
		})
	}
}

func restPublisher(log string) publisher {
	return withHTTP(log, func([]byte) http.Header { return http.Header{"Content-Type": {"text/plain"}} })
}

func eventPublisher(log string) publisher {
	return withHTTP(log, func(body []byte) http.Header {
		return http.Header{
			"Content-Type": {"text/plain"}, "Ce-Specversion": {"1.0"}, "Ce-Type": {"number"}, "Ce-Source": {"ledger"}, "Ce-Id": {string(body)},
		}
	})
}

func grpcPublisher(log string) publisher {
	return func(_ context.Context, n *process.Nekoq, publish func(sendFunc)) {
		conn, err := grpc.NewClient("passthrough:///"+n.GRPC, grpc.WithTransportCredentials(credentials.NewTLS(n.TLS)))
		if err != nil {
			return
		}
		defer conn.Close()

		publish(func(ctx context.Context, body []byte) error {
			event := &eventspb.CloudEvent{
				SpecVersion: "1.0", Type: "number", Source: "ledger", Id: string(body), Data: &eventspb.CloudEvent_BinaryData{BinaryData: body},
			}
			ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+n.Token)
			_, err := eventspb.NewEventsClient(conn).Publish(ctx, &eventspb.PublishRequest{Topic: log, Event: event})
			return err
		})
	}
}

// ledgerDevice is an MQTT client whose calls end with their context.
type ledgerDevice struct{ *mqtt.Client }

func dialLedgerDevice(ctx context.Context, n *process.Nekoq, o mqtt.Options) (ledgerDevice, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	socket, err := (&tls.Dialer{Config: n.TLS}).DialContext(ctx, "tcp", n.MQTT)
	if err != nil {
		return ledgerDevice{}, err
	}
	return openLedgerDevice(ctx, n, socket, o)
}

func dialLedgerPage(ctx context.Context, n *process.Nekoq, o mqtt.Options) (ledgerDevice, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: n.TLS, DisableKeepAlives: true}}
	conn, _, err := websocket.Dial(ctx, "wss://"+n.WebSocket, &websocket.DialOptions{HTTPClient: web, Subprotocols: []string{"mqtt"}})
	if err != nil {
		return ledgerDevice{}, err
	}
	return openLedgerDevice(ctx, n, websocket.NetConn(context.WithoutCancel(ctx), conn, websocket.MessageBinary), o)
}

// openLedgerDevice closes the socket if it fails.
func openLedgerDevice(ctx context.Context, n *process.Nekoq, socket net.Conn, o mqtt.Options) (ledgerDevice, error) {
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()

	o.User = "device"
	o.Password = n.Token
	c, ack, err := mqtt.Open(socket, o)
	if err == nil && ack.Code != 0 {
		err = fmt.Errorf("CONNACK has the code %#x", ack.Code)
	}
	if err != nil {
		_ = socket.Close()
	}
	return ledgerDevice{c}, err
}

// await fails unless the next packet is a successful acknowledgement of that type.
func (d ledgerDevice) await(ctx context.Context, kind byte) error {
	defer context.AfterFunc(ctx, func() { _ = d.Close() })()
	p, err := d.Next()
	if err == nil && (p.Type != kind || p.Code != 0) {
		return fmt.Errorf("want a successful packet of type %d, have %+v", kind, p)
	}
	return err
}

func qos1Publisher(log string) publisher { return withQoS1(log, dialLedgerDevice) }

func webSocketPublisher(log string) publisher { return withQoS1(log, dialLedgerPage) }

func withQoS1(log string, dial func(context.Context, *process.Nekoq, mqtt.Options) (ledgerDevice, error)) publisher {
	return func(ctx context.Context, n *process.Nekoq, publish func(sendFunc)) {
		d, err := dial(ctx, n, mqtt.Options{Version: 4})
		if err != nil {
			return
		}
		defer d.Close()

		publish(func(ctx context.Context, body []byte) error {
			if err := d.Publish(1, mqtt.Message{Topic: log, Payload: string(body), QoS: 1}); err != nil {
				return err
			}
			return d.await(ctx, mqtt.PubAck)
		})
	}
}

// qos2Publisher completes an interrupted message on its next node, as the protocol requires. The log must have it once.
func qos2Publisher(log string) publisher {
	login := mqtt.Options{ID: rand.Text(), Resume: true, Properties: mqtt.Properties{{ID: mqtt.SessionExpiry, Number: 600}}}
	var unreceived *mqtt.Message // it lacks its PUBREC

	// complete also repeats a PUBREL that may have been lost.
	complete := func(ctx context.Context, d ledgerDevice) error {
		if unreceived != nil {
			err := d.Publish(1, *unreceived)
			unreceived.Dup = true
			if err != nil {
				return err
			}
			if err := d.await(ctx, mqtt.PubRec); err != nil {
				return err
			}
			unreceived = nil
		}

		if err := d.Ack(mqtt.PubRel, 1, 0); err != nil {
			return err
		}
		return d.await(ctx, mqtt.PubComp)
	}

	return func(ctx context.Context, n *process.Nekoq, publish func(sendFunc)) {
		d, err := dialLedgerDevice(ctx, n, login)
		if err != nil {
			return
		}
		defer d.Close()

		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		if complete(attempt, d) != nil {
			return
		}
		publish(func(ctx context.Context, body []byte) error {
			unreceived = &mqtt.Message{Topic: log, Payload: string(body), QoS: 2}
			return complete(ctx, d)
		})
	}
}

// willPublisher takes the next CONNACK of a client for the acknowledgement of its will, which must precede that.
func willPublisher(log string) publisher {
	return func(_ context.Context, n *process.Nekoq, publish func(sendFunc)) {
		publish(func(ctx context.Context, body []byte) error {
			id := rand.Text()
			first, err := dialLedgerDevice(ctx, n, mqtt.Options{ID: id, Will: &mqtt.Message{Topic: log, Payload: string(body), QoS: 1}})
			if err != nil {
				return err
			}
			_ = first.Close()

			second, err := dialLedgerDevice(ctx, n, mqtt.Options{ID: id})
			if err == nil {
				_ = second.Close()
			}
			return err
		})
	}
}
