package mq

import (
	"context"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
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
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return false, err
	}
	c, err := declaration.ParseDefinition(topo, d)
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
		created, err = s.ensureDeclared(ctx, c)
		return err
	})
	return created, err
}

func checkDeclaration(c *declaration.Command, topo *topology.Topology) (changes bool, err error) {
	if changes, err = c.Check(topo); errs.Has(err, errs.FailedPrecond) {
		err = errs.New(errs.Conflict, "%s", errs.From(err).Message)
	}
	return changes, err
}

// ensureDeclared submits a command only if it changes the topology, or keeps a migration from removing the object.
func (s *Service) ensureDeclared(ctx context.Context, c *declaration.Command) (created bool, err error) {
	claims, err := replica.Read(ctx, s.replica, replica.Stale, func(v *state.View) bool { return c.Claim.IsOpen(v) })
	if err != nil {
		return false, err
	}
	if created, err = checkDeclaration(c, s.topology()); err != nil || (!created && !claims) {
		return false, err
	}
	if created && len(c.ToCreate) > 0 {
		if err := auth.Require(ctx, s.auth, c.ToCreate); err != nil {
			return false, err
		}
	}
	if err := memory.CheckHeap(); err != nil {
		return false, err
	}

	err = declaration.WithPolicy(s.topology, c.Payload, func() error {
		_, err := replica.Submit(ctx, s.replica, c.Kind, record.Encode(c.Payload))
		return err
	})
	if err == nil { // another caller may have been first, with another definition
		_, err = checkDeclaration(c, s.topology())
	}
	return created && err == nil, err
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
