package migrate_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// currentNATS returns the nats-server of the version that NekoQ embeds.
func currentNATS(t *testing.T) string {
	path, err := buildNATS()
	require.NoError(t, err)
	return path
}

var buildNATS = sync.OnceValues(func() (string, error) {
	return process.Build(context.Background(), filepath.Dir(bin), "github.com/nats-io/nats-server/v2")
})

// olderNATS returns Debian's nats-server, or the one in TEST_NATS_SERVER.
func olderNATS(t *testing.T) string {
	return program(t, "", cmp.Or(os.Getenv("TEST_NATS_SERVER"), "/usr/sbin/nats-server"))
}

// natsSource is a nats-server, or a cluster of them.
type natsSource struct {
	t            *testing.T
	program, dir string
	addrs        []string
	url          string // of the first server
	servers      []*process.Process
}

// startNATS starts servers with JetStream and more configuration. A single server has no name, as by default.
func startNATS(t *testing.T, program string, count int, config string) *natsSource {
	s := &natsSource{t: t, program: program, dir: t.TempDir(), addrs: ports.Addrs(t, count), servers: make([]*process.Process, count)}
	s.url = "nats://" + s.addrs[0]

	routes := ports.Addrs(t, count)
	for i, addr := range s.addrs {
		text := fmt.Sprintf("listen: %q\njetstream {store_dir: \"%s/%d\"}\n%s\n", addr, s.dir, i, config)
		if count > 1 {
			text += fmt.Sprintf("server_name: s%d\ncluster {name: old, listen: %q, routes: [\"nats://%s\"]}\n",
				i, routes[i], strings.Join(routes, `", "nats://`))
		}
		s.file(fmt.Sprint(i, ".conf"), text)
		s.start(i)
	}
	return s
}

