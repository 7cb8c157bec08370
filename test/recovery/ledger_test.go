package recovery_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/sleep"
	numgen "nekoq/numgen/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/pipelines/connect"
	scheduling "nekoq/scheduling/api"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	mqtt "nekoq/test/mqttclient"
)

// account is a number that a service stores. Writing the same number again changes nothing.
type account struct {
	write func(ctx context.Context, site *harness.Cluster, n string) error
	read  func(ctx context.Context, site *harness.Cluster) (string, error)
}

var accounts = map[string]account{
	"keys": {func(ctx context.Context, s *harness.Cluster, n string) error {
		_, err := s.Client.KV().Put(ctx, "ledger", []byte(n))
		return err
	}, func(ctx context.Context, s *harness.Cluster) (string, error) {
		kv, err := s.Client.KV().Get(ctx, "ledger")
		return string(kv.Value), err
	}},
	"configuration": {func(ctx context.Context, s *harness.Cluster, n string) error {
		_, err := s.Client.Transact(ctx, client.ConfigStep("default", "ledger", "n", []byte(n)))
		return err
	}, func(ctx context.Context, s *harness.Cluster) (string, error) {
		v, err := s.Client.Conf().Get(ctx, "default", "ledger", "n")
		return string(v.Bytes), err
	}},
	"jobs": {func(ctx context.Context, s *harness.Cluster, n string) error {
		_, err := s.Client.Jobs().Set(ctx, "", "ledger", client.JobSpec{Target: client.JobTarget{Worker: &scheduling.WorkerTarget{Queue: "q" + n}}})
		return err
	}, func(ctx context.Context, s *harness.Cluster) (string, error) {
		job, err := s.Client.Jobs().Get(ctx, "", "ledger")
		if err != nil {
			return "", err
		}
		return job.Target.Worker.Queue[1:], nil
	}},
	// A pipeline moves the messages between two queues, and each is in exactly one at every moment.
	"queues and pipelines": {func(ctx context.Context, s *harness.Cluster, n string) error {
		m := client.NewMessageOf("", []byte(n))
		m.ID = n
		_, err := s.Client.MQ().Publish(ctx, "ledger-in", m)
		return err
	}, func(ctx context.Context, s *harness.Cluster) (string, error) {
		queues, err := s.Client.MQ().Queues(ctx, "ledger-")
		var sum uint64
		for _, q := range queues {
			sum += q.Groups[0].Waiting + q.Groups[0].Held
		}
		return fmt.Sprint(sum), err
	}},
	"MQTT": {func(_ context.Context, s *harness.Cluster, n string) error {
		_, err := askMQTT(s, mqtt.PubAck, func(c *mqtt.Client) error {
			return c.Publish(1, mqtt.Message{Topic: "meter/n", Payload: n, QoS: 1, Retain: true})
		})
		return err
	}, func(_ context.Context, s *harness.Cluster) (string, error) {
		return askMQTT(s, mqtt.Publish, func(c *mqtt.Client) error { return c.Subscribe(1, nil, 0, "meter/n") })
	}},
}

// askMQTT sends a packet to a random node, and returns the payload of the first packet of a type.
func askMQTT(s *harness.Cluster, want byte, send func(*mqtt.Client) error) (string, error) {
	node := s.Nodes[rand.N(len(s.Nodes))]
	conn, err := net.Dial("tcp", node.MQTT)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(wait.Timeout))
	if node.TLS != nil {
		conn = tls.Client(conn, &tls.Config{RootCAs: node.TLS.RootCAs, ServerName: node.Host()})
	}

	c, p, err := mqtt.Open(conn, mqtt.Options{ID: "ledger", User: "root", Password: node.Token})
	if err == nil {
		err = send(c)
	}
	for err == nil && p.Code < 0x80 && p.Type != want {
		p, err = c.Next()
	}
	if p.Code >= 0x80 {
		err = fmt.Errorf("MQTT reason code %#x", p.Code)
	}
	return p.Payload, err
}

