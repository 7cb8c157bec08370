package portal_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/portal/portaltest"
	"nekoq/services/localswitch"
)

// readMQ decodes the response to a GET below /v1/mq.
func readMQ[T any](t *testing.T, server *portaltest.Server, path string) (response T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/mq/"+path, "")), &response))
	return response
}

// retype replaces the text of the editor.
func retype(page *portaltest.Page, text string) {
	page.WaitFor(`document.querySelector('.editor')?.shadowRoot?.querySelector('.cm-content')`)
	page.ClickOn(".editor")
	page.Press("a", chromedp.ModifierCtrl)
	page.Type(text)
}

// addDeadLetter publishes a message to a queue and rejects it. It returns the ID.
func addDeadLetter(t *testing.T, server *portaltest.Server, queue, message string) string {
	t.Helper()
	var published api.Published
	response := server.Do("POST", "/v1/mq/queues/"+queue+"/messages", `{"messages": [`+message+`]}`)
	require.NoError(t, json.Unmarshal([]byte(response), &published))

	server.Do("POST", "/v1/mq/queues/"+queue+"/messages/reject", `{"ids": ["`+published.IDs[0]+`"]}`)
	return published.IDs[0]
}

// openMessage clicks the row of a message beside its checkbox.
func openMessage(page *portaltest.Page, id string) {
	page.ClickOn(fmt.Sprintf(`tr:has([aria-label="Select %s"]) td:nth-child(2)`, id))
}

func waitAlert(page *portaltest.Page, text string) {
	page.WaitFor(fmt.Sprintf(`[...document.querySelectorAll('[role=alert]')].some((e) => e.innerText.includes(%q))`, text))
}

func TestRedriveSendsOnlyWhatWasEdited(t *testing.T) {
	t.Parallel()
	const order = `{"id":9007199254740993,"price":1.10}`
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/mail", "{}")
	untouched := addDeadLetter(t, server, "mail", fmt.Sprintf(`{"text": %q}`, order))
	binary := addDeadLetter(t, server, "mail", `{"data": "iVBORwD//gGA"}`)
	edited := addDeadLetter(t, server, "mail", `{"id": "basket-21", "headers": {"to": ["a", "b"]}, "priority": 3, "text": "one\r\ntwo"}`)
	deleted := addDeadLetter(t, server, "mail", `{"text": "gone"}`)
	stored := func(id string) api.Message {
		return readMQ[api.MessageList](t, server, "queues/mail/messages?state=ready&id="+id).Messages[0]
	}

	page := server.Open("/portal/messages/queues/mail?show=dead")
	redrive := func(verb string) {
		page.Click(verb)
		page.WaitFor(`!document.querySelector('dialog')`)
	}
	openMessage(page, untouched)
	waitValue(page, `"id": 9007199254740993,`)
	page.CheckAccess()
	page.Picture("messages-dead-json")
	redrive("Redrive")
	require.Equal(t, order, *stored(untouched).Text)

	openMessage(page, binary)
	page.WaitText("Binary content cannot be edited here.")
	redrive("Redrive")
	require.Equal(t, []byte("\x89PNG\x00\xff\xfe\x01\x80"), stored(binary).Data)

	openMessage(page, edited)
	waitValue(page, "two")
	write(page, "!")
	redrive("Redrive with changes")
	message := stored(edited)
	require.Equal(t, "one\r\ntwo!", *message.Text)
	require.Equal(t, "basket-21", message.UniqueID)
	require.Equal(t, 3, message.Priority)
	require.Equal(t, api.Headers{{Name: "to", Value: "a"}, {Name: "to", Value: "b"}}, message.Headers)

	openMessage(page, deleted)
	retype(page, "my correction")
	server.Do("POST", "/v1/mq/queues/mail/dead/delete", `{"all": true}`)
	page.Click("Redrive with changes")
	waitAlert(page, "somebody has already deleted or redriven this dead letter")
	page.WaitText("No dead letters.")
	waitValue(page, "my correction")
	page.Click("Cancel")

	page.Click("Activity")
	openMessage(page, untouched)
	page.WaitText("{\n  \"id\": 9007199254740993,\n  \"price\": 1.10\n}")
}

