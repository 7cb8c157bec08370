package amqp_test

import (
	"strings"
	"testing"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

func TestDefinitionsAsAForm(t *testing.T) {
	const end = "--edge--\r\n"
	field := func(name, value string) string {
		return "--edge\r\nContent-Disposition: form-data; name=\"" + name + "\"; filename=\"a.json\"\r\n\r\n" + value + "\r\n"
	}
	file := func(queue string) string { return `{"queues":[{"vhost":"/","name":"` + queue + `"}]}` }
	padded := func(text string, size int) string { return text + strings.Repeat(" ", size-len(text)) }

	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, managementOn(t))
		b.wantHTTP(201, "PUT vhosts/shop")
		post := func(status int, path, body string, headers ...string) {
			t.Helper()
			b.wantHTTP(status, "POST "+path+" "+body, append(headers, "Content-Type", "multipart/form-data; boundary=edge")...)
		}

		post(204, "definitions", field("redirect", "/")+field("file", file("a"))+end)
		post(204, "definitions/shop", field("file", file("b"))+end)
		post(204, "definitions", field("file", padded(file("c"), api.MaxDefinitionsFile))+end)

		refused := field("file", file("refused"))
		post(413, "definitions", field("file", padded(file("refused"), api.MaxDefinitionsFile+1))+end)
		post(400, "definitions", field("other", file("refused"))+end)
		post(400, "definitions", refused+refused+end)
		post(400, "definitions", refused)
		post(400, "definitions", field(strings.Repeat("n", 5000), "")+refused+end)
		post(401, "definitions", refused+end, "Sec-Fetch-Site", "cross-site")
		post(401, "definitions", refused+end, "Origin", "http://other.example")

		b.wantJSON("GET queues?sort=name", "#.[vhost,name]", `[["/","a"],["shop","b"],["/","c"]]`)
	})
}