// ledger raises every account, and remembers when each write began and was acknowledged.
type ledger struct {
	t        *testing.T
	accounts map[string]account

	mu           sync.Mutex
	began, acked map[string][]time.Time
	lastID       uint64
}

func newLedger(site *harness.Cluster) *ledger {
	t, ctx, mq := site.T, site.T.Context(), site.Client.MQ()
	for _, name := range []string{"ledger-in", "ledger-out"} {
		_, topicErr := mq.CreateTopic(ctx, name, client.TopicSpec{})
		_, queueErr := mq.CreateQueue(ctx, name, client.QueueSpec{})
		_, err := mq.Bind(ctx, client.Binding{Topic: name, Queue: name})
		require.NoError(t, errors.Join(topicErr, queueErr, err))
	}
	spec := pipelines.Spec{Source: pipelines.Source{Queue: "ledger-in"}, Sink: pipelines.Sink{Topic: "ledger-out"}}
	_, err := site.Client.Pipelines().Apply(ctx, "ledger", spec, client.ApplyPipelineOptions{})
	require.NoError(t, err)
	_, err = site.Client.Numgen().Create(ctx, numgen.CreateRequest{Name: "ledger", Kind: "sequence"})
	require.NoError(t, err)
	return &ledger{t: t, accounts: maps.Clone(accounts), began: map[string][]time.Time{}, acked: map[string][]time.Time{}}
}

// writeTo writes until stop is called. It repeats a failed write, also at the next site.
func (l *ledger) writeTo(site *harness.Cluster) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = connect.Run(ctx, connect.Options{Client: site.Client, Name: "runtime"}) })
	for name, a := range l.accounts {
		wg.Go(func() {
			for sleep.For(ctx, 40*time.Millisecond) {
				l.mu.Lock()
				n := len(l.acked[name]) + 1
				l.began[name] = append(l.began[name], time.Now())[:n]
				l.mu.Unlock()
				if a.write(ctx, site, strconv.Itoa(n)) == nil {
					l.mu.Lock()
					l.acked[name] = append(l.acked[name], time.Now())
					l.mu.Unlock()
				}
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	l.t.Cleanup(stop)
	return stop
}

func (l *ledger) countUntil(times map[string][]time.Time, name string, moment time.Time) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n < len(times[name]) && !times[name][n].After(moment) {
		n++
	}
	return n
}

// advance waits for more writes to every account, and takes many IDs. It returns a random moment in between.
func (l *ledger) advance(site *harness.Cluster) time.Time {
	start := time.Now()
	for name := range l.accounts {
		wait.For(l.t, "writes to "+name, func() bool { return l.countUntil(l.acked, name, time.Now()) > l.countUntil(l.acked, name, start)+20 })
	}
	l.lastID = l.takeIDs(site)
	return start.Add(rand.N(time.Since(start)))
}

func (l *ledger) takeIDs(site *harness.Cluster) (last uint64) {
	const count = 5000
	site.Eventually("IDs", func(ctx context.Context) error {
		ids, err := site.Client.Numgen().IDs(ctx, "ledger", count)
		if err == nil {
			last, err = strconv.ParseUint(ids[count-1], 10, 64)
		}
		return err
	})
	require.GreaterOrEqual(l.t, last-count, l.lastID, "an ID is issued twice")
	return last
}

// check is checkAccounts, and also requires new IDs.
func (l *ledger) check(site *harness.Cluster, from, to time.Time) {
	l.t.Helper()
	l.checkAccounts(site, from, to)
	l.takeIDs(site)
}

// checkAccounts requires every write that was acknowledged until from, and none that began after to.
func (l *ledger) checkAccounts(site *harness.Cluster, from, to time.Time) {
	l.t.Helper()
	for name, a := range l.accounts {
		var n int
		site.Eventually("reading "+name, func(ctx context.Context) error {
			text, err := a.read(ctx, site)
			n, _ = strconv.Atoi(text)
			return err
		})
		require.GreaterOrEqual(l.t, n, l.countUntil(l.acked, name, from), "%s at %s", name, from)
		require.LessOrEqual(l.t, n, l.countUntil(l.began, name, to), "%s at %s", name, to)
	}
}
