package portal_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// A user creates a generator, generates and decodes an ID, and then edits and deletes the generator.
func TestGenerator(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/ids")
	page.WaitText("No generators yet.")
	page.Click("New generator …")
	page.Fill("Name", "invoices")
	page.Choose("Type", "format · INV-2026-000001")
	page.Fill("Template", "INV-{n:6}")
	page.Fill("First number", "42")
	page.Click("Create")

	page.Click("Generate an ID")
	page.WaitText("INV-000042")
	page.Click("decode")
	page.WaitText("42")
	page.WaitFor(`location.pathname === "/portal/ids/decode"`)
	page.CheckAccess()

	page.Go("/portal/ids/generators/invoices")
	page.Click("Edit …")
	page.Fill("Description", "of the shop")
	page.Choose("After a restore", "wait for me")
	page.Click("Save")
	page.WaitGone("The ID format cannot be changed")
	page.WaitText("of the shop")
	var g struct{ Description string }
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/numgen/generators/invoices", "")), &g))
	require.Equal(t, "of the shop", g.Description)
	page.WaitText("after_restore")

	page.Click("Set the next number …")
	page.Fill("Next number", "735")
	page.Click("Save")
	page.WaitText("The next number of invoices is now 735. It was 43.")
	page.WaitFor(`/Next number\s+735/.test(document.querySelector('dl').innerText)`)
	page.Click("Generate an ID")
	page.WaitText("INV-000735")

	page.Expect("404") // the page asks once more when the generator has gone
	page.Click("Delete …")
	page.Fill("Type invoices to confirm", "invoices")
	page.Click("Delete")
	page.WaitText("No generators yet.")
	status, _ := server.Try("GET", "/v1/numgen/generators/invoices", "")
	require.Equal(t, http.StatusNotFound, status)
}

// The server's error message appears beside the form, which keeps its input.
func TestInvalidGeneratorIsRejected(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("POST", "/v1/numgen/generators", `{"name":"orders","kind":"sequence"}`)
	server.Do("POST", "/v1/numgen/generators/orders/ids", "")
	page := server.Open("/portal/ids")
	page.WaitText("orders")

	// The server would confirm this request, since the generator has the same options.
	page.Click("New generator …")
	page.Fill("Name", "orders")
	page.Choose("Type", "sequence · 1, 2, 3")
	page.Click("Create")
	waitAtField(page, "Name", "exists")
	page.Expect("400")
	page.Fill("Name", "tickets")
	page.Fill("First number", "-1")
	page.Click("Create")
	waitAtField(page, "First number", "1 or more")
	page.Click("Cancel")

	// An edit keeps what somebody else has changed in another field.
	server.Do("POST", "/v1/numgen/generators", `{"name":"parcels","kind":"format","options":{"of":"segment","template":"P{n}"}}`)
	page.Go("/portal/ids/generators/parcels")
	page.Click("Edit …")
	page.Fill("Minimum segment size", "7")
	server.Do("PATCH", "/v1/numgen/generators/parcels", `{"description":"theirs"}`)
	page.Click("Continue with my changes")
	page.Click("Save")
	page.WaitText("Generator parcels was saved.")
	require.Regexp(t, `"description":"theirs".*"min_step":7,`, server.Do("GET", "/v1/numgen/generators/parcels", ""))
}
