package migrate_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

func rabbitDefinitions(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	declare := func(c rabbitChannel) {
		c.exchange("orders", "topic")
		require.NoError(t, c.ExchangeDeclare("inner", "headers", false, false, true, false, amqp.Table{"alternate-exchange": "amq.fanout"}))
		require.NoError(t, c.ExchangeBind("inner", "eu.#", "orders", false, nil))
		c.queue("ü/<a>?", amqp.Table{"x-max-priority": int8(3), "x-message-ttl": int64(1 << 33), "x-single-active-consumer": true})
		require.NoError(t, c.QueueBind("ü/<a>?", "", "inner", false, amqp.Table{"n": int16(7), "big": int64(1<<53 + 1), "f": 1.5, "any": nil}))
		c.queue("rest", nil)
		c.bind("amq.fanout", "", "rest")
	}
	source := h.channel()
	declare(source)
	source.publish("", "rest", "backlog")
	source.queue("log", amqp.Table{"x-queue-type": "stream"})
	source.bind("amq.rabbitmq.trace", "#", "rest")
	_, err := source.QueueDeclare("private", false, false, true, false, nil)
	require.NoError(t, err)

	report := n.migrate(0, h.args("--dry-run")...)
	for _, left := range []string{`log.*"stream"`, "private.*exclusive", "amq.rabbitmq.trace.*does not move", "it becomes /"} {
		require.Regexp(t, left, report)
	}
	require.Contains(t, n.migrate(4, h.args("--cut-over")...), "--allow-partial")
	require.Empty(t, n.phase("rabbitmq"))
	require.Empty(t, n.queues())

	n.migrate(0, h.args()...)
	n.migrate(0, h.args("--abort")...)
	require.Empty(t, n.queues())
	require.NotRegexp(t, "orders|inner", n.MustNekoq("mq", "topics", "list"))

	n.migrate(0, h.args()...)
	require.Contains(t, n.migrate(0, h.args("--verify")...), "do not stop it before --cut-over")
	require.Equal(t, 1, source.ready("rest"), "a copy moves no messages")
	rest := n.queues()["rest"]
	require.EqualValues(t, 30*time.Minute, rest.AckWait)
	require.Greater(t, rest.MaxBytes, int64(1<<40))
	require.Greater(t, rest.MaxDeliveries, int64(1<<30))

	headers := amqp.Table{"n": int32(7), "big": int64(1<<53 + 1), "f": 1.5, "any": "x"}
	require.True(t, moved.confirmed("orders", "eu.de", amqp.Publishing{Headers: headers, Body: []byte("match")}, amqp.Publishing{Body: []byte("other")}))
	require.Equal(t, []string{"match"}, moved.drain("ü/<a>?"))
	require.Equal(t, []string{"other"}, moved.drain("rest"))
	declare(moved)
}

