package server_test

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// openOperations require no permission. They are listed here so that none is added by accident.
var openOperations = map[string]bool{
	"system.ping": true,
	// Operations on the caller's own account.
	"auth.self": true, "auth.login": true, "auth.logout": true, "auth.password": true, "auth.can": true,
	"auth.token_list": true, "auth.token_create": true, "auth.session_list": true, "auth.session_end": true,
	// The request itself carries the credentials.
	"auth.account_register": true, "auth.access_token": true, "auth.public_keys": true,
	"auth.oidc": true, "auth.oidc_callback": true, "auth.device": true, "auth.device_session": true,
	// An agent verifies the cluster, and enrols with a token.
	"hosts.agent_endpoints": true, "hosts.agent_enrol": true,
}

// ownForms are the HTTP requests to routes with a form of their own: path and query, body.
var ownForms = map[string][2]string{
	"GET /v1/numgen/{name}/{n}":           {"/v1/numgen/a/1"},
	"PUT /v1/warehouse/kv/{key...}":       {"/v1/warehouse/kv/a", "value"},
	"GET /v1/warehouse/kv/{key...}":       {"/v1/warehouse/kv/a"},
	"DELETE /v1/warehouse/kv/{key...}":    {"/v1/warehouse/kv/a"},
	"GET /v1/warehouse/kv":                {"/v1/warehouse/kv?prefix=a"},
	"DELETE /v1/warehouse/kv":             {"/v1/warehouse/kv?prefix=a"},
	"GET /v1/warehouse/watch":             {"/v1/warehouse/watch?key=a"},
	"GET /v1/warehouse/history/{key...}":  {"/v1/warehouse/history/a"},
	"GET /v1/warehouse/folders/{path...}": {"/v1/warehouse/folders/a/"},
	"POST /v1/warehouse/txn":              {"/v1/warehouse/txn", `{"if":[{"key":"a","target":"version"}],"then":[{"put":{"key":"a","text":"b"}}]}`},
	"POST /v1/warehouse/copy":             {"/v1/warehouse/copy", `{"from":"a","to":"a2"}`},
	"GET /v1/warehouse/diff":              {"/v1/warehouse/diff?key=a&from=1"},
	"POST /v1/mq/topics/{topic}/publish":  {"/v1/mq/topics/a/publish", "content"},
	"POST /v1/mq/queues/{queue}/next":     {"/v1/mq/queues/a/next"},
	"POST /v1/warehouse/rollback":         {"/v1/warehouse/rollback", `{"key":"a","revision":1}`},
}

// Every listener rejects an operation that the authorizer denies, and all listeners require the same
// permissions for it.
func TestEveryListenerRequiresTheSamePermissions(t *testing.T) {
	deny := authtest.DenyAll()
	a := inProcess(t, deny, theatre)
	conn := dialNative(t, a)

	for _, o := range a.Operations() {
		t.Run(o.Name, func(t *testing.T) {
			q := o.NewRequest()
			fillRequired(reflect.ValueOf(q).Elem())
			demands := o.Demands(q)
			if openOperations[o.Name] {
				require.Empty(t, demands)
				return
			}
			require.NotEmpty(t, demands, "it needs nothing; if that is right, it joins openOperations")

			isRefused := func(door, how string) {
				asks := deny.Take()
				require.NotEmpty(t, asks, "%s asked nobody", how)
				require.Equal(t, door, asks[0].Principal.Door, how)
				require.Equal(t, demands[0].Action, asks[0].Action, how)
				require.Equal(t, demands[0].Resource.Service+"/"+demands[0].Resource.Kind, asks[0].Resource.Service+"/"+asks[0].Resource.Kind, how)
			}

			req, err := operation.Encode(nil, q)
			require.NoError(t, err)
			deny.Take()
			require.True(t, errs.Has(callNative(t, conn, o, req), errs.Forbidden))
			isRefused("native", "the native door")

			for _, r := range o.Routes {
				rec := httptest.NewRecorder()
				a.Handler().ServeHTTP(rec, httpRequest(t, o, r, q))
				require.Equal(t, http.StatusForbidden, rec.Code, "%s: %s", r, rec.Body)
				isRefused("http", r.String())
			}
		})
	}
}

