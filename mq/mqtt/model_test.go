package mqtt_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

// Devices publish rising numbers on their own topics, while viewers subscribe, reconnect and lose their nodes.
// Each viewer checks the order of what it gets. After each round, it must have the newest state of every topic.

func TestModelWithNodeLosses(t *testing.T) {
	for _, seed := range modelSeeds(t, 1, 2) {
		virtual.Test(t, func(t *testing.T) {
			cluster, brokers := startCluster(t)
			m := newModel(t, seed, brokers)
			for round := range 12 {
				if round%4 == 1 {
					m.playRound(func() { m.loseNode(cluster) })
				} else {
					m.playRound(func() {})
				}
				time.Sleep(2 * modelExpiry * time.Second)
				m.requireRetained()
			}

			time.Sleep(35 * time.Second) // for the last wills
			m.requireRetained()
		})
	}
}

// Only on the real clock do nodes have NATS, so that messages switch between its path and the log's.
func TestModelWithNATS(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t))
	m := newModel(t, modelSeeds(t, 1)[0], brokers)
	for range 12 {
		m.playRound(func() {})
	}
}

func modelSeeds(t *testing.T, fixed ...uint64) []uint64 {
	text := os.Getenv("NEKOQ_SEED")
	if text == "" {
		return fixed
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, "NEKOQ_SEED")
	return []uint64{seed}
}

const (
	topicsPerSensor = 8
	modelExpiry     = 1 // seconds
)

type model struct {
	t       *testing.T
	rand    *rand.Rand
	brokers []*broker
	sensors []*sensor
	viewers []*viewer
}

func newModel(t *testing.T, seed uint64, brokers []*broker) *model {
	t.Logf("NEKOQ_SEED=%d", seed)
	m := &model{t: t, rand: rand.New(rand.NewPCG(seed, 0)), brokers: brokers}
	for i := range 3 {
		m.sensors = append(m.sensors, &sensor{name: fmt.Sprint("sensor", i), retained: map[string]modelValue{}})
	}
	for i := range 6 {
		m.viewers = append(m.viewers, &viewer{t: t, name: fmt.Sprint("viewer", i), qos: byte(i % 3), resumes: i >= 4})
	}

	t.Cleanup(func() {
		for _, v := range m.viewers {
			v.close()
		}
	})
	return m
}

func (m *model) anyBroker() *broker { return m.brokers[m.rand.IntN(len(m.brokers))] }

// playRound runs a fault in the middle of the traffic, and waits for the newest states.
func (m *model) playRound(fault func()) {
	m.reconnect()
	for range 6 {
		for _, s := range m.sensors {
			s.sendBurst(m.rand)
		}
		m.viewers[m.rand.IntN(len(m.viewers))].connect(m.anyBroker(), m.rand)
	}
	fault()

	m.reconnect()
	for _, s := range m.sensors {
		s.settle()
	}
	for _, v := range m.viewers {
		wait.NoError(m.t, "the newest states", func() error { return v.checkNewest(m.lastingStates()) })
	}

	// It leaves without a word, so its will follows.
	s := m.sensors[m.rand.IntN(len(m.sensors))]
	require.NoError(m.t, s.conn.Close())
	for _, v := range m.viewers {
		wait.For(m.t, "the will", func() bool { return v.statusOf(s.name) == "offline" })
	}
	s.connect(m.anyBroker())
}

// reconnect connects the clients that have no node.
func (m *model) reconnect() {
	for _, s := range m.sensors {
		if s.node == nil {
			s.connect(m.anyBroker())
		}
	}
	for _, v := range m.viewers {
		if v.node == nil {
			v.connect(m.anyBroker(), m.rand)
		}
	}
}

func (m *model) loseNode(cluster *nodes.Cluster) {
	victim := m.anyBroker()
	victim.Kill()
	time.Sleep(5 * time.Second)
	victim.Start()
	cluster.WaitReady()

	for _, s := range m.sensors {
		if s.node == victim {
			s.node = nil
		}
	}
	for _, v := range m.viewers {
		if v.node == victim {
			v.node = nil
		}
	}
}

// lastingStates returns the numbers of the retained messages that do not expire.
func (m *model) lastingStates() map[string]int {
	states := map[string]int{}
	for _, s := range m.sensors {
		for topic, value := range s.retained {
			if !value.expires {
				states[topic] = value.number
			}
		}
	}
	return states
}

// requireRetained checks what a new subscriber gets once the other messages have expired, and that no will was late.
func (m *model) requireRetained() {
	fresh := &viewer{t: m.t, name: "fresh"}
	fresh.connect(m.anyBroker(), m.rand)
	time.Sleep(time.Second)
	fresh.close()
	require.Equal(m.t, m.lastingStates(), fresh.states)

	for _, v := range append([]*viewer{fresh}, m.viewers...) {
		for _, s := range m.sensors {
			require.Equal(m.t, "online", v.statusOf(s.name), "%s at %s", s.name, v.name)
		}
	}
}

// modelValue is the payload of a message.
type modelValue struct {
	number              int
	isRetained, expires bool
}

