package tasks_test

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/anypb"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// serveProcessor starts a processor whose behaviour the body of each message selects.
func serveProcessor(t *testing.T, socket string) {
	var server *grpc.Server
	server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request anypb.Any
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}
		switch body := string(request.GetValue()); body {
		case "crash":
			go server.Stop()
			fallthrough
		case "hang":
			<-stream.Context().Done()
			return stream.Context().Err()
		case "huge":
			return stream.SendMsg(&anypb.Any{TypeUrl: "ok", Value: make([]byte, api.MaxOutputBytes+1)})
		default:
			return stream.SendMsg(&anypb.Any{TypeUrl: body, Value: []byte(request.GetTypeUrl())})
		}
	}))

	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
}

func TestProcessorOutcomes(t *testing.T) {
	h := newHost(t)
	call := func(kind, body string, limit time.Duration) *api.ResultReport {
		task := h.task("")
		task.Type, task.Input, task.TimeLeft = kind, []byte(body), operation.Duration(limit)
		return h.run(task)
	}
	summary := func(r *api.ResultReport) string { return r.Outcome + "/" + r.Code + "/" + string(r.Stdout) }

	assert.Equal(t, "refused/unknown_type/", summary(call("crop", "ok", wait.Timeout)))
	assert.Equal(t, "refused/processor_down/", summary(call("resize", "ok", wait.Timeout)))

	dir, err := os.MkdirTemp("", "nq") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	h.socket = filepath.Join(dir, "socket")
	assert.Equal(t, "refused/processor_down/", summary(call("resize", "ok", wait.Timeout)))

	serveProcessor(t, h.socket)
	assert.Equal(t, "ok//resize", summary(call("resize", "ok", wait.Timeout)))
	assert.Equal(t, "failed//resize", summary(call("resize", "err", wait.Timeout)))
	assert.Contains(t, call("resize", "maybe", wait.Timeout).Error, "must be ok or err")
	assert.Contains(t, call("resize", "huge", wait.Timeout).Error, "the limit is 1048576")

	limit := 100 * time.Millisecond
	r := call("resize", "hang", limit)
	for ; r.Code == api.CodeNotStarted; r = call("resize", "hang", limit) { // on a stalled machine
		limit *= 2
	}
	assert.Equal(t, "timed_out//", summary(r))
	assert.Equal(t, "failed/processor_down/", summary(call("resize", "crash", wait.Timeout)))
}
