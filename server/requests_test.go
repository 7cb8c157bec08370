package server_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	scheduling "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/services/testkit/shapes"
	txn "nekoq/services/txn/api"
	warehouse "nekoq/warehouse/api"
)

func TestEveryFieldHasALimit(t *testing.T) {
	for _, o := range inProcess(t, nil, theatre).Operations() {
		require.Empty(t, shapes.Of(o.Request).Unlimited(), "%s: declare them as services/internal/shape describes", o.Name)
	}
}

func serveBody(a *server.App, method, path string, body io.Reader) *httptest.ResponseRecorder {
	rec := httptest.NewRecorder()
	a.Handler().ServeHTTP(rec, httptest.NewRequest(method, path, body))
	return rec
}

func TestAuthenticationComesBeforeTheBody(t *testing.T) {
	a := inProcess(t, nil, theatre)
	require.Less(t, serveBody(a, "POST", "/v1/auth/enable", strings.NewReader(`{"password":"demo-password"}`)).Code, 300)
	conn, large := dialNative(t, a), bytes.Repeat([]byte{0xff}, 65<<10)

	for _, o := range a.Operations() {
		code, status := errs.Unauthenticated, http.StatusUnauthorized
		if o.IsOpen() {
			require.True(t, openOperations[o.Name], "%s is open to anybody", o.Name)
			code, status = errs.TooLarge, http.StatusRequestEntityTooLarge
		}
		require.Equal(t, code, errs.CodeOf(callNative(t, conn, o, large)), o.Name)

		for _, r := range o.Routes {
			req := httptest.NewRequest(r.Method, restOfPath.ReplaceAllString(r.Path, "a"), iotest.ErrReader(io.ErrUnexpectedEOF))
			req.ContentLength = int64(len(large))
			rec := httptest.NewRecorder()
			a.Handler().ServeHTTP(rec, req)
			require.Equal(t, status, rec.Code, "%s: %s", r, rec.Body)
		}
	}
}

// allocatedBy returns the bytes that the process allocates during f.
func allocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestJSONIsMeasuredBeforeItIsDecoded(t *testing.T) {
	a := inProcess(t, nil)
	a.HTTP().API() // builds the schemas, which would count towards the first request
	many := "[" + strings.Repeat("{},", 600_000) + "{}]"

	for _, c := range []struct{ path, body, want string }{
		{"/v1/mq/topics/a/messages", `{"messages":` + many + `}`, "messages: 600001 items are over the limit of 1000"},
		{"/v1/mq/topics/a/messages", `{"MESSAGE\u0053":` + many + `}`, "messages: 600001 items"},
		{"/v1/mq/topics/a/messages", `{"mesages":` + many + `}`, "did you mean messages?"},
		{"/v1/mq/topics/a/messages", `{"producer":` + many + `}`, "producer: want a string"},
		{"/v1/warehouse/txn", `{"then":[{"txn":{"if":` + many + `}}]}`, "then[0].txn.if: 600001 items"},
		{"/v1/txn", `{"steps":[{"do":"mq.publish","with":{"messages":` + many + `}}]}`, "messages: 600001 items"},
		{"/v1/auth/login", `{"user":` + many + `}`, "user: want a string"},
	} {
		var rec *httptest.ResponseRecorder
		allocated := allocatedBy(func() { rec = serveBody(a, "POST", c.path, strings.NewReader(c.body)) })
		require.Equal(t, http.StatusBadRequest, rec.Code, c.want)
		require.Contains(t, rec.Body.String(), c.want)
		require.Less(t, allocated, 3*len(c.body), c.want)
	}
}

func TestBinaryListsAreCountedBeforeAllocation(t *testing.T) {
	const n = 200_000
	for field, q := range map[string]interface{ Decode([]byte) error }{
		"messages":  &mq.PublishRequest{Messages: make([]mq.NewMessage, n)},
		"headers":   &mq.PublishRequest{Messages: []mq.NewMessage{{Headers: make(mq.Headers, n)}}},
		"receipts":  &mq.SettleRequest{Receipts: make([]string, n)},
		"instances": &naming.RegisterRequest{Instances: make([]naming.Registration, n)},
		"checks":    &naming.RegisterRequest{Instances: []naming.Registration{{InstanceSpec: naming.InstanceSpec{Checks: make([]naming.Check, n)}}}},
		"done":      &scheduling.PollRequest{Done: make([]scheduling.DoneRun, n)},
		"steps":     &txn.Request{Steps: make([]txn.Step, n)},
		"else":      &warehouse.Txn{Else: make([]warehouse.Op, n)},
		"holding":   &warehouse.PutOp{Holding: make([]warehouse.Token, n)},
	} {
		payload, err := operation.Encode(nil, q)
		require.NoError(t, err)
		allocated := allocatedBy(func() { err = q.Decode(payload) })
		require.ErrorContains(t, err, field+": 200000 items are over the limit")
		require.Less(t, allocated, 3*len(payload), field)
	}
}

func TestValidationStopsAtTwentyFindings(t *testing.T) {
	body := `{"instances":[` + strings.Repeat(`{"port":"x"},`, 999) + `{}]}`
	rec := serveBody(inProcess(t, nil), "POST", "/v1/naming/instances", strings.NewReader(body))

	var problem httpapi.Problem
	require.NoError(t, json.Unmarshal(rec.Body.Bytes(), &problem))
	require.Len(t, problem.Errors, errs.MaxFindings)
}
