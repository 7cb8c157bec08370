package mqtt_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestLimitsOfTheDefaultVirtualHost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const quotaExceeded = byte(0x97)
		b := startBroker(t)
		b.makeQueue("orders", "mail", api.QueueSpec{})
		limits := api.VirtualHostSpec{MaxBytes: new(int64(1500)), MaxConnections: new(int64(1))}
		call(b, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: "/", VirtualHostSpec: limits, IfRevision: new(uint64)})

		b.connect(mqtt.Options{ID: "only"})
		require.Equal(t, quotaExceeded, b.try(mqtt.Options{}).connAck.Code)
		d := b.connect(mqtt.Options{ID: "only"})

		payload := strings.Repeat("x", 1000)
		require.Zero(t, d.publish("orders/new", payload))
		require.Equal(t, quotaExceeded, d.publish("orders/new", payload))

		d.leave()
		b.connect(mqtt.Options{ID: "next"})
	})
}