// Every API route and every client-port method belongs to a declared operation.
func TestOnlyOperationsAreServed(t *testing.T) {
	a := inProcess(t, nil, theatre)
	known := map[string]bool{}
	for _, o := range a.Operations() {
		known[o.Name] = true
	}
	// OTLP defines its own requests and errors, and names the services that need permission in the body.
	otlp := map[string]bool{"POST /v1/traces": true, "POST /v1/logs": true, "POST /v1/metrics": true}
	for _, r := range a.HTTP().Routes() {
		if strings.HasPrefix(r.Path, "/v1") && !known[r.Operation] && !otlp[r.Method+" "+r.Path] {
			t.Errorf("%s %s belongs to no operation: declare it with operation.Call or operation.Stream", r.Method, r.Path)
		}
	}
	for _, name := range a.NativeMethods() {
		if !known[name] {
			t.Errorf("the native method %s is no operation: declare it with operation.Call or operation.Stream", name)
		}
	}
}

func dialNative(t *testing.T, a *server.App) *wire.Conn {
	nc, err := a.Dial(t.Context())
	require.NoError(t, err)
	conn, err := wire.NewConn(t.Context(), nc, wire.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func callNative(t *testing.T, conn *wire.Conn, o *operation.Operation, req []byte) error {
	if !o.Streams {
		_, err := conn.Do(t.Context(), wire.Request{Method: o.Method, Payload: req})
		return err
	}
	s, err := conn.Stream(t.Context(), o.Method, req)
	if err != nil {
		return err
	}
	defer s.Close()
	_, err = s.Recv(t.Context())
	return err
}

var restOfPath = regexp.MustCompile(`\{[^}]+\}`)

// httpRequest says over HTTP what q says.
func httpRequest(t *testing.T, o *operation.Operation, r operation.Route, q any) *http.Request {
	if own, ok := ownForms[r.String()]; ok {
		req := httptest.NewRequestWithContext(context.Background(), r.Method, own[0], strings.NewReader(own[1]))
		if o.Streams {
			req.Header.Set("Accept", "text/event-stream")
		}
		return req
	}
	b, err := json.Marshal(q)
	require.NoError(t, err)
	members := map[string]any{}
	require.NoError(t, json.Unmarshal(b, &members))

	path, query := r.Path, url.Values{}
	for name, v := range members {
		text, isText := v.(string)
		if !isText {
			raw, _ := json.Marshal(v)
			text = string(raw)
		}
		for _, param := range []string{"{" + name + "}", "{" + name + "...}"} {
			if strings.Contains(path, param) {
				path = strings.ReplaceAll(path, param, url.PathEscape(text))
				delete(members, name)
			}
		}
		f, _ := reflect.TypeOf(q).Elem().FieldByNameFunc(func(field string) bool {
			f, _ := reflect.TypeOf(q).Elem().FieldByName(field)
			tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			return tag == name
		})
		if _, left := members[name]; left && (r.Method == http.MethodGet || r.Method == http.MethodDelete || f.Tag.Get("in") == "query") {
			query.Set(name, text)
			delete(members, name)
		}
	}

	path = restOfPath.ReplaceAllString(path, "a") // optional fields
	body := []byte(nil)
	if r.Method != http.MethodGet && r.Method != http.MethodDelete && len(members) > 0 {
		body, err = json.Marshal(members)
		require.NoError(t, err)
	}
	req := httptest.NewRequestWithContext(context.Background(), r.Method, path+"?"+query.Encode(), bytes.NewReader(body))
	if o.Streams {
		req.Header.Set("Accept", "text/event-stream")
	}
	return req
}

// fillRequired sets every required field of a request to some value.
func fillRequired(v reflect.Value) {
	for i := range v.NumField() {
		f, field := v.Type().Field(i), v.Field(i)
		if !f.IsExported() || (strings.Contains(f.Tag.Get("json"), "omit") && f.Tag.Get("required") != "true") {
			continue
		}
		if field.Kind() == reflect.Bool && f.Tag.Get("required") == "false" { // an option that is sent even if it is off
			continue
		}
		if enum, _, _ := strings.Cut(f.Tag.Get("enum"), ","); enum != "" {
			field.SetString(enum)
			continue
		}
		fillValue(field)
	}
}

func fillValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("a")
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte(`"a"`))
			return
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("a"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillValue(v.Index(0))
	case reflect.Struct:
		fillRequired(v)
	}
}
