package amqp_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/pipelines"
	pipelinesapi "nekoq/pipelines/api"
	"nekoq/pipelines/pipelinefile"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// site has the exchanges and queues "in" and "out", each queue bound to the exchange of its name.
type site struct {
	*broker
	ch *amqp091.Channel
}

func withPipelines(cfg *configs.Config) {
	cfg.Services.Pipelines = true
	cfg.Pipelines.Runtime = pipelines.RuntimeOn
}

func startSite(t *testing.T, changes ...func(*configs.Config)) *site {
	return siteOn(startBroker(t, append(changes, withPipelines)...))
}

func siteOn(b *broker) *site {
	s := &site{broker: b, ch: b.channel()}
	for _, name := range []string{"in", "out"} {
		s.declareExchange(name, "fanout", nil)
		declareQueue(b.t, s.ch, name, amqp091.Table{"x-max-priority": 100, "x-dead-letter-exchange": "missing"}) // so it keeps dead letters
		s.bind(name, "", name, nil)
	}
	return s
}

func (s *site) declareExchange(name, kind string, args amqp091.Table) {
	require.NoError(s.t, s.ch.ExchangeDeclare(name, kind, true, false, false, false, args))
}

func (s *site) bind(queue, key, exchange string, args amqp091.Table) {
	require.NoError(s.t, s.ch.QueueBind(queue, key, exchange, false, args))
}

func pipelineOf(t *testing.T, name, fields string) *pipelinesapi.ApplyRequest {
	request := &pipelinesapi.ApplyRequest{Ref: pipelinesapi.Ref{Name: name}}
	require.NoError(t, json.Unmarshal([]byte("{"+fields+"}"), request))
	return request
}

func (s *site) pipeline(name, fields string) {
	call(s.broker, &pipelinesapi.Apply, pipelineOf(s.t, name, fields))
}

// awkwardKey is valid only in AMQP.
const awkwardKey = "mail to..*"

func (s *site) send(exchange string, m amqp091.Publishing) {
	require.NoError(s.t, s.ch.PublishWithContext(s.t.Context(), exchange, awkwardKey, false, false, m))
}

func (s *site) get(queue string) (d amqp091.Delivery) {
	s.t.Helper()
	wait.For(s.t, "a message in "+queue, func() (ok bool) {
		var err error
		d, ok, err = s.ch.Get(queue, true)
		require.NoError(s.t, err)
		return ok
	})
	return d
}

// kill makes the next message of a queue a dead letter, and returns that.
func (s *site) kill(queue string) api.Message {
	taken := call(s.broker, &api.Take, &api.TakeRequest{Queue: queue, Wait: operation.Duration(10 * time.Second)})
	call(s.broker, &api.Settle, &api.SettleRequest{Queue: queue, Action: api.Reject, Receipts: []string{taken.Messages[0].Receipt}})

	var dead []api.Message
	wait.For(s.t, "a dead letter", func() bool {
		dead = call(s.broker, &api.ListDead, &api.DeadRequest{Queue: queue}).Messages
		return len(dead) > 0
	})
	return dead[0]
}

// fullMessage has every property, and a header of every type.
func fullMessage(user string) amqp091.Publishing {
	return amqp091.Publishing{
		ContentType: "application/json", ContentEncoding: "utf-8", DeliveryMode: amqp091.Transient, Priority: 77,
		CorrelationId: "c", ReplyTo: "replies", Expiration: "600000", MessageId: "m", Timestamp: time.Unix(1<<33, 0),
		Type: "task", UserId: user, AppId: "shop", Body: []byte(`{"n": 1}`),
		Headers: amqp091.Table{
			"null": nil, "bool": false, "small": int16(-1), "int": int32(3), "large": int64(1 << 40), "float": 1.5,
			"decimal": amqp091.Decimal{Scale: 2, Value: 159}, "bytes": []byte{0, 0xff}, "time": time.Unix(1, 0), "a: name": "two\nlines",
			"list": []any{nil, int32(30)}, "table": amqp091.Table{"inner": []any{true}}, "CC": []any{"copy"},
			"too large for text": strings.Repeat("x", 70<<10),
		},
	}
}

func publishingOf(d amqp091.Delivery) amqp091.Publishing {
	return amqp091.Publishing{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
		CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
		Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body, Headers: d.Headers,
	}
}

func throughPipelines(definitions ...string) func(*site, amqp091.Publishing) {
	return func(s *site, m amqp091.Publishing) {
		for i, fields := range definitions {
			s.pipeline("p"+strings.Repeat("i", i), fields)
		}
		s.send("in", m)
	}
}

