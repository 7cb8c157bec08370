package portal_test

import (
	"testing"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/loopback"
)

func TestDiskLeadsToThePurgeOfAnEventLog(t *testing.T) {
	t.Parallel()
	node := portaltest.StartNode(t, func(c *configs.Config) { c.NATS.Listen = loopback.Addr(t) })
	node.Do("PUT", "/v1/mq/topics/clicks", `{"kind":"log"}`)
	node.Do("POST", "/v1/mq/topics/clicks/messages", `{"messages":[{"text":"a"},{"text":"b"}]}`)

	page := node.Open("/portal/cluster/" + node.ID)
	page.Click("Disk")
	page.WaitText("Files outside NekoQ")
	page.Click("clicks")
	page.WaitText("2 messages are retained")

	page.Click("Purge …")
	waitIn(page, "dialog", "All its messages will be deleted, also those that consumers have not read. 2 messages")
	page.Fill("Type clicks to confirm", "clicks")
	page.Click("Purge")
	page.WaitText("0 messages are retained")
}
