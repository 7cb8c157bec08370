package rabbitmq

import (
	"encoding/json"
	"fmt"

	"nekoq/internal/vhost"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/access/rulewriter"
	"nekoq/services/errs"
)

const (
	defaultExchange = "amq.default"
	maxRoleBytes    = 512 << 10
)

// Role translates the permissions.
func (g *Grant) Role(about rulewriter.Report) (accesstable.RabbitRole, error) {
	patterns, _ := json.Marshal(g) // strings always encode
	rules := &rulewriter.List{}
	if g.Permission != nil && len(patterns) <= maxRoleBytes {
		rules = rulesFor(about, *g.Permission, g.Topics)
	}
	role := accesstable.RabbitRole{
		Name: roleName(g.User, g.VHost), Rules: rules.Lines,
		Grant: accesstable.HostGrant{User: g.User, VirtualHost: g.VHost, Patterns: string(patterns)},
	}

	switch size := len(role.Name) + len(patterns) + totalLen(role.Rules); {
	case rules.Err != nil:
		return role, errs.New(errs.InvalidArgument, "%v", rules.Err)
	case len(role.Rules) > policy.MaxRules || size > maxRoleBytes:
		return role, errs.New(errs.InvalidArgument, "it needs %d rules in %d bytes, and the limits are %d and %d; simplify its permissions",
			len(role.Rules), size, policy.MaxRules, maxRoleBytes)
	case !accesstable.ValidName(role.Name):
		return role, errs.New(errs.InvalidArgument, "the name of its role takes %d bytes, and the limit is %d; rename the user", len(role.Name), accesstable.MaxName)
	}
	return role, nil
}

// rulesFor maps RabbitMQ's three permissions to those of docs/migrate/amqp.md. They apply only to the AMQP
// listener, because the same rules would allow more elsewhere, such as webhooks.
func rulesFor(about rulewriter.Report, p Permission, topics []TopicPermission) *rulewriter.List {
	translate := func(permission, expression string) rulewriter.Names {
		n, exact := namesMatching(expression)
		if !exact {
			about.Leave(`its %s pattern %.200q has no equivalent, and allows only %.200s; use names and prefixes, such as ^(a|b\..*)$`,
				permission, expression, fmt.Sprintf("%q", n))
		}
		return n
	}
	configure := translate("configure", p.Configure)
	write := translate("write", p.Write)
	read := translate("read", p.Read)

	publish := write
	bindFrom := read
	for _, t := range topics {
		publish = restrictExchange(about, publish, t.Exchange, "write", t.Write)
		bindFrom = restrictExchange(about, bindFrom, t.Exchange, "read", t.Read)
	}

	// Binding a queue needs write in RabbitMQ. In NekoQ it needs admin, which also declares it.
	declare := configure
	bindTo := configure.And(write)
	if len(bindFrom) > 0 && len(write.Without(configure).Without(rulewriter.One(defaultExchange))) > 0 {
		about.Change("it can bind only the queues and exchanges that it may also configure")
	}
	if len(bindTo) == 0 {
		bindFrom = nil
	} else if unbound := configure.Without(write); len(bindFrom) > 0 && len(unbound) > 0 {
		about.Leave("configure without write on queues such as %.200q, because NekoQ would also let it bind them; grant write", unbound[0])
		declare = bindTo
	}

	rules := &rulewriter.List{Report: about, Via: "amqp"}
	add := func(effect func(actions, kind string, n rulewriter.Names), actions, objectKind string, n rulewriter.Names) {
		kind, prefix := policy.InHost(p.VHost, objectKind)
		effect(actions, kind, n.Below(prefix))
	}
	rules.Allow("read", "vhost", rulewriter.Names{policy.OpenSpan(p.VHost)})
	add(rules.Allow, "admin,delete", "topic", configure)
	add(rules.Allow, "write", "topic", publish)
	add(rules.Allow, "read", "topic", bindFrom)
	add(rules.Allow, "watch", "topic", read.Without(bindFrom)) // for passive declares
	add(rules.Allow, "admin,delete", "queue", declare)
	add(rules.Allow, "read,write", "queue", read)

	// Write on a queue is for consumers, for publishers to the default exchange, and for purging.
	if !write.Has(defaultExchange) {
		add(rules.Deny, "write", "topic", rulewriter.One(defaultExchange))
	} else if !read.IsAll() {
		add(rules.Allow, "write", "queue", rulewriter.All)
		closed := rulewriter.All.Without(read.Or(declare))
		if closed.IsAll() && p.VHost == vhost.Default { // a deny rule on all queues would reach the user's other virtual hosts
			closed = closed.Without(rulewriter.One(""))
		}
		add(rules.Deny, "delete", "queue", closed)
	}
	return rules
}

// restrictExchange removes an exchange from allowed, unless its topic permission matches every routing key.
func restrictExchange(about rulewriter.Report, allowed rulewriter.Names, exchange, permission, expression string) rulewriter.Names {
	keys, exact := namesMatching(expression)
	if keys.IsAll() || !allowed.Has(exchange) {
		return allowed
	}

	if len(keys) > 0 || !exact {
		about.Leave("%s on the exchange %.255q, because NekoQ cannot limit it to the routing keys %.200q", permission, exchange, expression)
	}
	return allowed.Without(rulewriter.One(exchange))
}