const inToOut = `"source": {"queue": "in"}, "sink": {"topic": "out"}`

// paths lists the ways on which NekoQ carries a message. Each takes it to the queue "out".
// A restore from a backup and a migration copy the stored bytes, and have tests of their own.
var paths = map[string]struct {
	carry func(*site, amqp091.Publishing)
	key   string   // if it is not the original's
	body  string   // likewise
	adds  []string // headers
}{
	"pipeline from a queue": {carry: throughPipelines(inToOut)},
	"pipeline from a topic": {carry: func(s *site, m amqp091.Publishing) {
		call(s.broker, &api.SetTopic, &api.SetTopicRequest{Topic: "plain"})
		s.pipeline("p", `"source": {"topic": "plain"}, "sink": {"topic": "out"}`)
		s.send("plain", m)
	}},
	"pipeline to a queue": {carry: throughPipelines(`"source": {"queue": "in"}, "sink": {"queue": "out"}`), key: "out"},
	"filter":              {carry: throughPipelines(inToOut + `, "steps": [{"filter": {"specversion": ["1.0"]}}]`)},
	"undone step":         {carry: throughPipelines(inToOut + `, "steps": [{"constant": 1}, {"original": true}]`)},
	"route": {carry: throughPipelines(`"source": {"queue": "in"}, "sink": {"topic": "in"},
		"steps": [{"route": [{"when": {"specversion": ["1.0"]}, "topic": "out"}]}]`)},
	"two pipelines": {carry: throughPipelines(`"source": {"queue": "in"}, "sink": {"topic": "middle"}`,
		`"source": {"topic": "middle"}, "sink": {"topic": "out"}`)},
	"bad record": {
		carry: throughPipelines(`"source": {"queue": "in"}, "sink": {"topic": "in"},
			"steps": [{"template": "${$.data.missing}"}], "on_error": {"topic": "out"}`),
		adds: []string{"nekoq-error", "nekoq-pipeline"},
	},
	"loop of queues": {
		carry: throughPipelines(`"source": {"queue": "in"}, "sink": {"queue": "in"}, "on_error": {"topic": "out"}`),
		key:   "in",
		adds:  []string{"nekoq-error", "nekoq-pipeline"},
	},
	"redrive": {carry: func(s *site, m amqp091.Publishing) {
		s.send("out", m)
		s.kill("out")
		call(s.broker, &api.Redrive, &api.RedriveRequest{Queue: "out"})
	}},
	"redrive with another body": {body: "corrected", carry: func(s *site, m amqp091.Publishing) {
		s.send("out", m)
		dead := s.kill("out")
		edited := api.NewMessage{Key: dead.Key, Headers: dead.Headers, Priority: dead.Priority, Content: api.ContentOf([]byte("corrected"))}
		call(s.broker, &api.Redrive, &api.RedriveRequest{Queue: "out", IDs: []string{dead.ID}, Message: &edited})
	}},
	"replay": {carry: func(s *site, m amqp091.Publishing) {
		call(s.broker, &api.SetTopic, &api.SetTopicRequest{Topic: "kept", TopicSpec: api.TopicSpec{KeepMessages: 10}})
		call(s.broker, &api.Bind, &api.Binding{Topic: "kept", Queue: "out"})
		s.send("kept", m)
		s.get("out")
		call(s.broker, &api.Seek, &api.SeekRequest{Queue: "out", Topic: "kept"})
	}},
	"alternate": {carry: func(s *site, m amqp091.Publishing) {
		s.declareExchange("unbound", "direct", amqp091.Table{"alternate-exchange": "out"})
		s.send("unbound", m)
	}},
}

func bareMessage(string) amqp091.Publishing { return amqp091.Publishing{Body: []byte("text")} }

func structuredEvent(string) amqp091.Publishing {
	const event = `{"specversion": "1.0", "id": "1", "source": "/shop", "type": "sold", "data": {"n": 1}}`
	return amqp091.Publishing{ContentType: "application/cloudevents+json", Body: []byte(event)}
}

func TestEveryPathKeepsAnAMQPMessage(t *testing.T) {
	messages := map[string]func(user string) amqp091.Publishing{
		"full":             fullMessage,
		"bare":             bareMessage,
		"structured event": structuredEvent,
	}

	for name, path := range paths {
		for kind, newMessage := range messages {
			t.Run(name+"/"+kind, func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					s := startSite(t)
					user, _ := s.login()
					want := newMessage(user)
					path.carry(s, want)

					got := s.get("out")
					for _, header := range path.adds {
						require.NotEmpty(t, got.Headers[header])
						delete(got.Headers, header)
					}
					if len(path.adds) > 0 && len(got.Headers) == 0 {
						got.Headers = nil
					}
					if path.body != "" {
						want.Body = []byte(path.body)
					}
					require.Equal(t, want, publishingOf(got))
					require.Equal(t, cmp.Or(path.key, awkwardKey), got.RoutingKey)
				})
			})
		}
	}
}