// The policies are computed before RabbitMQ shows them, and must agree with what it shows later.
func rabbitPolicies(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	for name, policy := range map[string]string{
		"policies/VHOST/all":          `"pattern": "^(?!dead|amq\\.)", "definition": {"max-length": 9, "dead-letter-exchange": "amq.fanout", "alternate-exchange": "amq.fanout"}`,
		"policies/VHOST/lazy":         `"pattern": "lazy", "priority": 1, "apply-to": "queues", "definition": {"max-length": 8, "queue-mode": "lazy"}`,
		"policies/VHOST/limited":      `"pattern": "limited", "priority": 1, "definition": {"max-length": 7, "delivery-limit": 3}`,
		"policies/VHOST/memory":       `"pattern": "memory", "priority": 1, "definition": {"max-length": 6, "max-in-memory-length": 3}`,
		"policies/VHOST/locator":      `"pattern": "locator", "priority": 1, "definition": {"max-length": 5, "queue-leader-locator": "balanced"}`,
		"policies/VHOST/version":      `"pattern": "version", "priority": 1, "definition": {"max-length": 4, "queue-version": 2}`,
		"operator-policies/VHOST/cap": `"pattern": "^capped", "apply-to": "queues", "definition": {"max-length": 2}`,
	} {
		h.api("PUT", name, "{"+policy+"}")
	}
	declare := func(c rabbitChannel) {
		for _, name := range []string{"lazy", "limited", "memory", "locator", "version"} {
			c.queue(name, nil)
			c.queue(name+".quorum", amqp.Table{"x-queue-type": "quorum"})
		}
		c.queue("capped", amqp.Table{"x-max-length": 50})
		c.queue("dead", nil)
		c.bind("amq.fanout", "", "dead")
		c.exchange("orders", "direct")
	}
	declare(h.channel())
	moved.queue("capped", amqp.Table{"x-max-length": 50})
	moved.publish("", "capped", "x", "y", "z")
	own := api.PolicyID{VirtualHost: "/", Name: "own"}
	_, err := client.Call(t.Context(), n.Client, &api.SetPolicy, &api.SetPolicyRequest{
		PolicyID: own, PolicySpec: api.PolicySpec{Pattern: "^dead$", Definition: []byte(`{"message-ttl": 1}`)},
	})
	require.NoError(t, err)
	require.Regexp(t, `(?s)"own".*RabbitMQ's queue "dead".*"cap".*NekoQ's queue "capped".*--allow-risk`, n.migrate(4, h.args()...))
	require.Len(t, n.queues(), 1)
	_, err = client.Call(t.Context(), n.Client, &api.DeletePolicy, &api.DeletePolicyRequest{PolicyID: own})
	require.NoError(t, err)

	h.api("PUT", "vhost-limits/VHOST/max-connections", `{"value": 100}`)
	h.api("DELETE", "vhost-limits/VHOST/max-connections", "")
	require.NotContains(t, n.migrate(0, h.args("--allow-risk")...), "vhost-limits")
	declare(moved)
	require.Equal(t, []string{"x"}, moved.take("dead", 1), "the policy trims a backlog only once its dead letters have a route")
	require.Equal(t, []string{"y", "z"}, moved.take("capped", 2))

	moved.publish("orders", "nowhere", "unrouted")
	moved.publish("", "capped", "a", "b", "c")
	require.Equal(t, []string{"unrouted", "a"}, moved.take("dead", 2))
	require.EqualValues(t, 4, n.queues()["limited.quorum"].MaxDeliveries)

	want, got := map[string]*uint64{}, map[string]*uint64{}
	for name, q := range n.queues() {
		var shown struct {
			Policy *struct {
				MaxLength *uint64 `json:"max-length"`
			} `json:"effective_policy_definition"`
		}
		wait.For(t, "RabbitMQ shows the policy of "+name, func() bool {
			require.NoError(t, json.Unmarshal([]byte(h.api("GET", "queues/VHOST/"+name, "")), &shown))
			return shown.Policy != nil
		})
		want[name], got[name] = shown.Policy.MaxLength, q.AMQP.MaxLength
	}
	require.Equal(t, want, got)
}

func rabbitChanges(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	source.exchange("retyped", "direct")
	for _, name := range []string{"existing", "deleted", "redeclared"} {
		source.queue(name, nil)
		source.bind("retyped", name, name)
	}
	source.bind("amq.direct", "unbound", "existing")
	source.autoDeleteQueue("temporary")
	source.bind("amq.topic", "#", "temporary")
	n.migrate(0, h.args()...)

	events := moved.consume("temporary")
	for _, path := range []string{"queues/VHOST/deleted", "queues/VHOST/redeclared", "queues/VHOST/temporary", "exchanges/VHOST/retyped"} {
		h.api("DELETE", path, "")
	}
	require.NoError(t, source.QueueUnbind("existing", "unbound", "amq.direct", nil))
	source.queue("redeclared", amqp.Table{"x-max-priority": 2})
	source.queue("added", nil)
	source.exchange("retyped", "fanout")
	source.bind("retyped", "existing", "existing")
	h.api("PUT", "policies/VHOST/p", `{"pattern": "existing", "definition": {"max-length": 5}}`)

	report := n.migrate(4, h.args("--verify")...)
	for _, difference := range []string{"added.*missing", "deleted.*was deleted", "redeclared.*x-max-priority", "retyped.*'type'", "existing.*policy differs", "unbound.*was deleted"} {
		require.Regexp(t, difference, report)
	}
	require.Regexp(t, "temporary.*stays in NekoQ", n.migrate(0, h.args()...))
	n.migrate(0, h.args("--verify")...)
	require.NotContains(t, n.queues(), "deleted")

	moved.publish("amq.direct", "unbound", "lost")
	moved.publish("retyped", "any", "fanned out")
	require.Equal(t, []string{"fanned out"}, moved.drain("existing"))
	moved.publish("amq.topic", "a", "event")
	require.Equal(t, "event", string(wait.Receive(t, "a message for the moved consumer", events).Body))

	n.migrate(0, h.args("--abort")...)
	require.Contains(t, n.queues(), "existing")
	require.Contains(t, n.queues(), "added", "a virtual host in use stays whole")
}

