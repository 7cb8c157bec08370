package mqtt_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/autopaho"
	paho5 "github.com/eclipse/paho.golang/paho"
	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/stretchr/testify/require"

	"nekoq/internal/proctree"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	mqtt "nekoq/test/mqttclient"
)

const python = "/usr/bin/python3" // the interpreter that sees Debian's packages

// run runs a program, which is killed if it hangs, and returns its output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout)
	defer cancel()

	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &output, &output, append(os.Environ(), env...)
	require.NoError(t, proctree.Run(cmd, 0), &output)
	return output.String()
}

// route is the URLs of the node to which a test publishes, and of the one on which it subscribes.
type route struct{ publisher, subscriber *url.URL }

// deployment is what the clients need to reach a LocalSwitch or a cluster.
type deployment struct {
	tcp, webSocket route
	caFile         string
	tls            *tls.Config
}

func TestClients(t *testing.T) {
	slow.Test(t, "needs Paho, Mosquitto and its clients, Node.js and a C compiler")
	t.Parallel()
	nodeDir := t.TempDir()
	run(t, nil, "cp", "testdata/node/package.json", "testdata/node/package-lock.json", "testdata/node/client.js", nodeDir)
	run(t, nil, "npm", "ci", "--prefix", nodeDir, "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")

	t.Run("LocalSwitch", func(t *testing.T) {
		t.Parallel()
		n := harness.StartLocalSwitch(t, bin, process.WithMQTT).Nodes[0]
		tcp, webSocket := &url.URL{Scheme: "mqtt", Host: n.MQTT}, &url.URL{Scheme: "ws", Host: n.WebSocket}
		deployment{tcp: route{tcp, tcp}, webSocket: route{webSocket, webSocket}}.runClients(t, nodeDir)

		t.Run("Paho for C", func(t *testing.T) {
			client := filepath.Join(t.TempDir(), "client")
			run(t, nil, "cc", "-std=c11", "-Wall", "-Wextra", "-Wpedantic", "-Werror", "-o", client, "testdata/c/client.c", "-lpaho-mqtt3c")
			run(t, nil, client, "tcp://"+n.MQTT)
			run(t, nil, client, "ws://"+n.WebSocket)
		})
		t.Run("mosquitto_rr", func(t *testing.T) { testRequest(&broker{t: t, addr: n.MQTT}) })
		t.Run("bridge", func(t *testing.T) { testBridge(&broker{t: t, addr: n.MQTT}, "default", "") })
		t.Run("bridge of MQTT 5", func(t *testing.T) {
			testBridge(&broker{t: t, addr: n.MQTT}, "mqtt5", "bridge_protocol_version mqttv50\n")
		})
	})

	t.Run("secure cluster", func(t *testing.T) {
		t.Parallel()
		startSecureCluster(t).runClients(t, nodeDir)
	})
}

// startSecureCluster lets publishers log in with a password, and subscribers with a token on another node.
func startSecureCluster(t *testing.T) deployment {
	c := harness.StartCluster(t, bin, process.StableLeader(process.WithMQTT)...)
	const password = "a-long-passphrase-for-the-fleet"
	c.MustNekoq("mq", "topics", "create", "fleet")
	c.MustNekoq("auth", "role", "set", "fleet", "--rule", "allow read,write topic/fleet")
	c.MustNekoq("auth", "user", "set", "fleet", "--role", "fleet", "--password", password)
	token := strings.TrimSpace(c.MustNekoq("auth", "token", "create", "--for", "fleet"))

	first, second := c.Nodes[1], c.Nodes[2]
	urls := func(scheme, publisher, subscriber string) route {
		return route{
			&url.URL{Scheme: scheme, User: url.UserPassword("fleet", password), Host: publisher},
			&url.URL{Scheme: scheme, User: url.UserPassword("fleet", token), Host: subscriber},
		}
	}
	d := deployment{urls("mqtts", first.MQTT, second.MQTT), urls("wss", first.WebSocket, second.WebSocket), c.CAFile, first.TLS}

	for _, u := range []*url.URL{d.tcp.publisher, d.tcp.subscriber} {
		wait.NoError(t, "the node accepts the login", func() error {
			client := d.newPaho(u)
			defer client.Disconnect(0)
			return await(t, client.Connect())
		})
	}
	return d
}

func (d deployment) runClients(t *testing.T, nodeDir string) {
	var urls []string
	for name, r := range map[string]route{"TCP": d.tcp, "WebSocket": d.webSocket} {
		urls = append(urls, r.publisher.String(), r.subscriber.String())
		t.Run("Paho for Python/"+name, func(t *testing.T) {
			run(t, []string{"SSL_CERT_FILE=" + d.caFile}, python, "testdata/python/paho_client.py", r.publisher.String(), r.subscriber.String())
		})
		t.Run("paho.mqtt.golang/"+name, func(t *testing.T) { d.testPaho(t, r) })
		t.Run("paho.golang/"+name, func(t *testing.T) { d.testAutopaho(t, r) })
	}

	t.Run("MQTT.js", func(t *testing.T) {
		run(t, []string{"NODE_EXTRA_CA_CERTS=" + d.caFile}, "node", append([]string{filepath.Join(nodeDir, "client.js")}, urls...)...)
	})
	t.Run("mosquitto_pub and mosquitto_sub", d.testMosquittoClients)
}