func TestAMQPMessageDoesNotReturnToItsExchange(t *testing.T) {
	for _, keepAMQP := range []string{"true", "false"} {
		virtual.Run(t, keepAMQP, func(t *testing.T) {
			s := startSite(t)
			for from, to := range map[string]string{"in": "out", "out": "in"} {
				declareQueue(t, s.ch, "link-"+from, nil)
				s.bind("link-"+from, "", from, nil)
				s.pipeline(from, fmt.Sprintf(`"source": {"queue": "link-%s"}, "sink": {"topic": %q}, "keep_amqp": %s`, from, to, keepAMQP))
			}

			for _, m := range []amqp091.Publishing{bareMessage(""), structuredEvent("")} {
				require.NoError(t, s.ch.PublishWithContext(t.Context(), "in", "key", false, false, m))
			}
			s.awaitRead("out", 2)
			require.Len(t, drainQueue(t, s.ch, "in"), 2)
			require.Len(t, drainQueue(t, s.ch, "out"), 2)
		})
	}
}

// A delay queue sends a dead letter back to the exchange that the pipeline has published it to, with the same key.
func TestDeadLetterMayReturnToItsExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.declareExchange("middle", "headers", nil)
		declareQueue(t, s.ch, "delay", amqp091.Table{"x-message-ttl": 1000, "x-dead-letter-exchange": "middle"})
		declareQueue(t, s.ch, "expired", nil)
		s.bind("delay", "", "middle", nil)
		s.bind("expired", "", "middle", amqp091.Table{"x-match": "all-with-x", "x-first-death-reason": "expired"})
		s.pipeline("there", `"source": {"queue": "in"}, "sink": {"topic": "middle"}`)
		s.send("in", bareMessage(""))
		s.awaitRead("there", 1)
		call(s.broker, &pipelinesapi.Delete, &pipelinesapi.Ref{Name: "there"})

		time.Sleep(time.Minute)
		s.pipeline("back", `"source": {"queue": "expired"}, "sink": {"topic": "in"}`)
		require.Equal(t, "text", string(s.get("in").Body))
	})
}

func (s *site) awaitRead(pipeline string, records uint64) {
	wait.For(s.t, "the pipeline "+pipeline, func() bool {
		return call(s.broker, &pipelinesapi.Get, &pipelinesapi.Ref{Name: pipeline}).Counts.Read >= records
	})
}

func TestOnlyAStoredPipelineMayReadAnExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		for _, exchange := range []string{"in", "amq.topic"} {
			_, err := client.Call(t.Context(), s.admin(), &pipelinesapi.Apply, pipelineOf(t, "p", `"source": {"topic": "`+exchange+`"}, "sink": {"queue": "out"}`))
			require.ErrorContains(t, err, "is an AMQP exchange")
			require.ErrorContains(t, err, "name that queue in source.queue")
		}

		const stored = `"source": {"topic": "later"}, "sink": {"queue": "out"}`
		call(s.broker, &api.SetTopic, &api.SetTopicRequest{Topic: "later"})
		s.pipeline("p", stored)
		call(s.broker, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "later"})
		s.declareExchange("later", "fanout", nil)

		applied := call(s.broker, &pipelinesapi.Apply, pipelineOf(t, "p", stored+`, "parallel": 2`))
		require.Len(t, applied.Warnings, 1)
		require.Contains(t, applied.Warnings[0], "is an AMQP exchange")
		s.send("later", bareMessage(""))
		require.Equal(t, "text", string(s.get("out").Body))
	})
}

