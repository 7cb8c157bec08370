package portal_test

import (
	"fmt"
	"testing"

	"nekoq/portal/portaltest"
)

// waitAtField waits until the field with the label is marked as invalid, and shows the form's only error.
func waitAtField(page *portaltest.Page, label, text string) {
	page.WaitFor(fmt.Sprintf(`[...document.querySelectorAll('.field:has([aria-invalid=true])')].some((field) =>
		field.firstChild.innerText === %q && field.querySelector('[role=alert]').innerText.includes(%q)) &&
		document.querySelectorAll('form [role=alert]').length === 1`, label, text))
}

func TestFormsShowAnErrorAtItsField(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/topics/orders", "{}")
	page := server.Open("/portal/messages")
	page.Expect("400")

	page.Click("New queue …")
	page.Fill("Name", "mail")
	page.Choose("Bind to topic", "orders")
	page.Fill("Routing key pattern", "a.>.b")
	page.Click("Create")
	waitAtField(page, "Routing key pattern", `Routing key pattern: "a.>.b" is not valid. Expected: dot-separated words`)
	page.CheckAccess()
	page.Fill("Routing key pattern", "a.>")
	page.Click("Create")
	page.WaitFor(`location.pathname.endsWith('/queues/mail')`)

	page.Click("Settings")
	page.Fill("Maximum bytes", "1GB")
	page.Click("Save")
	waitAtField(page, "Maximum bytes", `Maximum bytes: "1GB" is not valid. Expected: a whole number`)
	page.Fill("Maximum bytes", "1000000")
	page.Fill("Message TTL", "ack_wait")
	page.Click("Save")
	waitAtField(page, "Message TTL", `Message TTL: "ack_wait" is not valid`)

	page.Go("/portal/alerts/rules")
	page.Click("New rule …")
	page.Fill("Name", "errors")
	page.Fill("Threshold (%)", "200")
	page.Fill("Webhook URL", server.URL)
	page.Click("Save")
	waitAtField(page, "Threshold (%)", "Enter a percentage from 0 to less than 100.")
}
