package amqp_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func policyRequest(id api.PolicyID, pattern string, priority int64, definition string) *api.SetPolicyRequest {
	return &api.SetPolicyRequest{PolicyID: id, PolicySpec: api.PolicySpec{Pattern: pattern, Priority: priority, Definition: json.RawMessage(definition)}}
}

func (b *broker) setPolicy(name, pattern string, priority int64, definition string) {
	b.t.Helper()
	call(b, &api.SetPolicy, policyRequest(api.PolicyID{Name: name}, pattern, priority, definition))
}

func (b *broker) deletePolicy(name string) {
	b.t.Helper()
	call(b, &api.DeletePolicy, &api.DeletePolicyRequest{PolicyID: api.PolicyID{Name: name}})
}

func (b *broker) configureQueue(name, settings string) *api.Queue {
	b.t.Helper()
	return call(b, &api.ConfigureQueue, &api.ConfigureQueueRequest{Queue: name, Settings: json.RawMessage(settings)})
}

func (b *broker) queueNamed(name string) *api.Queue {
	b.t.Helper()
	return call(b, &api.GetQueue, &api.GetQueueRequest{Queue: name})
}

func TestPolicyPrecedence(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch, args := b.channel(), amqp091.Table{"x-max-length": 5, "x-dead-letter-exchange": "own", "x-overflow": "drop-head"}
		declareQueue(t, ch, "classic", args)
		declareQueue(t, ch, "quorum", amqp091.Table{"x-queue-type": "quorum", "x-overflow": "drop-head"})
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "native"})
		before := b.queueNamed("quorum")
		overrides := func(queue string) string { return string(b.queueNamed(queue).AMQP.Policy) }

		b.setPolicy("b", "", 0, `{"message-ttl": 7}`)
		b.setPolicy("a", "", 0, `{"max-length": 9, "dead-letter-exchange": "x", "overflow": "reject-publish"}`)
		require.Equal(t, "a", b.queueNamed("classic").AMQP.PolicyName)
		require.Empty(t, overrides("classic"))
		require.JSONEq(t, `{"x-max-length": 9, "x-dead-letter-exchange": "x", "x-overflow": "reject-publish"}`, overrides("quorum"))
		require.Nil(t, b.queueNamed("native").AMQP)

		b.setPolicy("c", "", 1, `{"delivery-limit": 2}`)
		require.JSONEq(t, `{"x-delivery-limit": 2}`, overrides("quorum"))
		require.EqualValues(t, 3, b.queueNamed("quorum").MaxDeliveries)
		require.Equal(t, "a", b.queueNamed("classic").AMQP.PolicyName)
		_, err := b.admin().MQ().UpdateQueue(t.Context(), "quorum", b.queueNamed("quorum").Revision, api.QueueSpec{MaxDeliveries: 99})
		require.ErrorContains(t, err, "delivery-limit")

		call(b, &api.SetPolicy, policyRequest(api.PolicyID{Name: "a", Operator: true}, "^c", 0, `{"max-length": 3}`))
		require.EqualValues(t, 3, *b.configureQueue("classic", `{"max-length": 100}`).AMQP.MaxLength)
		declareQueue(t, ch, "classic", args)

		for _, name := range []string{"a", "b", "c"} {
			b.deletePolicy(name)
		}
		after := b.queueNamed("quorum")
		after.Revision = before.Revision
		require.Equal(t, before, after)
	})
}

func TestPolicyTrimsABacklogAndSurvivesARestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const backlog = queuetable.MaxRowsPerCommand + 10
		b := startBroker(t)
		ch := b.channel()
		for _, queue := range []string{"q", "dead", "idle", "spared"} {
			declareQueue(t, ch, queue, nil)
		}
		publishBodies(t, ch, "", "q", append(slices.Repeat([]string{"old"}, backlog), "aa", "bb")...)
		held := awaitMessage(t, ch, "q")

		b.setPolicy("p", "^q$", 0, `{"max-length-bytes": 4, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"}`)
		wait.For(t, "the dead letters", func() bool { return b.queueNamed("dead").Groups[0].Waiting == backlog-1 })
		require.NoError(t, held.Ack(false))
		b.setPolicy("expiry", "idle|spared", 0, `{"expires": 60000}`)
		b.setPolicy("expiry", "idle", 0, `{"expires": 60000}`)

		b.Stop()
		b = brokerOn(t, b.Start().WaitReady())
		ch = b.channel()
		publishBodies(t, ch, "", "q", "cc")
		require.Equal(t, []string{"bb", "cc"}, drainQueue(t, ch, "q"))

		time.Sleep(70 * time.Second)
		require.NoError(t, errorOf(declarePassively(ch, "spared")))
		requireException(t, errorOf(declarePassively(ch, "idle")), 404, "idle")
	})
}

