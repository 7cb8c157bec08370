package server

import (
	"context"
	"time"

	"nekoq/mq"
	"nekoq/mq/amqp"
	"nekoq/mq/amqp/management"
	"nekoq/services/doors/tlsdoor"
)

const compManagement = "amqp-management"

func (w mqWiring) managementListener() listener {
	return listener{
		name: compManagement, setting: "mq.amqp.management.listen",
		start: w.startManagement, needsPort: true, finishLimit: finishLimit{timeout: management.DrainTimeout},
	}
}

func (w mqWiring) startManagement(context.Context) (runningListener, error) {
	return management.Start(management.Deps{
		Service: instance[*mq.Service](w.node), Replica: w.replica, Gate: w.newGate(), Operations: w.catalog.operations(),
		Door: w.inbound.Door(compAMQP), Admit: w.admitListener,
		Auth: w.auth, Identify: w.access.Identify, ByCertificate: w.authn.ByCertificate,
		Node: w.managementNode(), Peers: w.cluster, ClusterID: w.clusterName, Status: w.system.Cluster.Status,
		Version: version, Logger: w.log, Metrics: w.metrics,
	}, w.cfg.Management)
}

func (w mqWiring) clusterName() string {
	if w.isCluster() {
		return w.peers.ClusterID()
	}
	return w.cfg.Node.ID
}

func (w mqWiring) managementNode() management.Node {
	return management.Node{
		Uptime: func() time.Duration { return w.clock.Now().Sub(w.started) }, Ports: w.rabbitPorts,
		AMQP: func() *amqp.Listener { return instance[*amqp.Listener](w.node) }, Sockets: w.inbound.Descriptors,
	}
}

// rabbitPorts returns the addresses of the listeners that RabbitMQ has too, under its names for their protocols.
func (w mqWiring) rabbitPorts() map[string]string {
	ports := map[string]string{}
	add := func(listener, door, plain, secure string) {
		addr := w.catalog.addr(listener)
		mode := w.certs.TLS.Mode(door)
		if addr != nil && mode != tlsdoor.Required {
			ports[plain] = addr.String()
		}
		if addr != nil && mode != tlsdoor.Off {
			ports[secure] = addr.String()
		}
	}
	add(compAMQP, compAMQP, "amqp", "amqp/ssl")
	add(compManagement, compAMQP, "http", "https")
	add(compMQTT, compNATS, "mqtt", "mqtt/ssl")
	return ports
}