// sensor is a publisher without a client ID.
type sensor struct {
	name     string
	node     *broker
	conn     *device
	count    int
	pending  int // publishes that await their acknowledgement
	retained map[string]modelValue
}

// connect repeats the states, unless all were confirmed.
func (s *sensor) connect(b *broker) {
	isUnsure := s.node == nil
	s.node = b
	s.pending = 0
	s.conn = b.connect(withStatus("status/" + s.name))
	s.conn.retain("status/"+s.name, "online")

	if isUnsure {
		for topic := range topicsPerSensor {
			s.send(topic, 1, modelValue{isRetained: true})
		}
	}
}

func (s *sensor) sendBurst(r *rand.Rand) {
	for range r.IntN(30) {
		qos := byte(max(0, r.IntN(5)-2))
		s.send(r.IntN(topicsPerSensor), qos, modelValue{isRetained: r.IntN(2) == 0, expires: r.IntN(8) == 0})
	}
}

func (s *sensor) send(topic int, qos byte, v modelValue) {
	s.count++
	v.number = s.count
	m := mqtt.Message{Topic: fmt.Sprint("site/", s.name, "/", topic), Payload: fmt.Sprint(v.number, v.isRetained), QoS: qos, Retain: v.isRetained}
	if v.expires {
		m.Properties = mqtt.Properties{{ID: mqtt.MessageExpiry, Number: modelExpiry}}
	}

	s.conn.send(m)
	if qos > 0 {
		s.pending++
	}
	if v.isRetained {
		s.retained[m.Topic] = v
	}
}

// settle waits until the node has handled all messages.
func (s *sensor) settle() {
	t := s.conn.t
	s.conn.send(mqtt.Message{Topic: "settled", QoS: 1})
	s.pending++

	require.NoError(t, s.conn.SetReadDeadline(time.Now().Add(wait.Timeout)))
	for s.pending > 0 {
		p, err := s.conn.Next()
		require.NoError(t, err)
		require.Zero(t, p.Code, reasonIn(p))
		if p.Type == mqtt.PubRec {
			require.NoError(t, s.conn.Ack(mqtt.PubRel, p.ID, 0))
		} else {
			s.pending--
		}
	}
}

// viewer subscribes to all topics with each connection.
type viewer struct {
	t       *testing.T
	name    string
	qos     byte
	resumes bool // its session, whose queued messages precede the retained ones

	node    *broker
	conn    *device
	reading sync.WaitGroup

	// What this connection has got, by topic.
	mu       sync.Mutex
	latest   map[string]int
	states   map[string]int // of the messages that were published as retained
	statuses map[string]string
}

func (v *viewer) connect(b *broker, r *rand.Rand) {
	v.close()
	v.latest = map[string]int{}
	v.states = map[string]int{}
	v.statuses = map[string]string{}

	o := mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 2 << r.IntN(6)}}}
	if v.resumes {
		o = lasting(v.name, o)
	}
	v.node = b
	v.conn = b.connect(o)
	require.NoError(v.t, v.conn.Subscribe(1, nil, v.qos, "site/+/+", "status/+"))
	v.reading.Go(v.read)
}

func (v *viewer) close() {
	if v.conn != nil {
		_ = v.conn.Close()
		v.reading.Wait()
	}
}

func (v *viewer) read() {
	for {
		p, err := v.conn.Next()
		if err != nil {
			return
		}
		if p.Type == mqtt.Publish {
			v.record(p.Message)
		}

		switch {
		case p.Type == mqtt.PubRel:
			_ = v.conn.Ack(mqtt.PubComp, p.ID, 0)
		case p.QoS == 2:
			_ = v.conn.Ack(mqtt.PubRec, p.ID, 0)
		case p.QoS == 1:
			_ = v.conn.Ack(mqtt.PubAck, p.ID, 0)
		}
	}
}

func (v *viewer) record(m mqtt.Message) {
	v.mu.Lock()
	defer v.mu.Unlock()

	var value modelValue
	if _, err := fmt.Sscan(m.Payload, &value.number, &value.isRetained); err != nil {
		v.statuses[m.Topic] = m.Payload
		return
	}

	isInOrder := value.number > v.latest[m.Topic]
	if m.Retain && v.resumes { // it has asked for the state again
		isInOrder = value.number >= v.states[m.Topic]
	}
	if !isInOrder {
		v.t.Errorf("%s got %+v after the number %d", v.name, m, v.latest[m.Topic])
	}

	v.latest[m.Topic] = max(v.latest[m.Topic], value.number)
	if value.isRetained {
		v.states[m.Topic] = value.number
	}
}

func (v *viewer) checkNewest(want map[string]int) error {
	v.mu.Lock()
	defer v.mu.Unlock()

	for topic, number := range want {
		if v.states[topic] != number {
			return fmt.Errorf("%s has the state %d of %s, not %d", v.name, v.states[topic], topic, number)
		}
	}
	return nil
}

func (v *viewer) statusOf(sensor string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.statuses["status/"+sensor]
}
