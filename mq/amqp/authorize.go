package amqp

import (
	"context"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

var (
	onQueue           = permission.OnQueue
	onExchange        = permission.OnExchange
	onDefaultExchange = permission.OnDefaultExchange
	toEnqueue         = permission.ToEnqueue
)

// authorize checks that the client has all the permissions, and audits a denial.
func (c *connection) authorize(demands ...auth.Demand) error {
	if auth.AllowsAll(c.listener.deps.Auth) {
		return nil
	}
	for i, d := range demands {
		if err := auth.Ask(c.ctx, c.listener.deps.Auth, c.resolve(demands[i:i+1], "")); err != nil {
			return c.denial(d.Resource, err)
		}
	}
	return nil
}

// authorizeAny checks that the client has some permission on a name. on is onQueue or onExchange.
func (c *connection) authorizeAny(on func(auth.Action, string) auth.Demand, name string) error {
	var demands []auth.Demand
	for _, action := range []auth.Action{auth.Read, auth.Write, auth.Publish, auth.Consume, auth.Watch, auth.Delete, auth.Admin} {
		demands = append(demands, on(action, name))
	}

	if len(c.resolve(demands[:1], "")) > 1 { // its substitutes are allowed
		return c.authorize(demands[0])
	}
	return c.denial(demands[0].Resource, auth.AskAny(c.ctx, c.listener.deps.Auth, demands))
}

// denial words a missing permission as RabbitMQ does, and returns other errors unchanged.
func (c *connection) denial(r auth.Resource, err error) error {
	if !errs.Has(err, errs.Forbidden) {
		return err
	}
	kind := "queue"
	if r.Kind == "topic" || r.Kind == "default_exchange" || r.Kind == "topic_alternate" {
		kind = "exchange"
	}
	return frame.AccessRefused.Errorf("access to %s refused for user '%s': %s", topology.Describe(kind, r.Name), c.user, errs.From(err).Message)
}

func (c *connection) guarded(do func(ctx context.Context) error) error {
	return permission.Guarded(c.ctx, c.listener.deps.Auth, do)
}

// submit applies a command exactly once, if the client has the permissions at that moment.
func (c *connection) submit(kind command.Kind, payload record.Fields, demands ...auth.Demand) (result []byte, err error) {
	err = c.guarded(func(ctx context.Context) (err error) {
		if err = c.authorize(demands...); err == nil {
			result, err = c.session.Submit(ctx, kind, record.Encode(payload))
		}
		return err
	})
	return result, err
}

// submitFor is like submit, but decodes the result.
func submitFor[R any, P record.Pointer[R]](c *connection, kind command.Kind, payload record.Fields, demands ...auth.Demand) (R, error) {
	result, err := c.submit(kind, payload, demands...)
	if err != nil {
		return *new(R), err
	}
	return record.Decode[R, P](result)
}

// follow calls revoked in a new goroutine when the client's current login loses one of the permissions.
func (c *connection) follow(revoked func(denial error), demands ...auth.Demand) (stop func()) {
	if c.listener.policy == nil {
		return func() {}
	}

	return permission.Follow(context.WithoutCancel(c.ctx), c.listener.policy, c.resolve(demands, ""), revoked)
}
