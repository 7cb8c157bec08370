package binary_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

const teamPassword = "a long team password"

// team is a user with an area, and with names of its own in each service.
type team struct {
	name  string
	token string
	node  *process.Nekoq
	http  *http.Client
}

// addTeam creates a team that uses one node.
func (c *cluster) addTeam(name string, n *process.Nekoq) *team {
	role := []string{"auth", "role", "set", name, "--rule=allow read,write lease"}
	for _, kind := range []string{"key", "lock", "config", "service", "job", "app"} {
		role = append(role, fmt.Sprintf("--rule=allow * %s/%s/*", kind, name))
	}
	for _, kind := range []string{"queue", "topic", "id", "telemetry"} {
		role = append(role, fmt.Sprintf("--rule=allow * %s/%s-*", kind, name))
	}

	c.MustNekoq("area", "create", name)
	c.MustNekoq(role...)
	c.write(n, "PUT", "/v1/auth/users/"+name, fmt.Sprintf(`{"password":%q,"roles":[%q]}`, teamPassword, name))
	c.MustNekoq("kv", "quota", "set", name+"/", "--bytes", "1000000")
	c.MustNekoq("mq", "topics", "create", name+"-devices")
	token := jsonField(c.T, c.MustNekoq("auth", "token", "create", "--for", name, "-o", "json"), "token")

	transport := &http.Transport{TLSClientConfig: n.TLS.Clone()}
	c.T.Cleanup(transport.CloseIdleConnections)
	return &team{name: name, token: token, node: n, http: &http.Client{Transport: transport, Timeout: wait.Timeout}}
}

// request returns a request of the team. In its path, TEAM stands for the team's name.
func (m *team) request(method, path, body string) *http.Request {
	url := m.node.URL(strings.ReplaceAll(path, "TEAM", m.name))
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	req.Header.Set("Authorization", "Bearer "+m.token)
	return req
}

// fetch sends a request, and decodes the response unless into is nil.
func (m *team) fetch(method, path, body string, into any) error {
	res, err := m.http.Do(m.request(method, path, body))
	if err != nil {
		return err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	switch {
	case err != nil:
		return err
	case res.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %d %s", method, path, res.StatusCode, text)
	case into == nil:
		return nil
	}
	return json.Unmarshal(text, into)
}

func (m *team) call(method, path, body string) error { return m.fetch(method, path, body, nil) }

// dial opens a connection to one of the node's listeners.
func (m *team) dial(address string) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", address, wait.Timeout)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(wait.Timeout))
	if m.node.TLS == nil {
		return conn, nil
	}

	config := m.node.TLS.Clone()
	config.ServerName = m.node.Host()
	return tls.Client(conn, config), nil
}

