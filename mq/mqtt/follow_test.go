package mqtt_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestSubscriberEndsWithTheNewestStateAfterASnapshot(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const snapshotBytes = 256 << 10
		c, brokers := startCluster(t, func(cfg *configs.Config) {
			cfg.Cluster.Raft.SnapshotLogBytes = snapshotBytes
			cfg.Cluster.Raft.TrailingLogBytes = 0
			cfg.Cluster.Raft.SegmentBytes = 64 << 10
			cfg.Cluster.Raft.CacheBytes = 64 << 10
		})
		d := brokers[1].connect(mqtt.Options{}).subscribe("door/+", 1)
		sender := brokers[0].connect(mqtt.Options{})

		c.Cut(brokers[1].Node)
		sender.retain("door/1", "old 1")
		sender.send(mqtt.Message{Topic: "door/1", Payload: "new 1", Retain: true})
		sender.send(mqtt.Message{Topic: "door/2", Payload: "old 2", Retain: true})
		sender.publish("door/2", "new 2")
		for range 8 {
			sender.retain("ballast", string(make([]byte, snapshotBytes)))
			time.Sleep(time.Second)
		}
		c.Heal()

		require.Equal(t, []string{"old 1", "new 2", "new 1"}, d.payloads(3))
		d.expectNothing(time.Second)
	})
}
