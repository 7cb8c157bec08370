package amqp_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp"
	"nekoq/mq/amqp/internal/frame"
	maintenance "nekoq/services/maintenance/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestOnlyAServedLocalSwitchTakesTheDefaultPort(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		served := func(n *nodes.Node) { n.Deps.Loaded = &configs.Loaded{Config: n.Config} }
		cluster := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: served})
		require.Nil(t, cluster.Nodes[0].App.AMQPAddr())

		b := startBroker(t, func(cfg *configs.Config) { cfg.AMQP.Listen = amqp.Auto })
		require.Nil(t, b.App.AMQPAddr(), "an embedded node")
		b.Stop()

		served(b.Node)
		require.Equal(t, "127.0.0.1:5672", b.Start().App.AMQPAddr().String())
		b.Stop()

		other, err := loopback.For(t).Listen("127.0.0.1:5672")
		require.NoError(t, err)
		defer other.Close()
		b.Deps.Log = &log
		require.Nil(t, b.Start().WaitReady().App.AMQPAddr())
		require.Empty(t, b.clients())
		b.Stop()
		require.Contains(t, log.String(), "127.0.0.1:5672 is in use")

		b.Config.AMQP.Listen = "127.0.0.1:5672"
		require.Error(t, b.TryStart(), "an explicit address must be free")
	})
}

func TestMaintenanceRejectsOnlyNewConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := brokerOn(t, startCluster(t).Nodes[0])
		setMaintenance := func(on bool) {
			call(b, &maintenance.Set, &maintenance.SetRequest{ID: b.Config.Node.ID, On: on})
			time.Sleep(15 * time.Second) // longer than the listener's lease
		}
		ch := b.channel()

		setMaintenance(true)
		r := b.rawSocket().logIn(b.login())
		expect[*frame.ConnectionTune](r)
		r.send(0, &frame.ConnectionTuneOk{}, &frame.ConnectionOpen{VirtualHost: "/"})
		r.expectClose(frame.ConnectionForced, "is in maintenance")
		declareQueue(t, ch, "work", nil)
		publishBodies(t, ch, "", "work", "a")

		setMaintenance(false)
		require.Equal(t, []string{"a"}, drainQueue(t, b.channel(), "work"))
	})
}
