package broker

import (
	"context"
	"net"
	"path/filepath"

	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/legacymqtt"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/mqttlink"
)

// ForMQTT returns what package mqtt needs of the broker.
func (d *Door) ForMQTT() mqttlink.Broker { return mqttLink{d} }

type mqttLink struct{ door *Door }

func (l mqttLink) InProcessConn() (net.Conn, error) { return l.door.Dial(context.Background()) }

func (l mqttLink) Login() nats.Option { return nats.UserInfo(embedded.InternalUser, l.door.secret) }

func (l mqttLink) AwaitHold(ctx context.Context, subject string) {
	l.door.access.CatchUp()
	l.door.holds.Wait(ctx.Done(), []byte(subject))
}

func (l mqttLink) Attach(listener mqttlink.Listener) { l.door.listener.AttachMQTT(listener) }

func (l mqttLink) ServeLegacy(conn net.Conn) { l.door.legacy.Serve(conn) }

func (d *Door) newLegacyMQTT(ctx context.Context) *legacymqtt.Hooks {
	return legacymqtt.New(legacymqtt.Deps{
		Ctx: ctx, Service: d.deps.Service, Auth: d.deps.Auth, Clock: d.deps.Clock, Log: d.deps.Logger,
		HasListener: d.deps.MQTT.Listen != "" && !d.deps.InProcess, MaxPacketBytes: d.maxMessageBytes(),
		IsEnforced: d.access.IsEnforced, HeadersOf: protocol.HeadersOf, IsRejection: bridge.IsRejection,
		Current: func() *legacymqtt.Server {
			if b := d.running.CurrentBridge(); b != nil {
				return b.LegacyServer()
			}
			return nil
		},
		HasUnmoved: func() bool {
			return d.supervisor.wasClustered() && natsserver.HasStore(filepath.Join(d.deps.Folder, custody.StandaloneDir))
		},
		Replicas:   func() int { return replicasFor(d.deps.Cluster) },
		AwaitHolds: func() { d.holds.Wait(ctx.Done(), []byte(">")) },
	})
}
