package binary_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

func fillQueue(i *incident) {
	message := `{"messages":[{"text":"` + randomText(256<<10) + `"}]}`
	publish := func(int) error { return i.shop.call("POST", "/v1/mq/queues/shop-orders/messages", message) }
	require.NoError(i.T, i.shop.call("PUT", "/v1/mq/queues/shop-orders", "{}"))
	i.repeatUntilRejected("storage_full", publish)

	// The producer keeps trying, and takes the room that a trim of the log frees.
	for range 3 {
		i.requireOthersWork()
		for publish(0) == nil {
		}
	}
	require.ErrorContains(i.T, publish(0), "shop-orders")
	i.requireAttention("shop-orders")

	i.MustNekoq("mq", "purge", "shop-orders")
	i.requireRecovery(func() error { return publish(0) })
	i.MustNekoq("mq", "queues", "delete", "shop-orders")

	for _, n := range i.Nodes {
		i.requireRecovery(func() error { return i.defragment(n) })
	}
}

// defragment returns the free pages of a node's state file to its disk, and fails until packages fit again.
func (i *incident) defragment(n *process.Nekoq) error {
	if out, err := runCLI(i.T, bin, n, "kv", "defrag"); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if i.metric(n, "nekoq_disk_room_bytes") < 16<<20 {
		return errors.New("the disk is still nearly full")
	}
	return nil
}

func fillVirtualHost(i *incident) {
	const queue = "/v1/mq/queues/amq.vhost%2Fshop%2Forders"
	i.MustNekoq("mq", "vhosts", "create", "shop", "--max-bytes", "2MiB")
	i.MustNekoq("mq", "queues", "create", "orders", "--vhost", "shop")

	// The limit holds whoever publishes.
	message := `{"messages":[{"text":"` + randomText(64<<10) + `"}]}`
	publish := func(int) error { return i.asOperator().call("POST", queue+"/messages", message) }
	i.repeatUntilRejected(`virtual host \"shop\" is full`, publish)

	i.requireOthersWork()
	i.requireAttention("orders")

	i.MustNekoq("mq", "purge", "orders", "--vhost", "shop")
	i.requireRecovery(func() error { return publish(0) })
}

func retainMany(i *incident) {
	device, err := i.shop.connectMQTT("shop", teamPassword)
	require.NoError(i.T, err)
	defer device.Close()

	retain := func(n int) error { return i.shop.retain(device, fmt.Sprint("state/", n), strings.Repeat("r", 16<<10)) }
	retained := i.repeatUntilRejected("shop-devices", retain)
	require.NoError(i.T, retain(0), "a request that adds nothing")

	i.requireOthersWork()
	i.requireAttention("shop-devices")
	for _, other := range i.others.teams {
		meter, err := other.connectMQTT(other.name, teamPassword)
		require.NoError(i.T, err)
		require.NoError(i.T, other.retain(meter, "reading", strings.Repeat("r", 16<<10)))
		require.NoError(i.T, meter.Close())
	}

	i.MustNekoq("mq", "mqtt", "delete-retained", "--filter", "shop-devices/#")
	i.requireRecovery(func() error { return retain(retained) })
}

func rewriteKey(i *incident) {
	value := randomText(200_000)
	put := func(int) error { return i.shop.call("PUT", "/v1/warehouse/kv/shop%2Fstate", value) }
	i.MustNekoq("kv", "space", "--set-limit", fmt.Sprint(20<<20))
	i.repeatUntilRejected("compact", put)

	i.requireOthersWork()
	i.requireAttention("shop/")

	i.MustNekoq("kv", "compact", jsonField(i.T, i.MustNekoq("kv", "status", "-o", "json"), "revision"))
	i.requireRecovery(func() error { return put(0) })
}

func hangJobs(i *incident) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(i.T, err)
	defer silent.Close()

	require.NoError(i.T, i.shop.setJob("sync", "http://"+silent.Addr().String()))
	for range sharedSlots*len(i.Nodes) + 10 {
		require.NoError(i.T, i.shop.call("POST", "/v1/scheduling/jobs/sync/run?area=shop", "{}"))
	}

	i.requireAttention("area shop has")
	i.requireOthersWork()

	i.MustNekoq("job", "delete", "shop/sync")
	i.requireNoLimitReached()
}

func queueBehindLimit(i *incident) {
	const jobs, jobsPerRequest = 10_500, 500
	var started atomic.Int64
	opened := make(chan struct{})
	database := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		started.Add(1)
		<-opened
	}))
	i.T.Cleanup(database.Close)
	defer close(opened)

	operator := i.asOperator()
	require.NoError(i.T, operator.call("PUT", "/v1/scheduling/limits/database", `{"most":1}`))
	for first := 0; first < jobs; first += jobsPerRequest {
		var specs []string
		for n := first; n < first+jobsPerRequest; n++ {
			specs = append(specs, fmt.Sprintf(`{"area":"shop","name":"export-%d","limits":["database"],"target":{"http":{"url":%q}}}`, n, database.URL))
		}
		require.NoError(i.T, operator.call("POST", "/v1/scheduling/apply", `{"jobs":[`+strings.Join(specs, ",")+`]}`))
	}
	for n := range jobs {
		require.NoError(i.T, i.shop.call("POST", fmt.Sprintf("/v1/scheduling/jobs/export-%d/run?area=shop", n), "{}"))
	}

	i.requireOthersWork()
	require.EqualValues(i.T, 1, started.Load())

	require.NoError(i.T, operator.call("PUT", "/v1/scheduling/limits/database", `{"most":4}`))
	wait.For(i.T, "further runs start", func() bool { return started.Load() == 4 })
}