func (d deployment) newPaho(u *url.URL) paho.Client {
	return paho.NewClient(paho.NewClientOptions().AddBroker(u.String()).SetTLSConfig(d.tls.Clone()))
}

func await(t *testing.T, token paho.Token) error {
	wait.Receive(t, "the server responds", token.Done())
	return token.Error()
}

func (d deployment) testPaho(t *testing.T, r route) {
	publisher, subscriber := d.newPaho(r.publisher), d.newPaho(r.subscriber)
	for _, client := range []paho.Client{publisher, subscriber} {
		require.NoError(t, await(t, client.Connect()))
		defer client.Disconnect(0)
	}

	const count = 300 // more than the server sends without an acknowledgement
	topic, messages := "fleet/go/"+rand.Text(), make(chan paho.Message, count)
	require.NoError(t, await(t, subscriber.Subscribe(topic, 2, func(_ paho.Client, m paho.Message) { messages <- m })))

	var tokens []paho.Token
	for i := range count {
		tokens = append(tokens, publisher.Publish(topic, 2, false /* retained */, fmt.Sprint(i)))
	}
	for i, token := range tokens {
		require.NoError(t, await(t, token))
		require.Equal(t, fmt.Sprint(i), string(wait.Receive(t, "a message", messages).Payload()))
	}
}

func (d deployment) connectAutopaho(t *testing.T, u *url.URL) (*autopaho.ConnectionManager, <-chan *paho5.Publish) {
	password, _ := u.User.Password()
	client, err := autopaho.NewConnection(t.Context(), autopaho.ClientConfig{
		ServerUrls: []*url.URL{{Scheme: u.Scheme, Host: u.Host}}, TlsCfg: d.tls.Clone(),
		ConnectUsername: u.User.Username(), ConnectPassword: []byte(password),
		ClientConfig: paho5.ClientConfig{PacketTimeout: wait.Timeout},
	})
	require.NoError(t, err)
	require.NoError(t, client.AwaitConnection(wait.Context(t)))

	messages := make(chan *paho5.Publish, 1)
	client.AddOnPublishReceived(func(r autopaho.PublishReceived) (bool, error) {
		messages <- r.Packet
		return true, nil
	})
	return client, messages
}

func (d deployment) testAutopaho(t *testing.T, r route) {
	ctx, topic := wait.Context(t), "fleet/go/"+rand.Text()
	publisher, _ := d.connectAutopaho(t, r.publisher)
	subscriber, messages := d.connectAutopaho(t, r.subscriber)
	_, err := subscriber.Subscribe(ctx, &paho5.Subscribe{
		Subscriptions: []paho5.SubscribeOptions{{Topic: topic, QoS: 2}}, Properties: &paho5.SubscribeProperties{SubscriptionIdentifier: new(7)},
	})
	require.NoError(t, err)

	properties := paho5.PublishProperties{ResponseTopic: "replies", CorrelationData: []byte{0, 1}, User: paho5.UserProperties{{Key: "unit", Value: "°C"}}}
	want := properties
	want.SubscriptionIdentifier = new(7)
	for _, qos := range []byte{1, 2} {
		_, err := publisher.Publish(ctx, &paho5.Publish{Topic: topic, QoS: qos, Payload: []byte("21"), Properties: &properties})
		require.NoError(t, err)

		m := wait.Receive(t, "a message", messages)
		require.Equal(t, qos, m.QoS)
		require.Equal(t, &want, m.Properties)
	}
}

func (d deployment) testMosquittoClients(t *testing.T) {
	for _, version := range []string{"311", "5"} {
		topic := "fleet/shell/" + version
		command := func(name string, u *url.URL, args ...string) string {
			if d.caFile != "" {
				args = append(args, "--cafile", d.caFile)
			}
			return run(t, nil, name, append(args, "-L", u.String()+"/"+topic, "-V", version, "-q", "1")...)
		}

		command("mosquitto_sub", d.tcp.subscriber, "-c", "-i", topic, "-E")
		command("mosquitto_pub", d.tcp.publisher, "-m", "while away")
		require.Equal(t, "while away\n", command("mosquitto_sub", d.tcp.subscriber, "-c", "-i", topic, "-C", "1"))

		command("mosquitto_pub", d.tcp.publisher, "-r", "-m", "kept")
		require.Equal(t, "1 kept\n", command("mosquitto_sub", d.tcp.subscriber, "-C", "1", "-F", "%r %p"))
	}
}

func testRequest(b *broker) {
	responder := b.subscriber("requests", 0)
	go func() {
		request, _ := responder.Next() // mosquitto_rr shows a failure
		_ = responder.Publish(0, message(request.Properties.Get(mqtt.ResponseTopic).Value, "re: "+request.Payload, 0))
	}()

	require.Equal(b.t, "re: ping\n", run(b.t, nil, "mosquitto_rr", "-L", "mqtt://"+b.addr+"/requests", "-e", "responses", "-m", "ping"))
}