func TestKeepAMQPIsTrueFalseOrUnset(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		user, _ := s.login()
		const toQueue = `"source": {"queue": "in"}, "sink": {"queue": "out"}`

		for _, step := range []struct {
			fields, outcome string
			keeps           bool
		}{
			{inToOut + `, "keep_amqp": false`, pipelinesapi.Created, false},
			{inToOut, pipelinesapi.Unchanged, false},
			{inToOut + `, "keep_amqp": true`, pipelinesapi.Updated, true},
			{inToOut + `, "keep_amqp": true`, pipelinesapi.Unchanged, true},
			{inToOut, pipelinesapi.Unchanged, true},
			{inToOut + `, "keep_amqp": false`, pipelinesapi.Updated, false},
			{toQueue, pipelinesapi.Updated, true},
			{toQueue + `, "keep_amqp": true`, pipelinesapi.Unchanged, true},
			{inToOut, pipelinesapi.Updated, true},
		} {
			for _, dryRun := range []bool{true, false} {
				request := pipelineOf(t, "p", step.fields)
				request.DryRun = dryRun
				applied := call(s.broker, &pipelinesapi.Apply, request)
				require.Equal(t, step.outcome, applied.Outcome, step.fields)
				require.Equal(t, &step.keeps, applied.Pipeline.Spec.KeepAMQP, step.fields)
				if step.outcome == pipelinesapi.Unchanged {
					require.Empty(t, applied.Fields, step.fields)
				}
			}

			time.Sleep(time.Minute) // until the runtime has the definition
			s.send("in", fullMessage(user))
			got := publishingOf(s.get("out"))
			if step.keeps {
				require.Equal(t, fullMessage(user), got, step.fields)
			} else {
				require.NotEmpty(t, got.Headers["ce-id"], step.fields)
			}
		}

		require.ErrorContains(t, pipelineOf(t, "p", toQueue+`, "keep_amqp": false`).Validate(), "use sink.topic")
	})
}

func TestForwardedPropertiesTakeEffect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.declareExchange("later", "x-delayed-message", amqp091.Table{"x-delayed-type": "headers"})
		s.bind("out", "", "later", amqp091.Table{"size": int32(3), "ce-specversion": "1.0"})
		s.pipeline("p", `"source": {"queue": "in"}, "sink": {"topic": "later"}`)

		matching := amqp091.Table{"size": int32(3)}
		s.send("in", amqp091.Publishing{Body: []byte("delayed"), Headers: amqp091.Table{"size": int32(3), "x-delay": int32(600_000)}})
		s.send("in", amqp091.Publishing{Body: []byte("text"), Headers: amqp091.Table{"size": "3"}})
		s.send("in", amqp091.Publishing{Body: []byte("low"), Headers: matching, Priority: 20})
		s.send("in", amqp091.Publishing{Body: []byte("high"), Headers: matching, Priority: 30})
		s.send("in", amqp091.Publishing{Body: []byte("expired"), Headers: matching, Expiration: "60000"})
		wait.For(t, "the pipeline", func() bool {
			return call(s.broker, &pipelinesapi.Get, &pipelinesapi.Ref{Name: "p"}).Counts.Written == 5
		})

		time.Sleep(2 * time.Minute)
		require.Equal(t, []string{"high", "low"}, drainQueue(t, s.ch, "out"))
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"delayed"}, drainQueue(t, s.ch, "out"))
	})
}

func TestOtherProtocolsSeeTheAttributesOfAForwardedMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.pipeline("p", inToOut)
		s.send("in", amqp091.Publishing{Body: []byte("{}"), Headers: amqp091.Table{"retries": int32(2)}})

		taken := call(s.broker, &api.Take, &api.TakeRequest{Queue: "out", Wait: operation.Duration(20 * time.Second)})
		headers := taken.Messages[0].Headers
		require.Equal(t, "2", headers.Get("retries"))
		require.Equal(t, "/v1/mq/topics/in", headers.Get("ce-source"))
		require.Equal(t, "application/json", headers.Get("content-type"))
	})
}

func TestLargestMessagePassesAPipeline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const limit = 4096
		s := startSite(t, func(cfg *configs.Config) { cfg.MQ.MaxMessageBytes = limit })
		s.pipeline("p", inToOut)
		body := make([]byte, limit-len(awkwardKey)-2 /* the property flags */)
		s.send("in", amqp091.Publishing{Body: body})
		require.Equal(t, body, s.get("out").Body)
	})
}

func TestStepCannotEnlargeHeadersBeyondAFrame(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.pipeline("p", inToOut+`, "steps": [{"constant": 1}]`)

		// In binary mode, the extension would become a header.
		event := `{"specversion": "1.0", "id": "1", "source": "/shop", "type": "sold", "note": "` + strings.Repeat("y", 50_000) + `"}`
		headers := amqp091.Table{"large": strings.Repeat("z", 100_000)}
		s.send("in", amqp091.Publishing{ContentType: "application/cloudevents+json", Headers: headers, Body: []byte(event)})

		wait.For(t, "the pipeline to stop", func() bool {
			return strings.Contains(call(s.broker, &pipelinesapi.Get, &pipelinesapi.Ref{Name: "p"}).Reason, "a frame holds 131052")
		})

		s.pipeline("p", inToOut)
		require.Equal(t, event, string(s.get("out").Body))
	})
}