func createMany(kind stored, holder string) func(i *incident) {
	return func(i *incident) {
		created := i.repeatUntilRejected(holder, func(n int) error { return kind.create(i.shop, n) })
		require.NoError(i.T, kind.create(i.shop, 0), "a request that adds nothing")

		i.requireOthersWork()
		i.requireAttention(holder)
		for _, other := range i.others.teams {
			require.NoError(i.T, kind.create(other.team, 1), i.name)
		}

		for n := range created {
			require.NoError(i.T, kind.remove(i.asOperator(), n))
		}
		i.requireNoLimitReached()
		i.requireRecovery(func() error { return kind.create(i.shop, created) })
	}
}

// send opens a connection, and sends a request without reading its response.
func (i *incident) send(req *http.Request) net.Conn {
	conn, err := i.shop.dial(i.shop.node.HTTP)
	require.NoError(i.T, err)
	i.T.Cleanup(func() { _ = conn.Close() })

	require.NoError(i.T, req.Write(conn))
	return conn
}

// blockTeam has the operator find and block the team, which must end its connections.
func (i *incident) blockTeam(conns []net.Conn) {
	i.T.Helper()
	require.Contains(i.T, i.MustNekoq("clients", "list"), "shop")
	i.MustNekoq("clients", "refuse", "--name", "shop")

	for _, conn := range conns {
		_, err := io.Copy(io.Discard, conn)
		timeout, isNetError := err.(net.Error)
		require.False(i.T, isNetError && timeout.Timeout(), "a connection of the blocked team stays open")
	}
	i.requireNoLimitReached()

	i.MustNekoq("clients", "refuse", "--name", "shop", "--for", "0s")
	i.requireRecovery(func() error { return i.shop.call("GET", "/v1/warehouse/kv/shop%2Fstate", "") })
}

func pileUpPolls(i *incident) {
	const poll = "/v1/mq/queues/shop-mail/take"
	require.NoError(i.T, i.shop.call("PUT", "/v1/mq/queues/shop-mail", "{}"))

	var polls []net.Conn
	for range sharedThings + 20 {
		polls = append(polls, i.send(i.shop.request("POST", poll, `{"wait":"5m"}`)))
	}
	i.requireAttention("user shop has")
	wait.For(i.T, "the error names the team", func() bool {
		err := i.shop.call("POST", poll, `{"wait":"10ms"}`)
		return err != nil && strings.Contains(err.Error(), "user shop has")
	})

	i.requireOthersWork()
	i.blockTeam(polls)
}

func leakConnections(i *incident) {
	var leaked []net.Conn
	for range sharedFiles {
		conn := i.send(i.shop.request("GET", "/v1/warehouse/kv/shop%2Fstate", ""))
		if _, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
			leaked = append(leaked, conn)
		}
	}

	i.requireOthersWork()
	i.requireAttention("user shop has")
	i.blockTeam(leaked)
}

func stopReading(i *incident) {
	const phones, floodBytes = 12, 22 << 20
	for range phones {
		phone, err := i.shop.subscribe("video")
		require.NoError(i.T, err)
		defer phone.Close()
	}

	camera, err := i.shop.connectMQTT("shop", teamPassword)
	require.NoError(i.T, err)
	defer camera.Close()

	frame := mqtt.Message{Topic: i.shop.topic("video"), Payload: strings.Repeat("v", 2000)}
	for range floodBytes / len(frame.Payload) {
		require.NoError(i.T, camera.Publish(0, frame))
	}
	require.NoError(i.T, camera.Send(mqtt.PingReq<<4, ""))
	_, err = camera.Next()
	require.NoError(i.T, err)

	i.requireOthersWork()
	i.blockTeam([]net.Conn{camera})
}

// The retired devices have the address of all other clients, as behind a load balancer.
func retryOldPasswords(i *incident) {
	const devices = 25
	for range 3 {
		for n := range devices {
			_, err := i.shop.connectMQTT(fmt.Sprint("retired-", n), fmt.Sprint("old password ", n))
			require.ErrorContains(i.T, err, "CONNACK")
		}
		i.requireOthersWork()
	}

	// No cache knows the password of a new user.
	i.write(i.shop.node, "PUT", "/v1/auth/users/meter", fmt.Sprintf(`{"password":%q,"roles":["shop"]}`, teamPassword))
	meter, err := i.shop.connectMQTT("meter", teamPassword)
	require.NoError(i.T, err)
	require.NoError(i.T, meter.Close())
}
