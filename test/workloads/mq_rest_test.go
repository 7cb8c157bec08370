package workloads_test

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// queueREST calls the HTTP listener of a queueSite.
type queueREST struct {
	t    *testing.T
	http *http.Client
	mq   client.MQ
	url  string
}

func startQueueREST(t *testing.T) *queueREST {
	w := startQueue(t, client.TopicSpec{}, client.QueueSpec{})
	return &queueREST{t, loopback.Client(t), w.root.MQ(), w.node.URL("/v1/mq/")}
}

// post sends a request whose headers are NAME: VALUE.
func (d *queueREST) post(status int, path, body string, headers ...string) (http.Header, string) {
	d.t.Helper()
	r, err := http.NewRequestWithContext(d.t.Context(), http.MethodPost, d.url+path, strings.NewReader(body))
	require.NoError(d.t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	res, err := d.http.Do(r)
	require.NoError(d.t, err)
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	require.NoError(d.t, err)
	require.Equal(d.t, status, res.StatusCode, "%s", answer)
	return res.Header, string(answer)
}

func TestRawMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		d.post(204, "queues/work/next", "")
		d.post(201, "topics/orders/publish?key=order.created&priority=3&id=a", "two\x00apples", "Content-Type: text/x-order", "Nekoq-Header-Region: eu")
		d.post(201, "topics/orders/publish?id=a", "a repetition")

		h, body := d.post(200, "queues/work/next?wait=1m", "")
		require.Equal(t, "two\x00apples", body)
		require.Equal(t, "text/x-order", h.Get("Content-Type"))
		require.Equal(t, "eu", h.Get("Nekoq-Header-Region"))
		require.Equal(t, "order.created", h.Get("Nekoq-Key"))
		d.post(200, "queues/work/receipts/ack", `{"receipts":["`+h.Get("Nekoq-Receipt")+`"]}`)
		d.post(204, "queues/work/next", "")

		d.post(400, "topics/orders/publish?delay=soon", "x")
		d.post(400, "topics/orders/publish?kye=a", "x")
		d.post(404, "topics/ordres/publish", "x")
	})
}

// An event keeps its attributes and data, whichever content modes it is published and received in.
func TestCloudEvents(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const structured, batch = "application/cloudevents+json", "application/cloudevents-batch+json"
		d := startQueueREST(t)
		event := `{"specversion":"1.0","id":"7","source":"/shop/köln","type":"com.shop.order","time":"2026-12-24T18:00:00.5Z","subject":"50 % off",
		"datacontenttype":"application/json","count":3,"urgent":true,"code":"3","data":{"id":12345678901234567890,"tags":["<a>"]}}`

		// In the JSON format: to the other mode, and back.
		d.post(201, "topics/orders/publish", event, "Content-Type: "+structured+"; charset=utf-8")
		h, body := d.post(200, "queues/work/next", "")
		require.JSONEq(t, `{"id":12345678901234567890,"tags":["<a>"]}`, body)
		require.Equal(t, "application/json", h.Get("Content-Type"))
		require.Equal(t, "/shop/k%C3%B6ln", h.Get("Ce-Source"))
		require.Equal(t, "50%20%25%20off", h.Get("Ce-Subject"))
		require.Equal(t, "3", h.Get("Ce-Count"))
		require.Equal(t, "com.shop.order", h.Get("Nekoq-Key"))

		binary := []string{"Content-Type: application/json"}
		for name := range h {
			if strings.HasPrefix(name, "Ce-") {
				binary = append(binary, name+": "+h.Get(name))
			}
		}
		d.post(201, "topics/orders/publish?id=again", body, binary...)
		_, back := d.post(200, "queues/work/next", "", "Accept: "+structured)
		require.JSONEq(t, strings.Replace(strings.Replace(event, `:true`, `:"true"`, 1), `:3,`, `:"3",`, 1), back, "headers are text")

		// The JSON format keeps the types too; binary data, and text that looks like JSON, stay what they are.
		plain := `{"specversion":"1.0","id":"8","source":"s","type":"t","datacontenttype":"text/plain","data":"{\"a\":1}"}`
		bytes := `{"specversion":"1.0","id":"9","source":"s","type":"t","datacontenttype":"image/png","data_base64":"iVBORw=="}`
		bare := `{"specversion":"1.0","id":"10","source":"s","type":"t"}`
		text := `{"specversion":"1.0","id":"11","source":"s","type":"t","data":"text"}`
		d.post(201, "topics/orders/publish?key=k", "["+strings.Join([]string{strings.Replace(event, `"7"`, `"6"`, 1), plain, bytes, bare, text}, ",")+"]", "Content-Type: "+batch)
		for _, want := range []string{strings.Replace(event, `"7"`, `"6"`, 1), plain, bytes, bare, text} {
			_, got := d.post(200, "queues/work/next", "", "Accept: "+structured)
			require.JSONEq(t, want, got)
		}

		// A plain message is converted to an event.
		d.post(201, "topics/orders/publish?key=order.paid", "hello", "Content-Type: text/plain")
		_, made := d.post(200, "queues/work/next", "", "Accept: "+structured)
		require.Regexp(t, `"data":"hello","datacontenttype":"text/plain","id":"\d+-0","source":"/v1/mq/topics/orders","specversion":"1.0","time":".*","type":"order.paid"`, made)
	})
}

func TestInvalidCloudEventsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		for _, c := range []struct{ event, says string }{
			{`[]`, "not a JSON object"},
			{`{"specversion":"0.3","id":"1","source":"s","type":"t"}`, "specversion"},
			{`{"specversion":"1.0","id":"1","type":"t"}`, "source"},
			{`{"specversion":"1.0","id":"1","source":"s","type":"t","time":"now"}`, "time"},
			{`{"specversion":"1.0","id":"1","source":"s","type":"t","Big":"x"}`, "lower-case"},
			{`{"specversion":"1.0","id":"1","source":"s","type":"t","list":[1]}`, "list"},
			{`{"specversion":"1.0","id":"1","source":"s","type":"t","data":1,"data_base64":""}`, "one of them"},
			{`{"specversion":"1.0","id":"1","source":"s","type":"t","data_base64":[1]}`, "base64"},
			{`{"specversion":"1.0","id":"\ud83d\ude00\udead","source":"s","type":"t"}`, "surrogates"},
			{"{\"specversion\":\"1.0\",\"id\":\"\xf6\",\"source\":\"s\",\"type\":\"t\"}", "UTF-8"},
		} {
			_, answer := d.post(400, "topics/orders/publish", c.event, "Content-Type: application/cloudevents+json")
			require.Contains(t, answer, c.says, c.event)
		}
		d.post(400, "topics/orders/publish", "x", "Ce-Id: 1", "Ce-Specversion: 1.0")
		for _, header := range []string{"Ce-Subject: %C0%A0", "Ce-Data: x", "Ce-Datacontenttype: text/xml"} {
			d.post(400, "topics/orders/publish", "x", binaryEvent("Content-Type: text/plain", header)...)
		}
	})
}

func binaryEvent(headers ...string) []string {
	return append([]string{"Ce-Specversion: 1.0", "Ce-Id: 1", "Ce-Source: /a b", "Ce-Type: .Object Created.>"}, headers...)
}

func TestUnusualCloudEvents(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const structured, batch = "application/cloudevents+json", "application/cloudevents-batch+json"
		d := startQueueREST(t)
		d.post(201, "topics/orders/publish", "[]", "Content-Type: "+batch)
		d.post(404, "topics/ordres/publish", "[]", "Content-Type: "+batch)

		d.post(201, "topics/orders/publish", "", binaryEvent(`Ce-Subject: "a \"b\" %25"`, "Ce-Share: 100%")...)
		h, event := d.post(200, "queues/work/next?ack_wait=1h", "", "Accept: "+structured)
		require.JSONEq(t, `{"specversion":"1.0","id":"1","source":"/a b","type":".Object Created.>","subject":"a \"b\" %","share":"100%"}`, event)
		require.Equal(t, "_.Object_Created._", h.Get("Nekoq-Key"))

		_, published := d.post(201, "topics/orders/publish", "\uFEFF"+event, "Content-Type: "+structured)
		require.Contains(t, published, `"duplicates":1`, "an event has one id in all modes")

		withNulls := `{"specversion":"1.0","id":"2","source":"s","type":"t","subject":null,"data":null,"data_base64":""}`
		d.post(201, "topics/orders/publish", withNulls, "Content-Type: "+structured, "Nekoq-Header-Region: eu")
		h, event = d.post(200, "queues/work/next", "", "Accept: "+structured)
		require.JSONEq(t, `{"specversion":"1.0","id":"2","source":"s","type":"t","data_base64":""}`, event)
		require.Equal(t, "eu", h.Get("Nekoq-Header-Region"))
	})
}

// curl -N can consume a queue. Each server-sent event carries the new messages, which are acknowledged
// once they are sent.
func TestEventStream(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.url+"queues/work/subscription?auto_ack=true&prefetch=1", nil)
		require.NoError(t, err)
		r.Header.Set("Accept", "text/event-stream")
		res, err := d.http.Do(r)
		require.NoError(t, err)
		defer res.Body.Close()
		require.Equal(t, 200, res.StatusCode)

		d.post(201, "topics/orders/publish?key=a", "one")
		d.post(201, "topics/orders/publish?key=b", "two")
		var seen []string
		for lines := bufio.NewScanner(res.Body); len(seen) < 2 && lines.Scan(); {
			if data, is := strings.CutPrefix(lines.Text(), "data: "); is {
				seen = append(seen, data)
			}
		}
		require.Contains(t, seen[0], `"text":"one"`)
		require.Contains(t, seen[1], `"text":"two"`)
		wait.For(t, "both are acknowledged", func() bool {
			queue, err := d.mq.GetQueue(t.Context(), "work")
			return err == nil && queue.Groups[0].Acked == 2
		})
	})
}