func TestPolicyOfAVirtualHostGivesExchangesAnAlternate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b, id := startBroker(t), api.PolicyID{VirtualHost: "a/b", Name: "p"}
		ch := openChannel(t, b.openHost(id.VirtualHost))
		declareQueue(t, ch, "rest", nil)
		require.NoError(t, ch.QueueBind("rest", "", "amq.fanout", false, nil))
		unrouted := func(exchanges ...string) []string {
			for _, name := range exchanges {
				require.NoError(t, ch.ExchangeDeclare(name, "direct", true, false, false, false, nil))
				publishBodies(t, ch, name, "", name)
			}
			return drainQueue(t, ch, "rest")
		}

		b.setPolicy("elsewhere", "x", 0, `{"alternate-exchange": "amq.fanout"}`)
		require.Empty(t, unrouted("x.old"))
		call(b, &api.SetPolicy, policyRequest(id, "^x", 0, `{"alternate-exchange": "amq.fanout"}`))
		require.Equal(t, []string{"x.old", "x.new"}, unrouted("x.old", "x.new", "other"))
		call(b, &api.SetPolicy, policyRequest(id, "^x", 0, `{"ha-mode": "all"}`))
		require.Empty(t, unrouted("x.old", "x.new"))

		call(b, &api.DeleteVirtualHost, &api.DeleteVirtualHostRequest{VirtualHost: id.VirtualHost})
		b.openHost(id.VirtualHost)
		require.Empty(t, call(b, &api.ListPolicies, &api.ListPoliciesRequest{VirtualHost: id.VirtualHost}).Policies)
	})
}

func TestPolicyReachesQueuesThatAreDeclaredWhileItChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		b := brokerOn(t, c.Nodes[0])
		var declaring sync.WaitGroup
		for i := range 30 {
			ch := brokerOn(t, c.Nodes[i%3]).channel()
			declaring.Go(func() {
				for j := range 10 {
					assert.NoError(t, errorOf(ch.QueueDeclare(fmt.Sprint(i, ".", j), true, false, false, false, nil)))
				}
			})
			b.setPolicy("p", "", 0, fmt.Sprintf(`{"max-length": %d}`, i/5))
		}
		declaring.Wait()

		requireLength := func(length uint64) {
			wait.For(t, "the scan", func() bool { return !call(b, &api.ListPolicies, &api.ListPoliciesRequest{}).Applying })
			queues, err := b.admin().MQ().Queues(t.Context(), "")
			require.NoError(t, err)
			require.Len(t, queues, 300)
			for _, q := range queues {
				require.Equal(t, &length, q.AMQP.MaxLength, q.Name)
			}
		}
		requireLength(5)
		b.setPolicy("p", "", 0, `{"max-length": 6}`) // more queues than one step takes
		requireLength(6)
	})
}

func TestPolicyKeysOnAQueueOfAnotherProtocol(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "q"})
		require.Nil(t, b.configureQueue("q", `{}`).AMQP)
		b.configureQueue("q", `{"dead-letter-exchange": "", "dead-letter-routing-key": "dead", "delivery-limit": 0, "expires": 600000}`)

		ch := b.channel()
		declareQueue(t, ch, "dead", nil)
		declareQueue(t, ch, "q", nil)
		declareQueue(t, ch, "q", deadLetteringTo("dead", amqp091.Table{}))
		publishBodies(t, ch, "", "q", "poison")
		require.NoError(t, awaitMessage(t, ch, "q").Reject(true))
		require.Equal(t, "delivery_limit", awaitMessage(t, ch, "dead").Headers["x-first-death-reason"])

		requireException(t, errorOf(ch.QueueDeclare("q", true, false, false, false, deadLetteringTo("other", amqp091.Table{}))), 406, "inequivalent")
		require.Nil(t, b.configureQueue("q", `{}`).AMQP.DeadLetterExchange)
	})
}

