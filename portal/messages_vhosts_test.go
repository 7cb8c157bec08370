package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestVirtualHosts(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/only-in-default", "{}")
	page := server.Open("/portal/messages/vhosts")
	page.Click("New virtual host …")
	page.Fill("Name", "shop/test")
	page.Click("Create")
	page.WaitText("Delete …")
	page.CheckAccess()

	page.Go("/portal/messages")
	page.WaitText("only-in-default")
	page.Choose("Virtual host", "shop/test")
	page.WaitText("No queues yet.")
	page.Click("New queue …")
	page.Fill("Name", "mail")
	page.Choose("Bind to topic", "amq.fanout")
	page.Click("Create")
	page.WaitText("No messages.")
	page.Picture("messages-vhost-queue")
	require.Contains(t, server.Do("GET", "/v1/mq/bindings?vhost=shop/test", ""), `"queue":"amq.vhost/shop%2Ftest/mail"`)

	server.Do("PUT", "/v1/mq/policies/cap?vhost=shop/test", `{"pattern": "^capped", "definition": {"max-length": 5}}`)
	page.Go("/portal/messages/policies?vhost=shop/test")
	page.WaitText("^capped")

	page.Go("/portal/messages/vhosts")
	page.Click("Delete …")
	page.Fill("Type shop/test to confirm", "shop/test")
	page.Click("Delete")
	page.WaitGone("shop/test")
	require.NotContains(t, server.Do("GET", "/v1/mq/vhosts", ""), "shop/test")

	page.Click("Edit …")
	page.Fill("Maximum size in MiB", "1.5")
	page.Fill("Maximum queues", "20")
	page.Click("Save")
	page.WaitText("1 / 20")
	require.Contains(t, server.Do("GET", "/v1/mq/vhosts/%2F", ""), `"max_bytes":1572864`)
}
