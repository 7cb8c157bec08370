package server

import (
	"context"

	"nekoq/mq"
	"nekoq/mq/amqp/management"
)

const compManagement = "amqp-management"

func (w mqWiring) managementListener() listener {
	return listener{name: compManagement, setting: "mq.amqp.management.listen", start: w.startManagement, needsPort: true, drainTimeout: management.DrainTimeout}
}

func (w mqWiring) startManagement(context.Context) (runningListener, error) {
	return management.Start(management.Deps{
		Service: instance[*mq.Service](w.node), Replica: w.replica, Gate: w.newGate(), Operations: w.catalog.operations(),
		Door: w.inbound.Door(compAMQP), Admit: w.admitListener,
		Auth: w.auth, Identify: w.access.Identify, ByCertificate: w.authn.ByCertificate,
		Version: version, Logger: w.log, Metrics: w.metrics,
	}, w.cfg.Management)
}
