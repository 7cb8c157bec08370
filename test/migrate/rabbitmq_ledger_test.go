package migrate_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/services/testkit/wait"
)

var rabbitSeed = flag.Uint64("rabbitmq-seed", 0, "seed of the ledger tests of TestRabbitMQ (default: a random one)")

// rabbitApp is a producer and a consumer with a random route between them. Its name is that of its queue.
type rabbitApp struct {
	name, exchangeType string
	arguments          amqp.Table
	hop                bool // through a second exchange
	delayed            bool // through a queue without consumers, whose messages expire
	redeclares         bool // otherwise its clients rely on the copy

	producer, consumer rabbitChannel
	consumerMoved      bool
}

func randomRabbitApp(random *rand.Rand, name string) *rabbitApp {
	return &rabbitApp{
		name: name, exchangeType: []string{"direct", "fanout", "topic", "headers"}[random.IntN(4)],
		arguments: []amqp.Table{
			nil, {"x-queue-type": "quorum"}, {"x-expires": 600_000}, {"x-max-priority": 3}, {"x-single-active-consumer": true}, {"x-max-length": 1000},
		}[random.IntN(6)],
		hop: random.IntN(2) == 0, delayed: random.IntN(2) == 0, redeclares: random.IntN(2) == 0,
	}
}

func (a *rabbitApp) declare(c rabbitChannel) {
	exchange := a.name
	c.exchange(exchange, a.exchangeType)
	if a.delayed {
		c.queue(a.name+".delay", amqp.Table{"x-message-ttl": 2000, "x-dead-letter-exchange": a.name + "-due"})
		c.bind(exchange, "key", a.name+".delay")
		exchange = a.name + "-due"
		c.exchange(exchange, "direct")
	}
	if a.hop {
		c.exchange(a.name+"-hop", "fanout")
		require.NoError(c.t, c.ExchangeBind(a.name+"-hop", "key", exchange, false, nil))
		exchange = a.name + "-hop"
	}
	c.queue(a.name, a.arguments)
	c.bind(exchange, "key", a.name)
}

// rabbitLedger records the confirmed and the received messages.
type rabbitLedger struct {
	apps      []*rabbitApp
	confirmed []string
	received  sync.Map
}

func (l *rabbitLedger) produce() {
	for _, a := range l.apps {
		body := fmt.Sprint(a.name, " ", len(l.confirmed))
		a.producer.publish(a.name, "key", body)
		l.confirmed = append(l.confirmed, body)
	}
}

func (l *rabbitLedger) startConsumer(a *rabbitApp, c rabbitChannel) {
	a.consumer = c
	if a.redeclares {
		a.declare(c)
	}
	deliveries := c.consume(a.name)
	go func() {
		for d := range deliveries {
			if strings.HasPrefix(string(d.Body), a.name+" ") {
				l.received.Store(string(d.Body), true)
			}
			_ = d.Ack(false) // the message is repeated
		}
	}()
}

func (l *rabbitLedger) missing() []string {
	return slices.DeleteFunc(slices.Clone(l.confirmed), func(body string) bool {
		_, received := l.received.Load(body)
		return received
	})
}

// rabbitLedgerTest moves clients one by one as the manual says, up to the cut-over or to an abort after any step.
// Every confirmed message must reach its consumer.
func rabbitLedgerTest(aborts bool) func(*testing.T, rabbitHost) {
	return func(t *testing.T, h rabbitHost) {
		seed := *rabbitSeed
		if seed == 0 {
			seed = rand.Uint64()
		}
		random, l := rand.New(rand.NewPCG(seed, 0)), &rabbitLedger{}
		defer func() { t.Logf("-rabbitmq-seed %d; missing: %q", seed, l.missing()) }()

		n, _ := rabbitTarget(t)
		for i := range 4 {
			a := randomRabbitApp(random, fmt.Sprint("app", i))
			a.producer = h.channel()
			a.declare(a.producer)
			l.startConsumer(a, h.channel())
			l.apps = append(l.apps, a)
		}
		follow := n.start(h.ownArgs("--follow")...)
		follow.waitOutput("following")
		l.produce()

		steps := l.moves(random, n, h)
		if aborts {
			steps = steps[:random.IntN(len(steps)+1)]
		}
		for _, step := range steps {
			step()
			l.produce()
		}

		if aborts {
			l.goBack(n, h)
		} else {
			n.migrate(0, h.ownArgs("--cut-over", "--allow-partial")...)
		}
		follow.waitExit(0)
		l.produce()
		wait.For(t, "every confirmed message is received", func() bool { return len(l.missing()) == 0 })
	}
}

// moves returns a step for each consumer, and then for each producer. One more waits until messages have moved.
func (l *rabbitLedger) moves(random *rand.Rand, n target, h rabbitHost) (steps []func()) {
	for _, a := range l.apps {
		steps = append(steps, func() {
			require.NoError(n.T, a.consumer.Close())
			l.startConsumer(a, h.channelTo(n))
			a.consumerMoved = true
		})
	}
	for _, i := range random.Perm(len(l.apps)) {
		steps = append(steps, func() { l.apps[i].producer = h.channelTo(n) })
	}

	return slices.Insert(steps, random.IntN(len(l.apps)), func() {
		source := h.channel()
		for _, a := range l.apps {
			wait.For(n.T, "the backlog moves", func() bool { return source.ready(a.name) == 0 && (!a.delayed || source.ready(a.name+".delay") == 0) })
		}
	})
}

// goBack follows the manual's way back. The consumers that drain NekoQ declare nothing, which would repair routes.
func (l *rabbitLedger) goBack(n target, h rabbitHost) {
	for _, a := range l.apps {
		if a.consumerMoved {
			l.startConsumer(a, h.channel())
		}
	}
	n.migrate(0, h.ownArgs("--abort")...)
	l.produce()

	for _, a := range l.apps {
		a.producer, a.redeclares = h.channel(), false
		_, err := client.Call(n.T.Context(), n.Client, &mqapi.GetVirtualHost, &mqapi.GetVirtualHostRequest{VirtualHost: h.name})
		if err == nil && !a.consumerMoved {
			l.startConsumer(a, h.channelTo(n))
		}
	}
}
