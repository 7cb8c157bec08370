package server_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	numgenapi "nekoq/numgen/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	areasapi "nekoq/warehouse/areas/api"
)

// On every listener, a transaction across all services is one change. It changes nothing if a step is
// rejected by its service, its condition or the authorizer.
func TestTransactionAcrossServices(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		var lose atomic.Bool
		c := newClient(t, a, &lose)
		ctx, mq := t.Context(), c.MQ()
		_, err := mq.CreateTopic(ctx, "events", client.TopicSpec{})
		require.NoError(t, err)
		_, err = mq.CreateQueue(ctx, "work", client.QueueSpec{})
		require.NoError(t, err)
		_, err = mq.Bind(ctx, client.Binding{Topic: "events", Queue: "work"})
		require.NoError(t, err)
		_, err = client.Call(ctx, c, &numgenapi.Create, &numgenapi.CreateRequest{Name: "orders", Kind: "sequence"})
		require.NoError(t, err)

		steps := func(more ...client.Step) []client.Step {
			return append([]client.Step{
				client.NewStep(&areasapi.Create, &areasapi.CreateRequest{Name: "eu"}),
				client.ConfigStep("eu", "shop", "prices", []byte("apple=1")),
				client.NewStep(&numgenapi.Issue, &numgenapi.IDsRequest{Name: "orders", Count: 2}),
				client.PublishStep("events", client.NewMessageOf("prices.changed", []byte("x"))),
				c.KV().Txn().If(client.IfMissing("prices")).Then(client.OpPut("prices", []byte("1"))).Step(),
			}, more...)
		}
		nothing := func() {
			t.Helper()
			_, err := c.Areas().Get(ctx, "eu")
			require.Equal(t, errs.NotFound, errs.CodeOf(err))
			messages, err := mq.Take(ctx, client.TakeMessages{Queue: "work"})
			require.NoError(t, err)
			require.Empty(t, messages)
		}

		// Each transaction is rejected at its last step, which the error names.
		for name, last := range map[string]struct {
			step client.Step
			code errs.Code
		}{
			"a condition":   {c.KV().Txn().If(client.IfExists("other")).Step(), errs.FailedPrecond},
			"a message":     {client.AckStep("work", client.Message{Receipt: "AAAAAgAAAAAAAAAADAAAAAAN"}), errs.NotFound},
			"the service":   {client.NewStep(&areasapi.Create, &areasapi.CreateRequest{Name: "eu"}), errs.AlreadyExists},
			"a bad request": {client.PublishStep("events"), errs.InvalidArgument},
			"no step":       {client.NewStep(&mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "x"}), errs.InvalidArgument},
		} {
			_, err := c.Transact(ctx, steps(last.step)...)
			require.Equal(t, last.code, errs.CodeOf(err), "%s: %v", name, err)
			require.ErrorContains(t, err, "step 6: ", name)
			nothing()
		}

		// The response is lost and the client retries. The transaction takes effect once.
		all := steps()
		lose.Store(true)
		revision, err := c.Transact(ctx, all...)
		require.NoError(t, err)
		require.False(t, lose.Load())
		ids := all[2].(*client.StepOf[numgenapi.IDsRequest, numgenapi.IDs]).Answer
		require.Equal(t, []string{"1", "2"}, ids.Kind.Texts(ids.Packed, 2), "refused transactions use up no number of a sequence")
		item, err := c.Conf().Get(ctx, "eu", "shop", "prices")
		require.NoError(t, err)
		require.Equal(t, "apple=1", item.Text())
		messages, err := mq.Take(ctx, client.TakeMessages{Queue: "work"})
		require.NoError(t, err)
		require.Len(t, messages, 1)

		// The same over HTTP, with the members that each operation has there: the work that a message
		// causes, and its acknowledgement.
		post := func(body string) (int, map[string]json.RawMessage) {
			rec := httptest.NewRecorder()
			a.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/txn", strings.NewReader(body)))
			answer := map[string]json.RawMessage{}
			require.NoError(t, json.Unmarshal(rec.Body.Bytes(), &answer), rec.Body)
			return rec.Code, answer
		}
		body := `{"steps":[
		{"do":"mq.settle","with":{"queue":"work","action":"ack","receipts":["` + messages[0].Receipt + `"]}},
		{"do":"warehouse.txn","with":{"then":[{"put":{"key":"done","text":"yes"}}]}},
		{"do":"numgen.ids","with":{"name":"orders"}},
		{"do":"config.publish","with":{"area":"eu","group":"shop","key":"prices","content":"apple=2"}}]}`
		status, answer := post(body)
		require.Equal(t, http.StatusOK, status, "%s", answer)
		var answers []json.RawMessage
		require.NoError(t, json.Unmarshal(answer["answers"], &answers))
		require.JSONEq(t, `{"ids":["3"]}`, string(answers[2]))
		var after uint64
		require.NoError(t, json.Unmarshal(answer["revision"], &after))
		require.Greater(t, after, revision)
		status, answer = post(body)
		require.Equal(t, http.StatusNotFound, status, "the message is done with: %s", answer)
	})
}