// connectMQTT connects with a password.
func (m *team) connectMQTT(user, password string) (*mqtt.Client, error) {
	conn, err := m.dial(m.node.MQTT)
	if err != nil {
		return nil, err
	}

	device, ack, err := mqtt.Open(conn, mqtt.Options{User: user, Password: password})
	if err == nil && ack.Code != 0 {
		err = fmt.Errorf("CONNACK %#x: %v", ack.Code, ack.Properties)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return device, nil
}

// subscribe connects a device that subscribes to one of the team's topics with QoS 0.
func (m *team) subscribe(topic string) (*mqtt.Client, error) {
	device, err := m.connectMQTT(m.name, teamPassword)
	if err != nil {
		return nil, err
	}

	if err = device.Subscribe(1, nil, 0, m.topic(topic)); err == nil {
		_, err = device.Next()
	}
	if err != nil {
		_ = device.Close()
		return nil, err
	}
	return device, nil
}

// retain stores a retained message in one of the team's topics.
func (m *team) retain(device *mqtt.Client, topic, payload string) error {
	if err := device.Publish(1, mqtt.Message{Topic: m.topic(topic), Payload: payload, QoS: 1, Retain: true}); err != nil {
		return err
	}

	ack, err := device.Next()
	if err == nil && ack.Code != 0 {
		return fmt.Errorf("PUBACK %#x: %v", ack.Code, ack.Properties)
	}
	return err
}

func (m *team) topic(name string) string { return m.name + "-devices/" + name }

// stored is a kind of thing that counts towards a shared limit. Each function takes the number of one of them.
type stored struct {
	create, remove func(m *team, n int) error
}

var generators = stored{
	create: func(m *team, n int) error {
		return m.call("POST", fmt.Sprintf("/v1/numgen/generators/TEAM-%d/ids", n), "{}")
	},
	remove: func(m *team, n int) error {
		return m.call("DELETE", fmt.Sprintf("/v1/numgen/generators/TEAM-%d", n), "")
	},
}

var configItems = stored{
	create: func(m *team, n int) error {
		return m.call("POST", fmt.Sprintf("/v1/warehouse/config/items/TEAM/app/k%d/publish", n), `{"content":"1"}`)
	},
	remove: func(m *team, n int) error {
		return m.call("DELETE", fmt.Sprintf("/v1/warehouse/config/items/TEAM/app/k%d", n), "")
	},
}

var instances = stored{
	create: func(m *team, n int) error {
		instance := fmt.Sprintf(`{"area":%q,"service":"web","id":"i%d","addresses":["127.0.0.1"],"port":%d}`, m.name, n, 2000+n)
		return m.call("POST", "/v1/naming/instances", `{"unhealthy_after":"10m","remove_after":"20m","instances":[`+instance+`]}`)
	},
	remove: func(m *team, n int) error {
		return m.call("DELETE", fmt.Sprintf("/v1/naming/services/web/instances/i%d?area=TEAM", n), "")
	},
}

var appPackages = stored{
	create: func(m *team, n int) error {
		path, content := m.appPackage(n)
		return m.call("PUT", path, content)
	},
	remove: func(m *team, n int) error {
		path, _ := m.appPackage(n)
		return m.call("DELETE", path, "")
	},
}

func (m *team) appPackage(n int) (path, content string) {
	content = fmt.Sprint(m.name, n, strings.Repeat("p", 16<<10))
	return fmt.Sprintf("/v1/hosts/apps/web/packages/%x?area=TEAM", sha256.Sum256([]byte(content))), content
}

// setJob defines a job that requests a URL.
func (m *team) setJob(name, url string) error {
	job := fmt.Sprintf(`{"concurrency":"allow","target":{"http":{"url":%q,"method":"GET"}}}`, url)
	return m.call("PUT", "/v1/scheduling/jobs/"+name+"?area=TEAM", job)
}

// teamLedger records the work of the teams that make no mistake.
type teamLedger struct {
	c      *cluster
	teams  []*workingTeam
	values acked
	stop   func()

	mu       sync.Mutex
	failures []error
}

// workingTeam holds a lock, and uses every service in each of its rounds.
type workingTeam struct {
	*team
	lock   *client.Lock
	rounds atomic.Int64
	lastID uint64
}

// startTeams starts the teams, spread over the nodes.
func (c *cluster) startTeams(names ...string) *teamLedger {
	t := c.T
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(target.Close)

	l := &teamLedger{c: c, values: acked{values: map[string]string{}}}
	for i, name := range names {
		m := &workingTeam{team: c.addTeam(name, c.Nodes[i%len(c.Nodes)])}
		require.NoError(t, m.call("PUT", "/v1/mq/queues/TEAM-work", "{}"))
		require.NoError(t, m.call("POST", "/v1/numgen/generators", `{"name":"`+name+`-invoices","kind":"sequence"}`))
		require.NoError(t, m.setJob("ping", target.URL))

		var err error
		m.lock, err = c.ConnectAs(m.token, m.node.Native).Locks().Hold(t.Context(), name+"/leader", name, 10*time.Second)
		require.NoError(t, err)
		l.teams = append(l.teams, m)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, m := range l.teams {
		wg.Go(func() { l.work(ctx, m) })
	}
	l.stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
	})
	t.Cleanup(l.stop)
	return l
}

func (l *teamLedger) work(ctx context.Context, m *workingTeam) {
	pace := time.NewTicker(300 * time.Millisecond)
	defer pace.Stop()

	for {
		select {
		case <-pace.C:
		case <-ctx.Done():
			return
		}

		// Each round needs new connections, as a process that starts would.
		m.http.CloseIdleConnections()
		err := errors.Join(l.writeKey(m), m.takeID(), m.createThings(), m.passMessage(), m.runJob(ctx), m.useDevice())
		if err != nil && ctx.Err() == nil {
			l.mu.Lock()
			l.failures = append(l.failures, fmt.Errorf("team %s: %w", m.name, err))
			l.mu.Unlock()
		}
		m.rounds.Add(1)
	}
}

func (l *teamLedger) writeKey(m *workingTeam) error {
	key := fmt.Sprintf("%s/w/%d", m.name, m.rounds.Load())
	if err := m.call("PUT", "/v1/warehouse/kv/"+strings.ReplaceAll(key, "/", "%2F"), key); err != nil {
		return err
	}
	l.values.add(key, key)
	return nil
}

