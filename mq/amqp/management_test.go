package amqp_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"nekoq/configs"
	maintenance "nekoq/services/maintenance/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func managementOn(t *testing.T) func(*configs.Config) {
	return func(cfg *configs.Config) { cfg.Management.Listen = loopback.Addr(t) }
}

// wantHTTP sends a request such as `PUT queues/%2F/q {}` to the management API, as root unless the headers say otherwise.
func (b *broker) wantHTTP(status int, request string, headers ...string) gjson.Result {
	b.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequest(parts[0], "http://"+b.Config.Management.Listen+"/api/"+parts[1], strings.NewReader(parts[2]))
	require.NoError(b.t, err)
	req.Header.Set("Authorization", "Bearer "+b.token)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	req.Close = true

	resp, err := loopback.Client(b.t).Do(req)
	require.NoError(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b.t, err)
	assert.Equal(b.t, status, resp.StatusCode, "%.200s: %s", request, body)
	return gjson.ParseBytes(body)
}

func (b *broker) wantJSON(request, path, want string, headers ...string) {
	b.t.Helper()
	assert.JSONEq(b.t, want, b.wantHTTP(200, request, headers...).Get(path).Raw, request)
}

func publishRequest(queue, properties string) string {
	return `POST exchanges/%2F/amq.default/publish {"routing_key":"` + queue + `","payload":"hello","payload_encoding":"string","properties":` + properties + `}`
}

func TestManagementStatuses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b, long := startBroker(t, managementOn(t)), strings.Repeat("x", 256)
		for _, step := range []struct {
			status  int
			request string
		}{
			{201, `PUT queues/%2F/q {"durable":true,"arguments":{"x-max-length":1,"x-overflow":"reject-publish"}}`},
			{204, `PUT queues/%2f/q/ {"durable":"true","arguments":{"x-max-length":1,"x-overflow":"reject-publish"}}`},
			{400, `PUT queues/%2F/q {}`},
			{201, `POST bindings/%2F/e/amq.topic/q/q {"routing_key":"a.#"}`}, // before any connection has created it
			{204, `DELETE bindings/%2F/e/amq.topic/q/q/a.%2523`},
			{404, `DELETE bindings/%2F/e/amq.topic/q/q/a.%2523`},
			{404, `POST bindings/%2F/e/missing/q/q`},
			{400, `POST bindings/%2F/e/amq.topic/q/q {"routing_key":"` + long + `"}`},
			{401, `POST bindings/%2F/e/amq.default/q/q`},
			{401, `PUT queues/%2F/amq.mine`},
			{400, `PUT queues/%2F/` + long},
			{400, `PUT queues/%2F/a%00b`},
			{400, `PUT queues/%2F/r {"exclusive":true}`},
			{400, `PUT queues/%2F/r {"arguments":{"x-queue-type":"stream"}}`},
			{400, `PUT queues/%2F/r {`},
			{413, `PUT queues/%2F/r ` + strings.Repeat(long, 257)},
			{400, `PUT exchanges/%2F/e {"type":"x-random"}`},
			{401, `DELETE exchanges/%2F/amq.topic`},
			{200, publishRequest("q", `{}`)},
			{400, publishRequest("q", `{}`)},
			{400, publishRequest("r", `{"priority":256}`)},
			{400, publishRequest("r", `{"colour":"red"}`)},
			{400, publishRequest("r", `{"expiration":"soon"}`)},
			{400, publishRequest("r", `{"headers":{"`+long+`":1}}`)},
			{201, `PUT queues/%2F/q%0A`},
			{400, `DELETE queues/%2F/q%0A`},
			{400, `DELETE queues/%2F/q?if-empty=true`},
			{204, `DELETE queues/%2F/q/contents`},
			{204, `DELETE queues/%2F/q?if-empty=true`},
			{404, `DELETE queues/%2F/q`},
			{204, `PUT vhosts/%2F {"description":"changed"}`},
			{201, `PUT vhosts/shop`},
			{201, `PUT queues/shop/q`},
			{404, `GET queues/%2F/amq.vhost%2Fshop%2Fq`},
			{404, `DELETE queues/%2F/amq.vhost%2Fshop%2Fq/contents`},
			{200, `GET aliveness-test/shop`},
			{204, `DELETE vhosts/shop`},
			{404, `GET queues/shop`},
			{400, `GET queues?page=2`},
			{400, `GET queues?page=1&page_size=501`},
			{400, `GET queues?use_regex=true&name=(`},
			{400, `GET queues?use_regex=true&name=()%7B2000000000%7D`},
			{503, `GET health/checks/protocol-listener/stomp`},
			{405, `POST overview`},
			{404, `GET shovels`},
		} {
			b.wantHTTP(step.status, step.request)
		}
		b.wantHTTP(401, "PUT queues/%2F/q", "Sec-Fetch-Site", "cross-site")
		b.wantHTTP(401, "GET aliveness-test/%2F", "Sec-Fetch-Site", "cross-site")
	})
}

func TestManagementListsAndMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, `PUT queues/%2F/dead`)
		b.wantHTTP(201, `PUT queues/%2F/job.b`)
		b.wantHTTP(201, `PUT queues/%2F/job.a {"durable":true,"arguments":{"x-queue-type":"quorum","x-delivery-limit":1,"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"}}`)
		const properties = `{"headers":{"n":[1,"a"]},"priority":3,"timestamp":17,"type":"order"}`
		for range 3 {
			b.wantJSON(publishRequest("job.a", properties), "routed", "true")
		}
		b.wantJSON(publishRequest("missing", "{}"), "routed", "false")

		b.wantJSON("GET queues?sort=messages&sort_reverse=true&columns=name,message_stats.publish", "0", `{"name":"job.a","message_stats":{"publish":3}}`)
		b.wantJSON("GET queues?name=B.&page=2&page_size=1", "[items.#.name,page_count,filtered_count,total_count]", `[["job.b"],2,2,3]`)
		b.wantJSON("GET queues?use_regex=true&name="+url.QueryEscape(`^job\.(?!a)`), "#.name", `["job.b"]`)

		const get = "POST queues/%2F/job.a/get "
		for range 3 { // more often than the delivery limit
			b.wantJSON(get+`{"count":5,"ackmode":"ack_requeue_true"}`, "[#.message_count,0.properties]", `[[2,1,0],`+properties+`]`)
		}
		b.wantJSON(get+`{"count":1,"ackmode":"ack_requeue_false","encoding":"base64","truncate":3}`, "0.[payload,payload_bytes]", `["aGVs",5]`)
		b.wantJSON(get+`{"count":1,"ackmode":"reject_requeue_false"}`, "#.payload", `["hello"]`)
		time.Sleep(time.Second)
		b.wantJSON("GET queues", "#.messages_ready", `[1,1,0]`)
	})
}

func TestManagementNeedsThePermissionsOfAMQP(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.enableAuth()
		for _, request := range []string{
			`PUT vhosts/other`, `PUT queues/other/q`, `PUT queues/%2F/q`, `PUT exchanges/%2F/e`, `POST bindings/%2F/e/e/q/q`,
			`PUT users/ann {"password":"a long passphrase","tags":"management"}`, `PUT permissions/%2F/ann {"configure":"^own","write":"^own","read":"^own"}`,
		} {
			b.wantHTTP(201, request)
		}
		b.dial()
		connection := url.PathEscape(b.wantHTTP(200, "GET connections").Get("0.name").Str)

		login := http.Request{Header: http.Header{}}
		login.SetBasicAuth("ann", "a long passphrase")
		ann := []string{"Authorization", login.Header.Get("Authorization")}
		for _, request := range []string{
			`PUT queues/%2F/q`, `DELETE queues/%2F/q`, `DELETE queues/%2F/q/contents`, `POST queues/%2F/q/get {"count":1,"ackmode":"ack_requeue_true"}`,
			`PUT exchanges/%2F/e`, `DELETE exchanges/%2F/e`, `POST bindings/%2F/e/e/q/own`, `DELETE bindings/%2F/e/e/q/q/~`, publishRequest("q", "{}"),
			`PUT queues/%2F/own {"arguments":{"x-dead-letter-exchange":"e"}}`, `PUT exchanges/%2F/own {"arguments":{"alternate-exchange":"e"}}`,
			`GET queues/other`, `GET queues/missing`, `PUT vhosts/new`, `DELETE vhosts/other`, `GET nodes`, `GET aliveness-test/%2F`,
		} {
			b.wantHTTP(401, request, ann...)
		}
		b.wantHTTP(201, `PUT queues/%2F/own`, ann...)
		b.wantJSON("GET queues", "#.vhost", `["/","/"]`, ann...)
		b.wantJSON("GET connections", "#", "0", ann...)
		b.wantHTTP(404, "DELETE connections/"+connection, ann...)
		b.wantHTTP(204, `PUT users/ann {"password":"a long passphrase","tags":"monitoring"}`)
		b.wantHTTP(404, "GET queues/missing", ann...)
		b.wantJSON("GET connections", "#", "1", ann...)
		b.wantHTTP(400, publishRequest("q", `{"user_id":"ann"}`))
		b.wantHTTP(401, "GET overview", "Authorization", "")
	})
}

func TestManagementShowsTheWholeCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, managementOn(t))
		leader, b, third := brokerOn(t, c.Leader()), brokerOn(t, c.Followers()[0]), c.Followers()[1]
		b.wantHTTP(201, "PUT queues/%2F/q")
		conn := leader.dial()
		closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
		ch, err := conn.Channel()
		require.NoError(t, err)
		require.NoError(t, ch.Qos(2, 0, false))
		_, err = ch.Consume("q", "", false, false, false, false, nil)
		require.NoError(t, err)
		for range 16 {
			time.Sleep(time.Second)
			leader.wantHTTP(200, publishRequest("q", "{}"))
		}

		b.wantJSON("GET queues/%2F/q", "[messages,messages_ready,messages_unacknowledged,consumers]", "[16,14,2,1]")
		require.InDelta(t, 1, b.wantHTTP(200, "GET queues/%2F/q").Get("message_stats.publish_details.rate").Num, 0.25)
		b.wantJSON("GET overview", "[object_totals.connections,object_totals.channels,listeners.#]", "[1,1,6]")
		b.wantJSON("GET nodes", "#.mem_alarm", "[false,false,false]")
		b.wantHTTP(204, "DELETE connections/"+url.PathEscape(b.wantHTTP(200, "GET connections").Get("0.name").Str), "X-Reason", "too slow")
		require.Contains(t, wait.Receive(t, "the close", closed).Reason, "too slow")

		b.wantHTTP(200, "GET health/checks/node-is-quorum-critical")
		call(leader, &maintenance.Set, &maintenance.SetRequest{ID: third.ID(), On: true})
		time.Sleep(time.Second)
		require.Equal(t, "failed", brokerOn(t, third).wantHTTP(503, "GET health/checks/local-alarms").Get("status").Str)
		third.Kill()
		time.Sleep(15 * time.Second)
		b.wantHTTP(503, "GET health/checks/node-is-quorum-critical")
		b.wantJSON("GET nodes/"+third.ID(), "[running,uptime]", "[false]")
		c.Isolate(b.Node)
		b.wantHTTP(503, "GET health/checks/virtual-hosts")
	})
}

func TestManagementSharesTLSAndRateLimitsWithAMQP(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true, Setup: func(n *nodes.Node) {
			managementOn(t)(&n.Config)
			n.Config.Limits.Rules = []string{"1/s burst 1 via amqp"}
		}})
		transport := loopback.Transport(t)
		transport.TLSClientConfig, transport.DisableKeepAlives = c.TLS, true
		status := func(scheme string) int {
			address := url.URL{Scheme: scheme, User: url.UserPassword("root", c.Token), Host: c.Nodes[0].Config.Management.Listen, Path: "/api/overview"}
			resp, err := (&http.Client{Transport: transport}).Get(address.String())
			require.NoError(t, err)
			defer resp.Body.Close()
			return resp.StatusCode
		}
		require.Equal(t, []int{401, 200, 429}, []int{status("http"), status("https"), status("https")})
	})
}

func TestManagementStopsAtAHandover(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		setSite := func(from, to state.SiteMode) {
			cmd := state.SetSite(from, to)
			require.NoError(t, errorOf(replica.Submit(replica.AsNode(t.Context(), "test"), b.App.Replica(), cmd.Kind, cmd.Payload)))
			time.Sleep(time.Second)
		}
		setSite(state.SiteActive, state.SiteHeld)
		b.wantHTTP(201, "PUT queues/%2F/q")
		setSite(state.SiteHeld, state.SiteActive)

		setSite(state.SiteActive, state.SiteHandingOver)
		for _, request := range []string{"GET queues", "GET definitions", "GET health/checks/alarms", "PUT users/ann", publishRequest("q", "{}")} {
			require.Contains(t, b.wantHTTP(503, request).Get("reason").Str, "handed over")
		}
		setSite(state.SiteHandingOver, state.SiteActive)
		b.wantJSON(publishRequest("q", "{}"), "routed", "true")
	})
}
