package broker

import (
	"context"
	"net"
	"path/filepath"

	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/capture"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/mqttimport"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/mqttlink"
)

// ForMQTT returns what package mqtt needs of the broker.
func (d *Door) ForMQTT() mqttlink.Broker { return mqttLink{d, &capture.Index{Running: d.running}} }

type mqttLink struct {
	door    *Door
	streams *capture.Index
}

func (l mqttLink) InProcessConn() (net.Conn, error) { return l.door.Dial(context.Background()) }

func (l mqttLink) Login() nats.Option { return nats.UserInfo(embedded.InternalUser, l.door.secret) }

func (l mqttLink) AwaitHold(ctx context.Context, subject string) {
	l.door.access.CatchUp()
	l.door.holds.Wait(ctx.Done(), []byte(subject))
}

func (l mqttLink) StreamOf(subject string) string { return l.streams.StreamOf(subject) }

func (l mqttLink) Resend(stream string, m *nats.Msg) error {
	if b := l.door.running.CurrentBridge(); b != nil && l.door.logs.IsExternal(stream) {
		b.Forward(m)
		return nil
	}
	return capture.Resend(l.door.running.CurrentInstance(), m)
}

func (l mqttLink) Attach(listener mqttlink.Listener) { l.door.listener.AttachMQTT(listener) }

func (p *parts) newMQTTImporter(ctx context.Context) *mqttimport.Importer {
	return mqttimport.New(mqttimport.Deps{
		Ctx: ctx, Service: p.deps.Service, Clock: p.deps.Clock, Log: p.deps.Logger,
		HasListener: p.deps.MQTT.Listen != "" && !p.deps.InProcess, HeadersOf: protocol.HeadersOf, IsRejection: bridge.IsRejection,
		Current: p.serverForImport,
		HasUnmoved: func() bool {
			return p.supervisor.wasClustered() && natsserver.HasStore(filepath.Join(p.deps.Folder, custody.StandaloneDir))
		},
	})
}

// serverForImport returns nil while no server runs.
func (p *parts) serverForImport() *mqttimport.Server {
	b := p.running.CurrentBridge()
	if b == nil {
		return nil
	}
	return &mqttimport.Server{
		Server: b.Server, JetStream: b.JetStream, Ctx: b.Context(), Importer: p.mqttImport,
		IsMoving: func() bool { return embedded.IsAnnounced(b.Server, embedded.MovingMQTT) },
	}
}
