package amqp

import (
	"regexp"
	"slices"
	"strings"

	"nekoq/internal/queueowner"
	"nekoq/internal/vhost"
	"nekoq/services/auth"
)

// No rule can name a queue whose name a client makes up, so permissions on "reply" stand in for one.
// They reach only names that no other application can be about to use.
var (
	randomName = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	// mailboxName matches a queue of Celery's remote control, and captures its exchange.
	mailboxName = regexp.MustCompile(`\.([^.]+\.pidbox)$`)
)

func (c *connection) onReplies(action auth.Action) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: "reply", Name: c.host.Load().prefix}}
}

// resolve replaces each demand that no rule allows with its substitutes, if those are allowed. declared
// names a temporary queue that is being declared, or is "".
func (c *connection) resolve(demands []auth.Demand, declared string) []auth.Demand {
	rules := c.listener.deps.Auth
	for i, d := range slices.Backward(demands) {
		name, local := d.Resource.Name, vhost.Local(d.Resource.Name)
		isMadeUp := strings.HasPrefix(local, queueowner.Generated) || strings.HasSuffix(name, ".pidbox") || randomName.MatchString(local)
		if !isMadeUp || (d.Resource.Kind != "queue" && d != toEnqueue(name)) || auth.May(auth.Unconfirmed(c.ctx), rules, demands[i:i+1]) {
			continue
		}

		if substitutes := c.substitutesFor(d, name == declared); substitutes != nil && auth.May(c.ctx, rules, substitutes) {
			d.Resource.Kind = "private_queue" // which only a deny rule closes
			demands = slices.Concat(demands[:i], substitutes, []auth.Demand{d}, demands[i+1:])
		}
	}
	return demands
}

func (c *connection) substitutesFor(d auth.Demand, isDeclared bool) []auth.Demand {
	name, local, isReply := d.Resource.Name, vhost.Local(d.Resource.Name), d == toEnqueue(d.Resource.Name)
	switch mailbox := mailboxName.FindStringSubmatch(local); {
	case strings.HasPrefix(local, queueowner.Generated) && isReply:
		return []auth.Demand{c.onReplies(auth.Write)}
	case strings.HasPrefix(local, queueowner.Generated):
		return nil
	case mailbox != nil:
		return []auth.Demand{c.onReplies(auth.Admin), onExchange(auth.Admin, c.stored(mailbox[1]))}
	}

	queue, exists := c.listener.localTopology().GetQueue(name)
	if !exists { // this node may lag
		topo, err := c.topology()
		if err != nil {
			return nil
		}
		queue, exists = topo.GetQueue(name)
	}

	switch {
	case !randomName.MatchString(local), exists && !queue.IsTemporary():
	case isReply: // also to a queue that is gone, because a late reply must not close the channel
		return []auth.Demand{c.onReplies(auth.Write)}
	case !exists && isDeclared, exists && queue.Actor == c.caller.Load().Actor():
		return []auth.Demand{c.onReplies(auth.Admin)}
	}
	return nil
}
