package management

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

// Like any request, a check fails first if the node takes no new work or cannot reach a quorum. Some
// need nothing else.
var healthRoutes = []route{
	check("health/checks/virtual-hosts", func(*request) error { return nil }),
	check("health/checks/is-in-service", func(*request) error { return nil }),
	check("health/checks/ready-to-serve-clients", func(r *request) error { return r.Service.AwaitDefinitions(r.ctx) }),
	check("health/checks/alarms", func(r *request) error { return checkAlarms(r, "") }),
	check("health/checks/local-alarms", func(r *request) error { return checkAlarms(r, r.Peers.Self()) }),
	check("health/checks/node-is-quorum-critical", checkQuorum),
	check("health/checks/port-listener/{port}", checkPort),
	check("health/checks/protocol-listener/{protocol}", checkProtocol),
	check("aliveness-test/{vhost}", checkAliveness),
}

func check(path string, run func(*request) error) route {
	return route{pattern: "GET " + path, tag: management, handle: func(r *request) (any, error) { return object{"status": "ok"}, run(r) }}
}

func checkAlarms(r *request, name string) error {
	nodes, err := r.nodes(name, selection{})
	for _, node := range nodes {
		if node["mem_alarm"] == true {
			return errs.New(errs.Unavailable, "node %s is low on memory", node["name"])
		}
		if node["disk_free_alarm"] == true {
			return errs.New(errs.Unavailable, "node %s is low on disk space", node["name"])
		}
	}
	return err
}

// checkQuorum passes on a single node, as in RabbitMQ, and on a read replica.
func checkQuorum(r *request) error {
	cluster, err := r.Status(r.ctx)
	isReplica := slices.ContainsFunc(cluster.Nodes, func(n peerapi.Node) bool { return n.ID == cluster.SeenFrom && n.Role == peerapi.RoleReplica })

	others := 0
	for _, n := range cluster.Nodes {
		if n.ID != cluster.SeenFrom && n.Role == peerapi.RoleVoter && n.Alive && !n.Behind {
			others++
		}
	}
	if q := cluster.Quorum; q.Voters > 1 && others < q.Needed && !isReplica {
		return errs.New(errs.Unavailable, "%d other voters are alive and current, and %d are needed, so stopping this node would end the quorum", others, q.Needed)
	}
	return err
}

func checkPort(r *request) error {
	wanted, err := strconv.Atoi(r.PathValue("port"))
	if err != nil {
		return errs.Invalid("port", r.PathValue("port"), "a number")
	}
	for _, address := range r.Node.Ports() {
		if _, port := splitAddress(address); port == wanted {
			return nil
		}
	}
	return errs.New(errs.Unavailable, "no AMQP, MQTT or management listener has the port %d", wanted)
}

var protocolAliases = map[string]string{"amqp091": "amqp", "amqp0-9-1": "amqp", "amqps": "amqp/ssl", "mqtts": "mqtt/ssl"}

func checkProtocol(r *request) error {
	if name := strings.ToLower(r.PathValue("protocol")); r.Node.Ports()[cmp.Or(protocolAliases[name], name)] == "" {
		return errs.New(errs.Unavailable, "no listener serves the protocol %q", name)
	}
	return nil
}

// checkAliveness passes a message through a queue. It takes one only, because concurrent checks share the queue.
func checkAliveness(r *request) error {
	const queue = "aliveness-test"
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" { // the shared origin check lets every GET pass
		return errs.New(errs.Forbidden, "a page of another origin may not run the aliveness test, which writes")
	}
	_, err := r.Service.Declare(r.ctx, &api.Definition{Kind: api.QueueDefinition, Name: vhost.Join(r.host, queue)})
	if err != nil && !errs.Has(err, errs.Conflict) {
		return err
	}

	return r.withChannel(func(ch amqp.LocalChannel) error {
		if _, err := ch.Publish(&frame.BasicPublish{RoutingKey: queue, Content: frame.Content{Properties: new(content.Properties).Append(nil)}}); err != nil {
			return err
		}
		return ch.Get(queue, 1, maxGetBytes, queuetable.Ack, func(messages []frame.BasicGetOk) error {
			if len(messages) == 0 {
				return errs.New(errs.Unavailable, "the message did not come back from the queue %s; a consumer or a policy may have removed it", queue)
			}
			return nil
		})
	})
}
