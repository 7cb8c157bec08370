package mq

import (
	"context"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Declare creates an exchange, a queue or a binding as an AMQP client would, with the caller's permissions. It
// fails with conflict if the object exists with another definition.
func (s *Service) Declare(ctx context.Context, d *api.Definition) (created bool, err error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return false, err
	}
	c, err := declaration.ParseDefinition(topology.Read(view), d)
	version, claims := view.ClusterVersion(), err == nil && c.Claim.IsOpen(view)
	view.Release()
	if version < stored.ManagementVersion {
		return false, state.ErrVersionTooOld("declaring without an AMQP connection", stored.ManagementVersion, version)
	}
	if err != nil {
		return false, err
	}

	err = permission.Guarded(ctx, s.auth, func(ctx context.Context) (err error) {
		if err := auth.Require(ctx, s.auth, c.Demands); err != nil {
			return err
		}
		if err := s.ensureBuiltinExchanges(ctx, d); err != nil {
			return err
		}
		if created, err = checkDeclaration(c, s.topology()); err != nil || !created && !claims {
			return err
		}
		return s.submitDeclaration(ctx, c)
	})
	return created && err == nil, err
}

func checkDeclaration(c *declaration.Command, topo *topology.Topology) (changes bool, err error) {
	if changes, err = c.Check(topo); errs.Has(err, errs.FailedPrecond) {
		err = errs.New(errs.Conflict, "%s", errs.From(err).Message)
	}
	return changes, err
}

func (s *Service) submitDeclaration(ctx context.Context, c *declaration.Command) error {
	if err := memory.CheckHeap(); err != nil {
		return err
	}
	err := declaration.WithPolicy(s.topology, c.Payload, func() error {
		_, err := replica.Submit(ctx, s.replica, c.Kind, record.Encode(c.Payload))
		return err
	})
	if err == nil { // another caller may have been first, with another definition
		_, err = checkDeclaration(c, s.topology())
	}
	return err
}

// ensureBuiltinExchanges creates the amq.* exchanges of the default host if d needs one. That host otherwise gets
// them with its first AMQP connection.
func (s *Service) ensureBuiltinExchanges(ctx context.Context, d *api.Definition) error {
	topo := s.topology()
	isMissing := func(name string) bool {
		_, exists := topo.GetTopic(name)
		return !exists && strings.HasPrefix(name, topology.BuiltinPrefix) && vhost.Of(name) == vhost.Default
	}
	if !isMissing(d.Name) && !isMissing(d.Destination) {
		return nil
	}
	host, _ := topo.GetVirtualHost(vhost.Default)
	_, err := replica.Submit(ctx, s.replica, amqptable.KindSetVirtualHost, record.Encode(&amqptable.SetVirtualHost{Name: vhost.Default, Spec: host.VirtualHostSpec}))
	return err
}
