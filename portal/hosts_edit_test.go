package portal_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

// The administrator of one area edits a host that somebody else changes too, and learns what its removal leaves behind.
func TestHostIsEditedAndRemovedByTheAdministratorOfItsArea(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	startAgent(t, server, invite(t, server), "web1", false)
	server.Do("PUT", "/v1/hosts/apps/shop", `{"command": ["/opt/shop"]}`)
	server.EnableAuth()
	server.AddUser("ann", "allow read,admin host/default/*", "allow read app/default/*")

	page := server.OpenAs("ann", "/portal/hosts/hosts/web1")
	page.Click("Area and labels …")
	page.Fill("Labels", "role=db")
	server.Do("PATCH", "/v1/hosts/hosts/web1", `{"labels": {"role": "cache", "zone": "b"}}`)
	waitIn(page, ".conflict .add", "cache")
	waitIn(page, ".conflict .add", "db")
	page.Click("Continue with my changes")
	submit(page)
	require.Contains(t, server.Do("GET", "/v1/hosts/hosts/web1", ""), `"labels":{"role":"db","zone":"b"}`)

	page.Click("Remove …")
	page.WaitText("Its apps keep running")
	waitIn(page, "dialog .names", "shop")
	page.Picture("hosts-remove")
	page.Click("Cancel")

	// She may neither run commands nor change apps.
	page.WaitGone("Run a command …")
	page.Click("shop")
	page.WaitText("healthy on 1 of 1 host")
	page.WaitGone("Stop …")
}

// The server's restart also starts a stopped app.
func TestRestartDoesNotUndoAnotherUsersStop(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	startAgent(t, server, invite(t, server), "web1", false)
	server.Do("PUT", "/v1/hosts/apps/shop", `{"command": ["/opt/shop"]}`)

	page := server.Open("/portal/hosts/apps/default/shop")
	page.Click("Restart …")
	waitIn(page, "dialog .names", "web1")
	server.Do("POST", "/v1/hosts/apps/shop/stop", "{}")
	page.ClickOn("dialog button.main")
	page.WaitText("Somebody has just changed this, so nothing was done.")
	require.Contains(t, server.Do("GET", "/v1/hosts/apps/shop", ""), `"state":"stopped"`)
}

func TestCommandOutputHasNoColourCodesAndSaysThatItIsCut(t *testing.T) {
	t.Parallel()
	server := startHosts(t)
	web1 := startAgent(t, server, invite(t, server), "web1", false)

	page := server.Open("/portal/hosts/hosts/web1")
	page.Click("Run a command …")
	page.Fill("Command", "check")
	page.Fill("Arguments", "--prefix\r\r \r")
	submit(page)

	output := "first line\n" + strings.Repeat("plain\n", 300) + "\x1b]0;title\a\x1b[1;31mdisk\x1b(B\x1b[0m is full\r\n"
	task := web1.finish(api.ResultReport{Outcome: api.Failed, ExitStatus: new(1), Output: api.Output{Stdout: []byte(output)}})
	require.Equal(t, []string{"--prefix", "", " "}, task.Args)

	page.WaitText("The start of the output is cut off.")
	page.WaitFor(`document.querySelector('.output').textContent.endsWith('plain\ndisk is full\n')`)
	page.Picture("hosts-output")
	page.Click("Show the whole output")
	page.WaitFor(`/^first line\n.*plain\ndisk is full\n$/s.test(document.querySelector('dialog .output').textContent)`)
	page.Click("Close")

	page.Click("Retry …")
	waitIn(page, "dialog .names", "web1")
}