func rabbitUnbind(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	for _, c := range []rabbitChannel{source, moved} {
		c.queue("unbound", nil)
		c.bind("amq.topic", "k", "unbound")
	}
	require.NoError(t, source.ExchangeDeclare("temporary", "direct", false, true /* autoDelete */, false, false, nil))
	source.bind("temporary", "k", "unbound")
	source.bind("amq.direct", "k", "unbound")
	source.queue("deleted", nil)
	source.bind("amq.direct", "k", "deleted")
	n.migrate(0, h.args()...)

	exchanges := []string{"amq.direct", "amq.topic", "temporary"}
	for _, exchange := range exchanges {
		require.NoError(t, moved.QueueUnbind("unbound", "k", exchange, nil))
	}
	_, err := moved.QueueDelete("deleted", false, false, false)
	require.NoError(t, err)
	n.start(h.args("--follow")...).waitOutput("a client has removed it")
	n.migrate(0, h.cutOver()...)

	for _, exchange := range exchanges {
		moved.publish(exchange, "k", exchange)
	}
	require.Zero(t, moved.ready("unbound"))
	require.Equal(t, []string{"amq.direct"}, moved.drain("deleted"), "a queue returns with its bindings")
}

func rabbitRejections(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	source := h.channel()
	source.queue("jobs", nil)
	source.publish("", "jobs", "a")
	closed, err := process.FreePorts(1)
	require.NoError(t, err)
	huge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 65<<20)) }))
	defer huge.Close()

	require.Contains(t, n.migrate(5, "rabbitmq", "http://"+closed[0]), "management API")
	require.Contains(t, n.migrate(5, "rabbitmq", h.url("amqp", closed[0]), "--source-management", "http://"+h.Management), "AMQP port")
	require.Contains(t, n.migrate(4, "rabbitmq", huge.URL), "too large")
	n.MustNekoq("mq", "vhosts", "create", h.name)
	require.Contains(t, n.migrate(4, "rabbitmq", h.url("amqp", n.Nodes[0].AMQP), "--source-management", "http://"+h.Management), "belongs to the cluster")
	require.Contains(t, n.migrate(3, "rabbitmq", "http://"+h.Management+"/nowhere"), `no virtual host "nowhere"`)
	require.NotContains(t, n.migrate(7, "rabbitmq", h.url("http", "guest:hunter2@"+h.Management)), "hunter2")

	h.permit("guest", ".*", "^other$")
	require.Contains(t, n.migrate(7, h.cutOver()...), `may not read the queue "jobs"`)
	h.permit("guest", ".*", ".*")

	moved.queue("jobs", amqp.Table{"x-max-length": 1})
	require.Contains(t, n.migrate(4, h.cutOver()...), `"jobs" already exists`)

	unfit := localTarget(t)
	require.Contains(t, unfit.migrate(4, h.cutOver()...), "mq.amqp.listen")
	require.Contains(t, unfit.migrate(4, "rabbitmq", h.url("http", proxyWithHugeBacklog(h))), "too little room")

	require.Empty(t, n.phase("rabbitmq")+unfit.phase("rabbitmq"))
	require.Equal(t, 1, source.ready("jobs"))
	h.requireWrite(".*")
}

// proxyWithHugeBacklog returns the address of a management API whose statistics show a petabyte of messages.
func proxyWithHugeBacklog(h rabbitHost) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: h.Management})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.RawQuery, "message_bytes") {
			_, _ = w.Write([]byte(`[{"type": "classic", "message_bytes": 1000000000000000}]`))
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	h.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}
