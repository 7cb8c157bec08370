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

// isOnMadeUpQueue reports whether d concerns a queue whose name a client or the server has made up.
func isOnMadeUpQueue(d auth.Demand) bool {
	name := d.Resource.Name
	if d.Resource.Kind != "queue" && d != toEnqueue(name) {
		return false
	}

	local := vhost.Local(name)
	return strings.HasPrefix(local, queueowner.Generated) ||
		strings.HasSuffix(name, ".pidbox") ||
		randomName.MatchString(local)
}

// onReplies returns a permission on "reply" in the connection's virtual host.
func (c *connection) onReplies(action auth.Action) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: "reply", Name: c.host.Load().prefix}}
}

// resolve replaces each demand that no rule allows with its substitutes, if those are allowed. declared
// names a temporary queue that is being declared, or is "".
func (c *connection) resolve(demands []auth.Demand, declared string) []auth.Demand {
	rules := c.listener.deps.Auth
	for i, d := range slices.Backward(demands) { // backward, since a replacement moves the later demands
		if !isOnMadeUpQueue(d) {
			continue
		}
		if auth.May(auth.Unconfirmed(c.ctx), rules, demands[i:i+1]) {
			continue
		}

		substitutes := c.substitutesFor(d, d.Resource.Name == declared)
		if substitutes == nil || !auth.May(c.ctx, rules, substitutes) {
			continue
		}

		// The demand stays, as a kind that only a deny rule closes.
		d.Resource.Kind = "private_queue"
		demands = slices.Concat(demands[:i], substitutes, []auth.Demand{d}, demands[i+1:])
	}
	return demands
}

// substitutesFor returns the permissions that stand in for a demand on a made-up name, or nil if none do.
func (c *connection) substitutesFor(d auth.Demand, isBeingDeclared bool) []auth.Demand {
	name := d.Resource.Name
	local := vhost.Local(name)
	isReply := d == toEnqueue(name)

	// A server-named queue has a substitute only for replying to it.
	if strings.HasPrefix(local, queueowner.Generated) {
		if isReply {
			return []auth.Demand{c.onReplies(auth.Write)}
		}
		return nil
	}

	// A mailbox also needs a permission on its exchange.
	if mailbox := mailboxName.FindStringSubmatch(local); mailbox != nil {
		exchange := c.stored(mailbox[1])
		return []auth.Demand{c.onReplies(auth.Admin), onExchange(auth.Admin, exchange)}
	}

	// Any other queue must have a random name, and be temporary.
	queue, exists := c.listener.localTopology().GetQueue(name)
	if !exists { // this node may lag
		topo, err := c.topology()
		if err != nil {
			return nil
		}
		queue, exists = topo.GetQueue(name)
	}
	isPermanent := exists && !queue.IsTemporary()
	if isPermanent || !randomName.MatchString(local) {
		return nil
	}

	// A reply may also go to a queue that is gone, because a late one must not close the channel.
	if isReply {
		return []auth.Demand{c.onReplies(auth.Write)}
	}

	// All other uses are for the queue's owner.
	creates := !exists && isBeingDeclared
	owns := exists && queue.Actor == c.caller.Load().Actor()
	if creates || owns {
		return []auth.Demand{c.onReplies(auth.Admin)}
	}
	return nil
}
