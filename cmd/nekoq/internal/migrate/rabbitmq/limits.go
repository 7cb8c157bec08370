package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/mq/api"
)

// limits are those of one of RabbitMQ's virtual hosts. Nil stands for no limit.
type limits struct {
	MaxConnections *int64 `json:"max-connections"`
	MaxQueues      *int64 `json:"max-queues"`
}

// limitsOf returns the limits of a virtual host, which has the given number of queues.
func (e *export) limitsOf(report *migrate.Report, host string, queues int64) (l limits) {
	for _, p := range e.Parameters {
		isCleared := len(p.Value) <= len("{}") // RabbitMQ keeps the record of a lifted limit
		if p.VHost != host || p.Component != hostLimits || isCleared {
			continue
		}
		if err := json.Unmarshal(p.Value, &l); err != nil {
			report.Leave(hostLimits, host, "they cannot be read: %v", err)
			return limits{}
		}
	}

	if l.MaxConnections != nil && *l.MaxConnections < 0 {
		l.MaxConnections = nil
	}
	if l.MaxQueues != nil && *l.MaxQueues < 0 {
		l.MaxQueues = nil
	}

	if l.MaxConnections != nil {
		report.Change(hostType, host, "its max-connections counts on each node")
	}
	if l.MaxQueues != nil && *l.MaxQueues < queues {
		report.Change(hostType, host, "its max-queues is raised to the number of its queues, so that all of them move")
		l.MaxQueues = &queues
	}
	return l
}

func countIn(host string, queues []*queue) (count int64) {
	for _, q := range queues {
		if q.VHost == host {
			count++
		}
	}
	return count
}

// copyLimits gives the virtual hosts that the migration has created the limits that they have in RabbitMQ.
// The others may have further clients, so they keep theirs.
func copyLimits(ctx context.Context, run *migrate.Run, snap *snapshot) error {
	tracked := run.Tracked(hostType)
	for name, wanted := range snap.limits {
		if wanted == (limits{}) {
			continue
		}
		if isCreated := len(tracked[name]) > 0; !isCreated {
			run.Report.Leave(hostLimits, name, "the virtual host keeps the limits that it has in NekoQ; change them with nekoq mq vhosts update")
			continue
		}

		if err := setLimits(ctx, run, name, wanted); err != nil {
			return err
		}
	}
	return nil
}

// setLimits keeps a limit that only NekoQ has.
func setLimits(ctx context.Context, run *migrate.Run, name string, wanted limits) error {
	host, err := migrate.Call(ctx, run, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: name})
	if err != nil {
		return err
	}

	spec := host.VirtualHostSpec
	spec.MaxConnections = cmp.Or(wanted.MaxConnections, spec.MaxConnections)
	spec.MaxQueues = cmp.Or(wanted.MaxQueues, spec.MaxQueues)
	if reflect.DeepEqual(spec, host.VirtualHostSpec) {
		return nil
	}

	_, err = migrate.Call(ctx, run, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: name, VirtualHostSpec: spec, IfRevision: &host.Revision})
	return err
}
