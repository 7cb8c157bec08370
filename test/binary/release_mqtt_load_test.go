package binary_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/sleep"
	"nekoq/services/state"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

func TestMQTTInARollingUpgradeOfVersion3(t *testing.T) {
	t.Parallel()
	c := startMQTTVersion3(t, 3)
	first, last := c.Nodes[0], c.Nodes[2]
	c.queues().route("load", client.TopicSpec{}, client.QueueSpec{}, "")
	persistent := func(id string) mqtt.Options { return mqtt.Options{ID: id, Resume: true, Password: first.Token} }

	for _, id := range []string{"absent", "online"} {
		d := connectDevice(t, first, persistent(id))
		d.subscribe(1, "load/#")
		d.disconnect()
	}
	writer := connectDevice(t, last, mqtt.Options{ID: "writer", Password: first.Token})
	writer.publish(mqtt.Message{Topic: "load/old", Payload: "old", QoS: 1, Retain: true})

	// This subscription is younger than a message that the stream keeps, and has acknowledged nothing.
	keeper := connectDevice(t, first, persistent("keeper"))
	keeper.subscribe(1, "news")
	keeper.disconnect()
	writer.publish(mqtt.Message{Topic: "news", Payload: "before", QoS: 1})
	late := connectDevice(t, first, persistent("late"))
	late.subscribe(1, "news")
	writer.publish(mqtt.Message{Topic: "news", Payload: "after", QoS: 1})
	late.expect(mqtt.Publish)
	late.disconnect()

	load := startMQTTLoad(c)
	for _, n := range c.Nodes[:2] {
		load.awaitProgress()
		load.upgrade(n)
	}
	load.awaitProgress()
	_, ack, err := dialDevice(first, mqtt.Options{Version: 5, ID: "modern", Password: first.Token})
	require.True(t, err != nil || ack.Code != 0, "MQTT 5 is refused while a node of the release is a member")

	// A node fails between the rise of the version and the end of the import.
	load.upgrade(last)
	c.awaitClusterVersion(state.MaxClusterVersion)
	c.Nodes[1].Kill()
	connectDevice(t, last, mqtt.Options{Version: 5, ID: "modern", Password: first.Token})
	c.Restart(c.Nodes[1])
	load.awaitProgress()

	acknowledged, retained := load.finish()
	load.awaitReceived("online", acknowledged)
	load.subscribe("absent")
	load.awaitReceived("absent", acknowledged)
	connectDevice(t, last, persistent("late")).requireNext("news=after qos=1")
	require.ElementsMatch(t, append(retained, "load/old=old qos=1"), c.retainedMQTT())

	c.awaitMQTTStreams(first)
	require.Subset(t, c.queues().drain("load", len(acknowledged)), acknowledged)
	c.RequireEqualHashes()
}

// mqttLoad is publishers and persistent subscribers that go to the next node when their connection fails.
type mqttLoad struct {
	c   *cluster
	ctx context.Context

	running, publishing sync.WaitGroup
	finishing           atomic.Bool
	acknowledged        [2]atomic.Int64 // how many messages of the publishers with QoS 1 and 2
	received            sync.Map        // client ID and payload
	upgraded            sync.Map        // nodes
}

func startMQTTLoad(c *cluster) *mqttLoad {
	l := &mqttLoad{c: c, ctx: c.T.Context()}
	c.T.Cleanup(l.running.Wait)

	l.subscribe("online")
	for i := range l.acknowledged {
		l.publishing.Add(1)
		l.running.Go(func() {
			defer l.publishing.Done()
			l.publish(i)
		})
	}
	return l
}

func (l *mqttLoad) upgrade(n *process.Nekoq) {
	l.c.upgrade(n)
	l.upgraded.Store(n, true)
}

// reconnect calls use with new connections until it returns nil.
func (l *mqttLoad) reconnect(id string, use func(conn *mqtt.Client, isUpgraded bool) error) {
	for i := 0; sleep.For(l.ctx, 100*time.Millisecond); i++ {
		n := l.c.Nodes[i%len(l.c.Nodes)]
		_, isUpgraded := l.upgraded.Load(n)
		conn, ack, err := dialDevice(n, mqtt.Options{ID: id, Resume: true, Password: n.Token})
		if err != nil || ack.Code != 0 {
			continue
		}

		stop := context.AfterFunc(l.ctx, func() { _ = conn.Close() })
		err = use(conn, isUpgraded)
		stop()
		_ = conn.Close()
		if err == nil {
			return
		}
	}
}

func (l *mqttLoad) subscribe(id string) {
	l.running.Go(func() {
		l.reconnect(id, func(conn *mqtt.Client, _ bool) error {
			for {
				p, err := conn.Next()
				if err != nil {
					return err
				}
				l.received.Store([2]string{id, p.Payload}, true)
				_ = respond(conn, p) // the next read fails too
			}
		})
	})
}

func loadMessage(publisher int, number int64) mqtt.Message {
	return mqtt.Message{Topic: "load/" + strconv.Itoa(publisher), Payload: fmt.Sprint(publisher, "-", number), QoS: byte(publisher + 1), Retain: true}
}

// publish sends one message at a time. After a reconnect, it repeats its last packet.
//
// A node of the release may lose a message whose PUBREL it does not answer (docs/reference/upgrade-older.md), so that one is published again.
func (l *mqttLoad) publish(publisher int) {
	count, isReceived, isDoubtful := &l.acknowledged[publisher], false, false
	l.reconnect(fmt.Sprint("publisher.", publisher), func(conn *mqtt.Client, isUpgraded bool) error {
		for {
			id := uint16(count.Load()%60_000 + 1)
			if isReceived {
				_ = conn.Ack(mqtt.PubRel, id, 0) // the read fails too
			} else {
				_ = conn.Publish(id, loadMessage(publisher, count.Load()))
			}
			p, err := conn.Next()
			if err != nil {
				isDoubtful = isDoubtful || (isReceived && !isUpgraded)
				return err
			}

			isReceived = p.Type == mqtt.PubRec
			if isReceived {
				continue
			}
			if isDoubtful {
				isDoubtful = false
				continue
			}
			count.Add(1)
			if l.finishing.Load() || !sleep.For(l.ctx, 50*time.Millisecond) {
				return nil
			}
		}
	})
}

func (l *mqttLoad) awaitProgress() {
	for i := range l.acknowledged {
		before := l.acknowledged[i].Load()
		wait.For(l.c.T, "messages are acknowledged", func() bool { return l.acknowledged[i].Load() > before+5 })
	}
}

// finish stops the publishers. It returns all their payloads, and describes their last messages.
func (l *mqttLoad) finish() (payloads, last []string) {
	l.finishing.Store(true)
	l.publishing.Wait()

	for i := range l.acknowledged {
		count := l.acknowledged[i].Load()
		for number := range count {
			payloads = append(payloads, loadMessage(i, number).Payload)
		}
		last = append(last, describeMessage(loadMessage(i, count-1)))
	}
	l.c.T.Logf("%d messages were acknowledged", len(payloads))
	return payloads, last
}

func (l *mqttLoad) awaitReceived(id string, payloads []string) {
	wait.NoError(l.c.T, id+" has every message", func() error {
		for _, payload := range payloads {
			if _, ok := l.received.Load([2]string{id, payload}); !ok {
				return fmt.Errorf("it lacks %s", payload)
			}
		}
		return nil
	})
}