func TestPolicyReplacesRestoredValuesButNotSettings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.setPolicy("p", "^matched", 0, `{"max-length": 9}`)
		for name, want := range map[string]string{"matched": `{"x-max-length": 9}`, "other": `{"x-message-ttl": 5}`} {
			call(b, &api.RestoreQueue, &api.RestoreQueueRequest{Queue: name, AMQP: &api.AMQPDeclaration{
				Policy: content.Table{}.Append("x-message-ttl", content.Int(5)), Settings: content.Table{}.Append("x-max-length-bytes", content.Int(7)),
			}})
			wait.For(t, "the scan", func() bool { return !call(b, &api.ListPolicies, &api.ListPoliciesRequest{}).Applying })
			require.JSONEq(t, want, string(b.queueNamed(name).AMQP.Policy))
			require.Equal(t, new(uint64(7)), b.queueNamed(name).AMQP.MaxLengthBytes)
		}
	})
}

func TestPolicyIsValidated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b, id := startBroker(t), api.PolicyID{Name: "p"}
		for problem, req := range map[string]*api.SetPolicyRequest{
			"missing closing":    policyRequest(id, "(", 0, `{"expires": 1}`),
			"over the limit":     policyRequest(id, strings.Repeat("(?!a{999})", 20), 0, `{"expires": 1}`),
			"below the minimum":  policyRequest(id, "", 0, `{"expires": 0}`),
			"expected a string":  policyRequest(id, "", 0, `{"alternate-exchange": 1}`),
			"federation":         policyRequest(id, "", 0, `{"federation-upstream": "u"}`),
			"at least one key":   policyRequest(id, "", 0, `{}`),
			"JSON object":        policyRequest(id, "", 0, `[]`),
			"unsupported key":    policyRequest(api.PolicyID{Name: "p", Operator: true}, "", 0, `{"dead-letter-exchange": "x"}`),
			"vhost no not found": policyRequest(api.PolicyID{Name: "p", VirtualHost: "no"}, "", 0, `{"expires": 1}`),
		} {
			assert.ErrorContains(t, errorOf(client.Call(t.Context(), b.admin(), &api.SetPolicy, req)), problem)
		}
	})
}

func TestPolicyDoesNotBypassPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		declareQueue(t, b.channel(), "mine", nil)
		ann := nodes.Connect(t, client.Config{Endpoints: []string{b.Config.Native.Listen}, NoDiscovery: true, Token: b.addUser("ann")})
		set := func(id api.PolicyID, rules ...string) error {
			b.setRules("ann", append(rules, "allow * queue", "allow * topic")...)
			return errorOf(client.Call(t.Context(), ann, &api.SetPolicy, policyRequest(id, "", 0, `{"expires": 600000}`)))
		}
		configure := func(settings string) error {
			b.setRules("ann", "allow * queue/mine*")
			return errorOf(client.Call(t.Context(), ann, &api.ConfigureQueue, &api.ConfigureQueueRequest{Queue: "mine", Settings: json.RawMessage(settings)}))
		}

		require.NoError(t, set(api.PolicyID{Name: "p"}))
		require.NoError(t, configure(`{"dead-letter-exchange": "", "dead-letter-routing-key": "mine.dead"}`))
		for i, err := range []error{
			set(api.PolicyID{Name: "p"}, "deny read queue/secret"),
			set(api.PolicyID{Name: "p"}, "deny write topic/payments"),
			set(api.PolicyID{Name: "p", Operator: true}),
			set(api.PolicyID{Name: "p", VirtualHost: "other"}),
			configure(`{"dead-letter-exchange": "payments"}`),
			configure(`{"dead-letter-exchange": ""}`),
			errorOf(client.Call(t.Context(), ann, &api.RestoreQueue, &api.RestoreQueueRequest{
				Queue: "mine.old", AMQP: &api.AMQPDeclaration{Settings: content.Table{}.Append("x-dead-letter-exchange", content.String("payments"))},
			})),
		} {
			assert.Equal(t, errs.Forbidden, errs.CodeOf(err), i)
		}
	})
}
