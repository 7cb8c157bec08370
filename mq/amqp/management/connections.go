package management

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"nekoq/mq/amqp"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

var connectionRoutes = []route{
	{pattern: "GET connections", tag: management, handle: listConnections},
	{pattern: "GET vhosts/{vhost}/connections", tag: management, handle: listConnections},
	{pattern: "GET connections/{name}", tag: management, handle: only(listConnections)},
	{pattern: "DELETE connections/{name}", tag: management, handle: closeConnection},
}

func connectionName(c amqp.ConnectionInfo) string { return c.Peer + " -> " + c.Local }

// onlyUser returns the caller's name, or "" if it has the tag that reaches other users' connections.
func (r *request) onlyUser(unless tag) string {
	if r.may(unless.demand()) {
		return ""
	}
	return auth.FromContext(r.ctx).Name
}

func listConnections(r *request) (any, error) {
	var list []entry
	for _, n := range r.reports(selection{User: r.onlyUser(monitoring), VirtualHost: r.host, Name: r.PathValue("name"), List: true}) {
		if len(n.Listed) < n.Connections {
			return nil, errs.New(errs.TooLarge, "node %s has %d connections, but lists at most %d; ask for those of one virtual host", n.node, n.Connections, len(n.Listed))
		}
		for _, c := range n.Listed {
			list = append(list, entry{connectionName(c), func() (object, error) { return describeConnection(n.node, c), nil }})
		}
	}
	slices.SortFunc(list, func(a, b entry) int { return cmp.Compare(a.name, b.name) })
	return list, nil
}

func describeConnection(node string, c amqp.ConnectionInfo) object {
	item := object{
		"name": connectionName(c), "node": node, "vhost": c.VirtualHost, "user": c.User, "channels": c.Channels, "state": "running",
		"type": "network", "protocol": "AMQP 0-9-1", "ssl": c.TLS, "connected_at": c.Since.UnixMilli(),
	}
	if c.Blocked {
		item["state"] = "blocked"
	}
	addTraffic(item, "recv_oct", c.Received)
	addTraffic(item, "send_oct", c.Sent)
	item["host"], item["port"] = splitAddress(c.Local)
	item["peer_host"], item["peer_port"] = splitAddress(c.Peer)
	return item
}

func addTraffic(connection object, field string, t amqp.Traffic) {
	connection[field] = t.Bytes
	connection[field+"_details"] = object{"rate": t.Rate}
}

func splitAddress(address string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(digits)
	return host, port
}

func closeConnection(r *request) (any, error) {
	name := r.PathValue("name")
	reason := cmp.Or(r.Header.Get("X-Reason"), "closed through the management API")
	err := errs.New(errs.NotFound, "no connection %q that the user may close", name)
	for _, n := range r.reports(selection{User: r.onlyUser(administrator), Name: name, CloseReason: reason}) {
		if n.Connections > 0 {
			auth.Note(r.Auth, auth.FromContext(r.ctx), auth.Demand{Action: "closed", Resource: auth.Resource{Service: "mq", Kind: "connection", Name: name}}, nil)
			return noContent, nil
		}
		if !n.Running {
			err = errs.New(errs.Unavailable, "node %s does not respond, and no other has the connection %q", n.node, name)
		}
	}
	return nil, err
}
