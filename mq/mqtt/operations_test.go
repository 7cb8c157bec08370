package mqtt_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func (b *broker) get(path string) string {
	response := httptest.NewRecorder()
	request := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil)
	if b.token != "" {
		request.Header.Set("Authorization", "Bearer "+b.token)
	}
	b.App.Handler().ServeHTTP(response, request)
	require.Equal(b.t, http.StatusOK, response.Code, path)
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

func (b *broker) metrics() string { return b.get("/metrics") }

func TestLists(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.connect(lasting("Pump/1", mqtt.Options{})).subscribe("orders/#", 1).subscribe("$share/g/jobs", 1).leave()
		d := b.connect(mqtt.Options{Version: 4, ID: "valve", Will: will("gone", 0)})
		d.retain("orders/a", "first")
		d.retain("orders/b/c", "second")
		d.publish("jobs", "")

		page := call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{Page: operation.Page{Limit: 1}})
		pump := page.Sessions[0]
		require.Equal(t, []any{"Pump/1", false, uint64(2), uint64(2), time.Hour}, []any{pump.ClientID, pump.Connected, pump.Subscriptions, pump.Backlog.Messages, pump.Expires.Sub(pump.Since)})
		valve := call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{Page: operation.Page{Limit: 1, PageToken: page.NextPageToken}}).Sessions[0]
		require.Equal(t, []any{"valve", true, "3.1.1", "status"}, []any{valve.ClientID, valve.Connected, valve.Protocol, valve.WillTopic})
		require.Equal(t, []api.MQTTSession{pump}, call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{Search: "pUMP"}).Sessions)

		shared := call(b, &api.ListMQTTSubscriptions, &api.ListMQTTSubscriptionsRequest{ClientID: "Pump/1", Search: "jobs"}).Subscriptions
		require.Len(t, shared, 1)
		require.EqualValues(t, 1, shared[0].Shared.Messages)
		require.Empty(t, call(b, &api.ListMQTTSubscriptions, &api.ListMQTTSubscriptionsRequest{ClientID: "unknown"}).Subscriptions)

		retained := call(b, &api.ListMQTTRetained, &api.ListMQTTRetainedRequest{Filter: "orders/+/+"}).Messages
		require.Len(t, retained, 1)
		require.Equal(t, "second", string(retained[0].Bytes()))
	})
}

func TestOperatorRemovesThings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, brokers := startCluster(t)
		b, meter := brokers[0], lasting("meter", mqtt.Options{Will: will("gone", 0)})
		watcher := b.connect(mqtt.Options{}).subscribe("status", 1)
		const byOperator = 0x98

		d := brokers[1].connect(meter).subscribe("a", 1).subscribe("b", 1)
		call(b, &api.DisconnectMQTTClient, &api.MQTTClientRequest{ClientID: "meter"})
		d.expectClose(byOperator)
		require.Equal(t, "gone", watcher.receive().Payload)

		meter.Will = nil
		d = brokers[1].connect(meter)
		call(b, &api.DeleteMQTTSubscription, &api.DeleteMQTTSubscriptionRequest{ClientID: "meter", Filter: "a"})
		d.expectClose(byOperator)
		watcher.publish("a", "a")
		watcher.publish("b", "b")
		d = brokers[1].connect(meter)
		require.Equal(t, "b", d.receive().Payload)

		call(b, &api.DeleteMQTTSession, &api.MQTTClientRequest{ClientID: "meter"})
		d.expectClose(byOperator)
		call(b, &api.DeleteMQTTRetained, &api.DeleteMQTTRetainedRequest{Topic: "status"})
		d = brokers[1].connect(meter).subscribe("status", 1)
		require.False(t, d.connAck.Present)
		d.expectNothing(time.Second)

		_, err := client.Call(t.Context(), b.admin(), &api.DeleteMQTTSession, &api.MQTTClientRequest{ClientID: "unknown"})
		require.True(t, errs.Has(err, errs.NotFound), err)
		require.Contains(t, b.get("/v1/audit"), "mqtt_session")
	})
}
