package grpcserver

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/testkit/wait"
)

// overHTTP2 is a client that speaks HTTP/2 without TLS.
func overHTTP2(t *testing.T) *http.Client {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: wait.Timeout}
}

// Plain HTTP requests reach the handler on the same port as gRPC. This covers bodies and responses larger
// than any window, streaming, and faulty handlers.
func TestWebRequests(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /echo", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Told", r.Host+" "+r.Header.Get("Content-Type")+" "+r.URL.Query().Get("q"))
		_, _ = io.Copy(w, r.Body)
	})
	mux.HandleFunc("GET /short", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "short") })
	mux.HandleFunc("GET /steps", func(w http.ResponseWriter, r *http.Request) {
		for _, step := range []string{"one\n", "two\n"} {
			_, _ = io.WriteString(w, step)
			_ = http.NewResponseController(w).Flush()
		}
		<-r.Context().Done() // until the client leaves
	})
	mux.HandleFunc("GET /broken", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, 2*webBufferBytes))
		panic("a defect")
	})
	_, addr := serve(t, &echo{}, Options{HTTP: mux})
	web, url := overHTTP2(t), "http://"+addr

	big := pattern(5 << 20)
	res, err := web.Post(url+"/echo?q=1", "text/plain", bytes.NewReader(big))
	require.NoError(t, err)
	got, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.True(t, bytes.Equal(big, got), "%d bytes", len(got))
	require.Equal(t, addr+" text/plain 1", res.Header.Get("X-Told"))

	for _, method := range []string{http.MethodGet, http.MethodHead} {
		req, err := http.NewRequestWithContext(t.Context(), method, url+"/short", nil)
		require.NoError(t, err)
		res, err = web.Do(req)
		require.NoError(t, err)
		got, err = io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
		require.Equal(t, method == http.MethodGet, string(got) == "short")
	}

	res, err = web.Get(url + "/steps")
	require.NoError(t, err)
	steps := make([]byte, len("one\ntwo\n"))
	_, err = io.ReadFull(res.Body, steps)
	require.NoError(t, err)
	require.Equal(t, "one\ntwo\n", string(steps))
	require.NoError(t, res.Body.Close())

	res, err = web.Get(url + "/broken")
	if err == nil {
		_, err = io.ReadAll(res.Body)
		_ = res.Body.Close()
	}
	require.Error(t, err, "half an answer must not look whole")
	res, err = web.Get(url + "/none")
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusNotFound, res.StatusCode)

	out, err := call(wait.Context(t), dial(t, addr), []byte("grpc"))
	require.NoError(t, err)
	require.Equal(t, "grpc", string(out))
}

// Every request on a rejected connection fails with the reason.
func TestRejectedConnections(t *testing.T) {
	_, addr := serve(t, &echo{}, Options{Refuse: func(net.Conn) *status.Status { return status.New(codes.FailedPrecondition, "requires TLS") }})
	_, err := call(wait.Context(t), dial(t, addr), nil)
	require.Equal(t, codes.FailedPrecondition, status.Code(err))
	require.ErrorContains(t, err, "requires TLS")
}
