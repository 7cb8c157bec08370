package connect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

// withoutDial are the sources and sinks that open no connection, with what bounds their waits.
var withoutDial = map[string]string{
	"queue":  "the SDK's requests have timeouts",
	"topic":  "the SDK's requests have timeouts",
	"group":  "it is an option of queue",
	"file":   "it uses no network",
	"plugin": "the process is ended if it does not respond",
}

// dialling has a definition of each other source and sink.
var dialling = map[string]string{
	"postgres": `{"url":{"value":"postgres://ann@db.invalid/shop"},"tables":["t"],"table":"t"}`,
	"mysql":    `{"url":{"value":"mysql://ann@db.invalid/shop"},"tables":["t"],"table":"t"}`,
	"kafka":    `{"brokers":["broker.invalid:1"],"topic":"t"}`,
	"http":     `{"url":{"value":"https://endpoint.invalid"}}`,
}

// silentRuntime returns a runtime whose connections lead to servers that never respond.
func silentRuntime(dials *atomic.Int32) *runtime {
	return newRuntime(Options{Dial: func(context.Context, string, string) (net.Conn, error) {
		dials.Add(1)
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		return near, nil
	}})
}

// Whatever a connector does with a connection, the runtime ends the wait.
func TestConnectorsGetOnlyGuardedConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := silentRuntime(new(atomic.Int32))
		require.Nil(t, r.env.Dial)

		c, err := r.envOf(api.Task{}).Dial(t.Context(), "tcp", "db.invalid:1")
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		require.ErrorContains(t, err, "was silent")
	})
}

func TestEveryConnectorGivesUpOnASilentServer(t *testing.T) {
	for side, kinds := range map[string]reflect.Type{"source": reflect.TypeFor[api.Source](), "sink": reflect.TypeFor[api.Sink]()} {
		for field := range kinds.Fields() {
			kind, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if withoutDial[kind] != "" {
				continue
			}
			require.Contains(t, dialling, kind, "add the connector to dialling or withoutDial")

			task := api.Task{Pipeline: "p", ID: "0123456789ab", Epoch: 1, Token: 1}
			require.NoError(t, json.Unmarshal([]byte(`{"`+side+`":{"`+kind+`":`+dialling[kind]+`}}`), &task.Spec))
			source, sink := driversOf(&task.Spec)
			driver := map[string]any{"source": source, "sink": sink}[side]

			for entry, function := range reflect.ValueOf(driver).Fields() {
				if function.Kind() != reflect.Func || function.IsNil() {
					continue
				}
				virtual.Run(t, side+" "+kind+" "+entry.Name, func(t *testing.T) {
					var dials atomic.Int32
					began := time.Now()
					require.Error(t, use(t, function, silentRuntime(&dials).envOf(task)))
					require.Less(t, time.Since(began), 2*time.Minute)
					require.Positive(t, dials.Load(), "connect through Env.Dial")
					time.Sleep(2 * time.Minute) // what a driver does in the background must end too
				})
			}
		}
	}
}

// use calls a function of a driver, and passes a record to the sink or inspector that it may return.
func use(t *testing.T, function reflect.Value, env connector.Env) error {
	args := []reflect.Value{reflect.ValueOf(t.Context()), reflect.ValueOf(env)}
	for len(args) < function.Type().NumIn() {
		args = append(args, reflect.Zero(function.Type().In(len(args))))
	}

	results := function.Call(args)
	if err, failed := results[len(results)-1].Interface().(error); failed {
		return err
	}

	records := []connector.Record{connector.NewKind("/test", "t", connector.JSONType).Record("1", "", []byte(`{"id":1}`))}
	switch result := results[0].Interface().(type) {
	case []api.Problem:
		require.NotEmpty(t, result)
		return errors.New(result[0].Message)
	case connector.Sink:
		defer result.Close()
		_, err := result.Write(t.Context(), connector.Batch{Records: records, Position: []byte("1")})
		return err
	case connector.Inspector:
		defer result.Close()
		return result.Expect(t.Context(), records, func(string, []byte) {})
	}
	return nil
}
