package amqp_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestManagementListsChannelsAndConsumersOfAllNodes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, managementOn(t))
		first, second, b := brokerOn(t, c.Nodes[0]), brokerOn(t, c.Nodes[1]), brokerOn(t, c.Nodes[2])

		conn := first.dial()
		active := openChannel(t, conn)
		declareQueue(t, active, "q", amqp091.Table{"x-single-active-consumer": true})
		require.NoError(t, active.Confirm(false))
		require.NoError(t, active.Qos(2, 0, false))
		require.NoError(t, errorOf(active.Consume("q", "a", false, false, false, false, nil)))
		publishBodies(t, active, "", "q", "1", "2", "3")
		require.NoError(t, openChannel(t, conn).Tx())

		waiting := second.channel()
		declareQueue(t, waiting, "own", nil)
		require.NoError(t, errorOf(waiting.Consume("q", "b", false, false, false, false, nil)))
		require.NoError(t, errorOf(waiting.Consume("own", "c", true, true, false, false, amqp091.Table{"x-priority": 5})))
		time.Sleep(time.Second)

		b.wantJSON("GET channels?sort=consumer_count", "#.[number,confirm,transactional,prefetch_count,consumer_count,messages_unacknowledged]",
			`[[2,false,true,0,0,0],[1,true,false,2,1,2],[1,false,false,0,2,0]]`)
		b.wantJSON("GET consumers/%2F?sort=consumer_tag", "#.[queue.name,activity_status,active,ack_required,exclusive,prefetch_count,arguments]",
			`[["q","single_active",true,true,false,2,{}],["q","waiting",false,true,false,0,{}],["own","up",true,false,true,0,{"x-priority":5}]]`)
		b.wantJSON("GET consumers?sort=consumer_tag&page=2&page_size=2&columns=channel_details.node", "[items,total_count]",
			`[[{"channel_details":{"node":"`+second.ID()+`"}}],3]`)

		details := b.wantHTTP(200, "GET consumers?sort=consumer_tag").Get("0.channel_details")
		connection := url.PathEscape(details.Get("connection_name").Str)
		b.wantJSON("GET channels/"+url.PathEscape(details.Get("name").Str), "[node,number]", `["`+first.ID()+`",1]`)
		b.wantJSON("GET connections/"+connection+"/channels", "#.number", "[1,2]")
		b.wantHTTP(404, "GET channels/"+connection)
		b.wantHTTP(404, "GET connections/missing/channels")
		b.wantHTTP(404, "GET consumers/missing")

		require.NoError(t, conn.Close())
		time.Sleep(time.Second)
		b.wantJSON("GET consumers", "#.[consumer_tag,activity_status]", `[["b","single_active"],["c","up"]]`)
		b.wantJSON("GET vhosts/%2F/channels", "#", "1")
	})
}

func TestOnlyMonitoringSeesTheChannelsOfOthers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		ann := b.addRabbitUser("ann", "management", "", "", ".*")
		monitor := b.addRabbitUser("monitor", "monitoring", "", "", "")
		b.wantHTTP(201, "PUT vhosts/other")
		b.wantHTTP(201, "PUT queues/%2F/q")

		require.NoError(t, errorOf(b.channel().Consume("q", "", false, false, false, false, nil)))
		foreign := b.wantHTTP(200, "GET channels").Get("0")
		require.NoError(t, errorOf(ann.channel().Consume("q", "", false, false, false, false, nil)))

		for _, path := range []string{"channels", "vhosts/%2F/channels", "consumers", "consumers/%2F"} {
			b.wantJSON("GET "+path, "#", "1", ann.headers...)
			b.wantJSON("GET "+path, "#", "2", monitor.headers...)
		}
		b.wantJSON("GET consumers", "#.channel_details.user", `["ann"]`, ann.headers...)
		b.wantHTTP(404, "GET channels/"+url.PathEscape(foreign.Get("name").Str), ann.headers...)
		b.wantHTTP(404, "GET connections/"+url.PathEscape(foreign.Get("connection_details.name").Str)+"/channels", ann.headers...)
		b.wantHTTP(401, "GET consumers/other", ann.headers...)
		b.wantHTTP(401, "GET consumers/missing", ann.headers...)
		b.wantJSON("GET consumers/other", "#", "0", monitor.headers...)
	})
}

func TestManagementRefusesToListTooManyChannels(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, "PUT vhosts/other")
		for range 10 {
			conn := b.dial()
			for range 2000 {
				openChannel(t, conn)
			}
		}
		b.wantJSON("GET channels?page=1", "total_count", "20000")

		b.channel()
		require.Contains(t, b.wantHTTP(413, "GET channels?page=1").Get("reason").Str, "at most 20000 channels")
		b.wantJSON("GET vhosts/other/channels", "#", "0")
		b.wantJSON("GET consumers", "#", "0")
	})
}

func TestManagementMeasuresTraffic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		ch := b.channel()
		for range 12 {
			publishBodies(t, ch, "", "nowhere", strings.Repeat("x", 10_000))
			time.Sleep(time.Second)
		}

		busy := b.wantHTTP(200, "GET connections").Get("0")
		require.InDelta(t, 120_000, busy.Get("recv_oct").Num, 2000)
		require.InDelta(t, 10_000, busy.Get("recv_oct_details.rate").Num, 200)
		require.InDelta(t, 1000, busy.Get("send_oct").Num, 900)

		time.Sleep(10 * time.Second)
		require.Less(t, b.wantHTTP(200, "GET connections").Get("0.recv_oct_details.rate").Num, 10.0, "only heartbeats")
	})
}
