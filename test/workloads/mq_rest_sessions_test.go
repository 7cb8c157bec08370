package workloads_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

const framesType = "application/vnd.nekoq.frames"

func frames(parts ...string) string {
	var b []byte
	for _, part := range parts {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(part))), part...)
	}
	return string(b)
}

// openSession returns the ID of a new client session.
func (d *queueREST) openSession(headers ...string) string {
	root := *d
	root.url = strings.TrimSuffix(d.url, "mq/")
	_, body := root.post(http.StatusCreated, "system/sessions", "", headers...)

	var session struct{ ID string }
	require.NoError(d.t, json.Unmarshal([]byte(body), &session))
	return session.ID
}

// bodies receives all messages of the queue work.
func (d *queueREST) bodies() (texts []string) {
	_, body := d.post(http.StatusOK, "queues/work/take", `{"max":100}`)

	var taken api.Taken
	require.NoError(d.t, json.Unmarshal([]byte(body), &taken))
	for _, m := range taken.Messages {
		texts = append(texts, string(m.Bytes()))
	}
	return texts
}

func TestNumberedRequestTakesEffectOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		session := d.openSession()
		send := func(status int, number, text string, headers ...string) string {
			_, body := d.post(status, "queues/work/messages?request_number="+number, `{"messages":[{"text":"`+text+`"}]}`, headers...)
			return body
		}

		first := send(http.StatusCreated, session+".1.1", "one")
		send(http.StatusCreated, session+".2.1", "two")
		require.Equal(t, first, send(http.StatusCreated, session+".1.1", "one"))

		// A custom form gets the number too.
		for range 2 {
			d.post(http.StatusCreated, "topics/orders/publish?request_number="+session+".3.3", "three")
		}

		require.Contains(t, send(http.StatusConflict, session+".1.1", "acknowledged"), "session_expired")
		require.Contains(t, send(http.StatusConflict, "17.1.1", "unknown session"), "session_expired")
		require.Contains(t, send(http.StatusBadRequest, session+".4.4", "both", "Idempotency-Key: k"), "not both")
		for _, number := range []string{"", "0.1.1", session, session + ".4", session + ".0.0", session + ".4.5", session + ".4.4.4", session + ".-4.4"} {
			require.Contains(t, send(http.StatusBadRequest, number, "malformed"), "SESSION.NUMBER.OLDEST", number)
		}

		_, problem := d.post(http.StatusBadRequest, "queues/work/take?request_number="+session+".4.4", "")
		require.Contains(t, problem, "unknown_field", "an operation that would ignore the number rejects it")
		require.Equal(t, []string{"one", "two", "three"}, d.bodies())
	})
}

func TestEverybodyWhoMayWriteGetsASession(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.enableAuthentication()
		d := &queueREST{t, loopback.Client(t), s.root.MQ(), s.node.URL("/v1/")}
		grantAnonymous := func(rules ...string) {
			succeed(t, s.root, &access.SetRole, &access.SetRoleRequest{Role: "public", Rules: rules})
			succeed(t, s.root, &access.SetUser, &access.SetUserRequest{User: auth.Anonymous, Roles: &[]string{"public"}})
		}

		grantAnonymous("allow read key/*")
		d.post(http.StatusUnauthorized, "system/sessions", "")
		grantAnonymous("allow write key/public/*")
		d.post(http.StatusCreated, "system/sessions", "")

		_, err := s.grant("ann", "allow write key/*", "deny write system/*").KV().Put(t.Context(), "a", []byte("1"))
		require.NoError(t, err)
	})
}

func TestFramesCarryBodiesUnchanged(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		const contentType = "Content-Type: " + framesType
		bodies := []string{`{"a":"\n"}`, "", "\xff\x00"}

		d.post(http.StatusCreated, "queues/work/messages", frames(`{"messages":[{},{}]}`, bodies[0], bodies[1]), contentType)
		d.post(http.StatusCreated, "topics/orders/messages", frames(`{"messages":[{"key":"k"}]}`, bodies[2]), contentType)

		const one = `{"messages":[{}]}`
		for want, body := range map[string]string{
			"a frame is missing":           frames(`{"messages":[{},{}]}`, "a"),
			"5 bytes follow the last":      frames(one, "a", "b"),
			"length 3, but only 2 bytes":   strings.TrimSuffix(frames(one, "abc"), "c"),
			"but its body is its frame":    frames(`{"messages":[{"text":""}]}`, "a"),
			"unknown field":                frames(`{"messages":[{"kye":"k"}]}`, "a"),
			"bytes including its key":      frames(one, strings.Repeat("a", 1<<20+1)),
			fmt.Sprint("length ", 1<<32-1): "\xff\xff\xff\xff" + one,
		} {
			status := http.StatusBadRequest
			if len(body) > 1<<20 {
				status = http.StatusRequestEntityTooLarge
			}
			_, problem := d.post(status, "queues/work/messages", body, contentType)
			require.Contains(t, problem, want)
		}
		d.post(http.StatusUnsupportedMediaType, "queues/work/take", frames("{}"), contentType)

		header, response := d.post(http.StatusOK, "queues/work/take", `{"max":100}`, "Accept: "+framesType)
		require.Equal(t, framesType, header.Get("Content-Type"))
		document, ok := strings.CutSuffix(response[4:], frames(bodies...))
		require.True(t, ok, "%q", response)
		require.Equal(t, frames(document), response[:4+len(document)])

		var taken api.Taken
		require.NoError(t, json.Unmarshal([]byte(document), &taken))
		require.Len(t, taken.Messages, len(bodies))
		require.Equal(t, "k", taken.Messages[2].Key)
		require.Equal(t, api.Content{}, taken.Messages[0].Content)
	})
}