func TestQueueShowsWhyAnActionFailed(t *testing.T) {
	t.Parallel()
	var away atomic.Bool
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if away.Load() && r.Method != http.MethodGet {
				http.Error(w, "no server for "+r.URL.Path, http.StatusBadGateway)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	server.Do("PUT", "/v1/mq/queues/mail", `{"max_messages": 1}`)
	first := addDeadLetter(t, server, "mail", `{"text": "first"}`)
	second := addDeadLetter(t, server, "mail", `{"text": "second"}`)

	page := server.Open("/portal/messages/queues/mail?show=dead")
	page.Expect("status of")
	page.Click("Select " + first)
	page.Click("Select " + second)
	addDeadLetter(t, server, "mail", `{"text": "third"}`)
	page.WaitText("third")
	page.WaitText("Dead letters (3)")
	page.WaitText("2 selected")

	server.Do("POST", "/v1/mq/queues/mail/messages", `{"messages": [{"text": "fills it"}]}`)
	page.Click("Redrive")
	waitAlert(page, `"mail"`)
	require.EqualValues(t, 3, readMQ[api.Queue](t, server, "queues/mail").Groups[0].Dead)

	server.Do("POST", "/v1/mq/queues/mail/pause", "{}")
	away.Store(true)
	page.Click("Resume queue")
	waitAlert(page, "no server for /v1/mq/queues/mail/resume")

	page.Click("Activity")
	page.WaitText("fills it")
	page.Click("Select " + first)
	page.Click("Retry now")
	waitAlert(page, "no server for /v1/mq/queues/mail/messages/retry")
	away.Store(false)

	page.Click("Publish …")
	server.Do("POST", "/v1/mq/queues/mail/purge", "{}")
	page.Fill("Headers", "kind=new")
	page.Click("Publish")
	page.WaitText("Published with ID")
	require.Equal(t, api.Headers{{Name: "kind", Value: "new"}}, readMQ[api.MessageList](t, server, "queues/mail/messages").Messages[0].Headers)

	page.Click("Publish again") // the queue is full
	waitAlert(page, `"mail"`)
	page.WaitGone("Published with ID")
	page.Fill("Headers", "kind")
	waitAlert(page, `Line 1 is "kind"`)
}

func TestPurgeNamesItsConsumerGroups(t *testing.T) {
	t.Parallel()
	const queue = "queues/amq.vhost%2Fa%252Fb%2Fwork"
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/vhosts/a%2Fb", "{}")
	server.Do("PUT", "/v1/mq/"+queue, "{}")
	for _, group := range []string{"audit", "billing", "mail"} {
		server.Do("PUT", "/v1/mq/"+queue+"/groups/"+group, "{}")
	}
	server.Do("POST", "/v1/mq/"+queue+"/messages", `{"messages": [`+strings.Repeat(`{"text": "job"},`, 799)+`{"text": "job"}]}`)

	page := server.Open("/portal/messages/" + queue + "?sort=id+down&filter=job")
	page.WaitText("800 of 800")
	page.Click("Purge …")
	page.WaitText("Purge queue work in virtual host a/b?")
	page.WaitText("2,400 messages will be deleted.")
	page.Click("billing: 800 messages")
	page.WaitText("1,600 messages will be deleted.")
	page.Fill("Type work to confirm", "work")
	page.Picture("messages-purge")
	page.Click("Purge")
	page.WaitText("1,600 messages were deleted.")
	page.WaitText("No messages.")

	ready := map[string]uint64{}
	for _, group := range readMQ[api.Queue](t, server, queue).Groups {
		ready[group.Name] = group.Ready
	}
	require.Equal(t, map[string]uint64{"audit": 0, "billing": 800, "mail": 0}, ready)

	page.Click("Delete …")
	page.WaitText("billing: 800 messages")
	page.Fill("Type work to confirm", "work")
	page.Click("Delete")
	page.WaitText("No queues yet.")
}