func (m *workingTeam) takeID() error {
	var got struct{ IDs []json.Number }
	if err := m.fetch("POST", "/v1/numgen/generators/TEAM-invoices/ids", "{}", &got); err != nil {
		return err
	}

	id, err := got.IDs[0].Int64()
	if err != nil || uint64(id) <= m.lastID {
		return fmt.Errorf("the ID %s follows %d", got.IDs[0], m.lastID)
	}
	m.lastID = uint64(id)
	return nil
}

// createThings creates and removes one thing of each kind, except a package: those stop with the backlogs as a disk fills.
func (m *workingTeam) createThings() error {
	for _, kind := range []stored{generators, configItems, instances} {
		if err := kind.create(m.team, 0); err != nil {
			return err
		}
		if err := kind.remove(m.team, 0); err != nil {
			return err
		}
	}
	return nil
}

// passMessage publishes a message, receives it with a long poll, and acknowledges it.
func (m *workingTeam) passMessage() error {
	text := fmt.Sprint("round ", m.rounds.Load())
	if err := m.call("POST", "/v1/mq/queues/TEAM-work/messages", `{"messages":[{"text":"`+text+`"}]}`); err != nil {
		return err
	}

	var got struct {
		Messages []struct{ Text, Receipt string }
	}
	if err := m.fetch("POST", "/v1/mq/queues/TEAM-work/take", `{"wait":"10s"}`, &got); err != nil {
		return err
	}
	if len(got.Messages) != 1 || got.Messages[0].Text != text {
		return fmt.Errorf("published %q, and received %v", text, got.Messages)
	}

	if err := m.call("POST", "/v1/mq/queues/TEAM-work/receipts/ack", `{"receipts":["`+got.Messages[0].Receipt+`"]}`); err != nil {
		return err
	}
	// The queue is empty now, so this request has to wait.
	return m.call("POST", "/v1/mq/queues/TEAM-work/take", `{"wait":"20ms"}`)
}

func (m *workingTeam) runJob(ctx context.Context) error {
	var run struct{ Run, State string }
	if err := m.fetch("POST", "/v1/scheduling/jobs/ping/run?area=TEAM", "{}", &run); err != nil {
		return err
	}

	return process.Until(ctx, wait.Timeout/2, func(context.Context) error {
		if err := m.fetch("GET", "/v1/scheduling/runs/"+run.Run, "", &run); err != nil {
			return err
		}
		if run.State != "succeeded" {
			return fmt.Errorf("run %s is %s", run.Run, run.State)
		}
		return nil
	})
}

// useDevice logs in with a password, and receives a burst of its own messages of QoS 0.
func (m *workingTeam) useDevice() error {
	const burst = 100
	device, err := m.subscribe("state")
	if err != nil {
		return err
	}
	defer device.Close()

	for range burst {
		if err := device.Publish(0, mqtt.Message{Topic: m.topic("state"), Payload: strings.Repeat("s", 500)}); err != nil {
			return err
		}
	}
	for received := range burst {
		if _, err := device.Next(); err != nil {
			return fmt.Errorf("%d of %d messages of QoS 0 arrived: %w", received, burst, err)
		}
	}
	return nil
}

// requireWork waits until each team has made two whole rounds. None may have seen an error, or lost its lock.
func (l *teamLedger) requireWork(when string) {
	t := l.c.T
	t.Helper()

	var targets []int64
	for _, m := range l.teams {
		targets = append(targets, m.rounds.Load()+3) // the first one may have begun already
	}
	for i, m := range l.teams {
		wait.For(t, "team "+m.name+" works "+when, func() bool { return m.rounds.Load() >= targets[i] || l.failure() != nil })
	}
	require.NoError(t, l.failure(), when)

	for _, m := range l.teams {
		select {
		case <-m.lock.Done():
			require.FailNow(t, "team "+m.name+" has lost its lock "+when)
		default:
		}
	}
}

func (l *teamLedger) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.failures...)
}

// requireBalanced stops the teams. Every node must have their acknowledged keys, and each lock its first token.
func (l *teamLedger) requireBalanced() {
	t := l.c.T
	l.stop()

	for _, n := range l.c.Nodes {
		root := l.c.ConnectTo(n.Native)
		for _, m := range l.teams {
			claim, err := root.Locks().Holder(t.Context(), m.name+"/leader")
			require.NoError(t, err)
			require.EqualValues(t, m.lock.Token, claim.Token, "the lock of team %s", m.name)
		}

		values := map[string]string{}
		for kv, err := range root.KV().All(t.Context(), "") {
			require.NoError(t, err)
			values[string(kv.Key)] = string(kv.Value)
		}
		for key, value := range l.values.values {
			require.Equal(t, value, values[key], "key %s on %s", key, n.ID)
		}
	}
}