func (s *natsSource) file(name, content string) (path string) {
	path = filepath.Join(s.dir, name)
	require.NoError(s.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (s *natsSource) start(i int) {
	p, err := process.Start(s.t.TempDir(), "nats", nil, s.program, "-c", fmt.Sprintf("%s/%d.conf", s.dir, i))
	require.NoError(s.t, err)
	s.t.Cleanup(p.Kill)

	s.servers[i] = p
	command{p, s.t}.waitOutput("Server is ready")
}

func (s *natsSource) client(options ...nats.Option) natsClient {
	return connectNATS(s.t, s.url, options...)
}

func (n target) natsClient() natsClient {
	node := n.Nodes[0]
	options := []nats.Option{nats.Token(node.Token)}
	if node.TLS != nil {
		options = append(options, nats.Secure(node.TLS))
	}
	return connectNATS(n.T, node.NATS, options...)
}

// natsGate is a proxy that holds back one request of the command, and so stops it at an exact step.
type natsGate struct {
	url               string
	reached, released chan struct{}
	release           func()
	texts             []string
}

// gate returns a proxy that stops at the last of the texts, once it has seen them in that order.
func (s *natsSource) gate(texts ...string) *natsGate {
	listener := ports.Listen(s.t)
	g := &natsGate{url: "nats://" + listener.Addr().String(), reached: make(chan struct{}), released: make(chan struct{}), texts: texts}
	g.release = sync.OnceFunc(func() { close(g.released) })

	link := faultproxy.New(func(context.Context) (net.Conn, error) {
		conn, err := net.Dial("tcp", s.addrs[0])
		return gatedNATSConn{conn, g}, err
	})
	go link.Serve(listener)
	s.t.Cleanup(link.Close)
	s.t.Cleanup(g.release)
	return g
}

func (g *natsGate) await(c command) {
	select {
	case <-g.reached:
	case <-c.Done():
		c.t.Fatalf("the command ended before the gate:\n%s", c.Logs())
	}
}

type gatedNATSConn struct {
	net.Conn
	gate *natsGate
}

func (c gatedNATSConn) Write(p []byte) (int, error) {
	if g := c.gate; len(g.texts) > 0 && bytes.Contains(p, []byte(g.texts[0])) {
		if g.texts = g.texts[1:]; len(g.texts) == 0 {
			close(g.reached)
			<-g.released
		}
	}
	return c.Conn.Write(p)
}

// natsClient is a JetStream client of either side, whose helpers outlast an election.
type natsClient struct {
	jetstream.JetStream
	t *testing.T
}

func connectNATS(t *testing.T, url string, options ...nats.Option) natsClient {
	conn, err := nats.Connect(url, append(options, nats.Timeout(wait.Timeout), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(conn.Close)

	js, err := jetstream.New(conn)
	require.NoError(t, err)
	return natsClient{js, t}
}

func retryNATS[Request, Response any](c natsClient, call func(context.Context, Request) (Response, error), req Request) (resp Response) {
	c.t.Helper()
	wait.NoError(c.t, fmt.Sprintf("JetStream accepts %v", req), func() (err error) {
		resp, err = call(c.t.Context(), req)
		return err
	})
	return resp
}

// create creates a stream with messages. Its default subjects are below its name.
func (c natsClient) create(config jetstream.StreamConfig, messages int) jetstream.Stream {
	c.t.Helper()
	if config.Subjects == nil && config.Mirror == nil && config.Sources == nil {
		config.Subjects = []string{config.Name + ".>"}
	}

	s := retryNATS(c, c.CreateOrUpdateStream, config)
	for i := range messages {
		c.publish(config.Name+".a", i+1)
	}
	return s
}

// publish sends a message whose ID and content are made of the subject and a number.
func (c natsClient) publish(subject string, number int) *jetstream.PubAck {
	c.t.Helper()
	return retryNATS(c, func(ctx context.Context, id string) (*jetstream.PubAck, error) {
		return c.Publish(ctx, subject, []byte(id), jetstream.WithMsgID(id))
	}, fmt.Sprint(subject, number))
}

func (c natsClient) requireClosed(subject string) {
	c.t.Helper()
	_, err := c.Publish(wait.Context(c.t), subject, nil, jetstream.WithRetryAttempts(0))
	require.ErrorIs(c.t, err, jetstream.ErrNoStreamResponse)
}

func (c natsClient) stream(name string) jetstream.Stream { return retryNATS(c, c.Stream, name) }

func (c natsClient) streamNames() (names []string) {
	list := c.StreamNames(wait.Context(c.t))
	for name := range list.Name() {
		names = append(names, name)
	}
	require.NoError(c.t, list.Err())
	return names
}

func (c natsClient) awaitLast(stream string, sequence uint64) {
	c.t.Helper()
	last := func() uint64 { return c.stream(stream).CachedInfo().State.LastSeq }
	wait.For(c.t, stream+" catches up", func() bool { return last() >= sequence })
	require.Equal(c.t, sequence, last(), stream)
}

func (c natsClient) addConsumer(stream string, config jetstream.ConsumerConfig) {
	c.t.Helper()
	retryNATS(c, c.stream(stream).CreateOrUpdateConsumer, config)
}

func (c natsClient) consumer(stream, name string) jetstream.Consumer {
	return retryNATS(c, c.stream(stream).Consumer, name)
}

// receive takes messages, acknowledges all but some, and returns their sequences.
func (c natsClient) receive(stream, name string, count int, unacknowledged ...uint64) (sequences []uint64) {
	c.t.Helper()
	batch, err := c.consumer(stream, name).Fetch(count, jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(c.t, err)

	for m := range batch.Messages() {
		meta, err := m.Metadata()
		require.NoError(c.t, err)
		sequences = append(sequences, meta.Sequence.Stream)
		if !slices.Contains(unacknowledged, meta.Sequence.Stream) {
			require.NoError(c.t, m.DoubleAck(wait.Context(c.t)))
		}
	}
	require.NoError(c.t, batch.Error())
	return sequences
}

func (c natsClient) isAtLeast(minor int) bool {
	var got int
	_, err := fmt.Sscanf(c.Conn().ConnectedServerVersion(), "2.%d", &got)
	require.NoError(c.t, err)
	return got >= minor
}