func TestBacklogPassesIntoAQueueThatIsShorterThanABatch(t *testing.T) {
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		virtual.Test(t, func(t *testing.T) {
			s := startSite(t)
			declareQueue(t, s.ch, "short", amqp091.Table{limit: 2, "x-overflow": "reject-publish"})
			bodies := strings.Split("abcdefgh", "")
			publishBodies(t, s.ch, "", "in", bodies...)

			s.pipeline("shovel", `"source": {"queue": "in"}, "sink": {"queue": "short"}`)
			for _, body := range bodies {
				require.Equal(t, body, string(s.get("short").Body), limit)
			}
		})
	}
}

func TestForwardingBypassesNoPermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		declareQueue(t, s.ch, "copy", nil)
		rules := []string{"allow * pipeline", "allow read,consume,publish queue/in", "allow publish queue/out", "allow write topic/out"}
		eve := nodes.Connect(t, client.Config{Endpoints: []string{s.Config.Native.Listen}, NoDiscovery: true, Token: s.addUser("eve", rules...)})
		s.ch = s.channel()
		apply := func(c *client.Client, name, fields string) error {
			_, err := client.Call(t.Context(), c, &pipelinesapi.Apply, pipelineOf(t, name, fields))
			return err
		}
		passes := func(c *client.Client, name, fields string) amqp091.Publishing {
			require.NoError(t, apply(c, name, fields))
			s.send("in", fullMessage("root"))
			got := publishingOf(s.get("out"))
			call(s.broker, &pipelinesapi.Delete, &pipelinesapi.Ref{Name: name})
			time.Sleep(time.Minute)
			return got
		}

		const toQueue = `"source": {"queue": "in"}, "sink": {"queue": "out"}`
		require.Equal(t, fullMessage("root"), passes(eve, "unchanged", toQueue))
		require.Empty(t, drainQueue(t, s.ch, "copy"), "CC names a queue to which eve may not write")

		want := fullMessage("root")
		want.Body = []byte("2")
		require.Equal(t, want, passes(s.admin(), "own", toQueue+`, "steps": [{"constant": 2}]`))
		want.UserId = ""
		require.Equal(t, want, passes(eve, "foreign", toQueue+`, "steps": [{"constant": 2}]`))

		err := apply(eve, "denied", `"source": {"queue": "in"}, "sink": {"queue": "copy"}`)
		require.Equal(t, errs.Forbidden, errs.CodeOf(err))
		_, err = client.Call(t.Context(), eve, &api.Forward, &api.ForwardRequest{Runtime: "r", Topic: "out", Messages: make([]api.NewMessage, 1)})
		require.Equal(t, errs.Forbidden, errs.CodeOf(err))

		s.send("in", fullMessage("root"))
		dead := s.kill("in")
		edited := api.NewMessage{Key: dead.Key, Headers: dead.Headers, Content: api.ContentOf(want.Body)}
		_, err = client.Call(t.Context(), eve, &api.Redrive, &api.RedriveRequest{Queue: "in", IDs: []string{dead.ID}, Message: &edited})
		require.NoError(t, err)
		require.Equal(t, want, publishingOf(s.get("in")))
	})
}

func TestAdviceForAShovelWorksAsWritten(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		_, err := s.importFile("", `{"parameters": [{"vhost": "/", "component": "shovel", "name": "s", "value": {}}]}`)
		require.Error(t, err)
		advice := regexp.MustCompile(`save (\{.*\}) as`).FindStringSubmatch(err.Error())
		require.NotNil(t, advice, err)

		call(s.broker, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: "mail"})
		file := strings.NewReplacer("amq.vhost/HOST/FROM", "in", "HOST/TO", "mail/tasks").Replace(advice[1])
		parsed, err := pipelinefile.Parse("shovel.yaml", []byte(file), nil)
		require.NoError(t, err)
		call(s.broker, &pipelinesapi.Apply, &pipelinesapi.ApplyRequest{Ref: pipelinesapi.Ref{Name: parsed[0].Name}, Spec: parsed[0].Spec})

		user, _ := s.login()
		s.send("in", fullMessage(user))
		wait.For(t, "the pipeline to miss its queue", func() bool {
			return strings.Contains(call(s.broker, &pipelinesapi.Get, &pipelinesapi.Ref{Name: "shovel"}).Reason, "sink.queue")
		})
		s.ch = openChannel(t, s.openHost("mail"))
		declareQueue(t, s.ch, "tasks", nil)
		require.Equal(t, fullMessage(user), publishingOf(s.get("tasks")))
	})
}
