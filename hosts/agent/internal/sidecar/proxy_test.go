package sidecar

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"nekoq/services/errs"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

// The sidecar adds the token, and changes nothing else in either direction.
func TestForwardsRequestAndResponseUnchanged(t *testing.T) {
	received := make(chan *http.Request, 1)
	url := sidecarFor(t, provider(t, func(w http.ResponseWriter, r *http.Request) {
		received <- r
		w.Header()["Content-Type"] = nil
		w.Header().Set("X-Order", "7")
		w.WriteHeader(http.StatusCreated)
		echo(w, r)
	}))

	const target = "/a%2Fb//../c?x=1;y=%zz"
	res := call(t, http.MethodPost, url+target, strings.NewReader("<html>"),
		"Authorization", "Bearer user", "X-Token", "other", "X-Forwarded-For", "192.0.2.1", "Idempotency-Key", "k", "User-Agent", "shop")
	require.Equal(t, http.StatusCreated, res.status)
	require.Equal(t, "<html>", res.body)
	require.Equal(t, "7", res.header.Get("X-Order"))
	require.NotContains(t, res.header, "Content-Type")

	r := <-received
	require.Equal(t, url+target, "http://"+r.Host+r.RequestURI)
	require.Equal(t, http.Header{
		"Authorization": {"Bearer user"}, "X-Token": {"token-1"}, "X-Forwarded-For": {"192.0.2.1"},
		"Idempotency-Key": {"k"}, "User-Agent": {"shop"}, "Content-Length": {"6"},
	}, r.Header)
}

func TestRejectsWebPages(t *testing.T) {
	url := sidecarFor(t, provider(t, echoToken))
	for name, c := range map[string]struct {
		method   string
		header   []string
		rejected string
	}{
		"localhost":        {"POST", []string{"Host", "localhost:1"}, ""},
		"IPv6 address":     {"POST", []string{"Host", "[::1]:1"}, ""},
		"same origin":      {"POST", []string{"Origin", url}, ""},
		"cross-site read":  {"GET", []string{"Sec-Fetch-Site", "cross-site"}, ""},
		"DNS rebinding":    {"GET", []string{"Host", "page.example", "Sec-Fetch-Site", "same-origin"}, `Host: "page.example"`},
		"cross-site write": {"POST", []string{"Sec-Fetch-Site", "cross-site"}, "Origin"},
		"older browser":    {"POST", []string{"Origin", "http://page.example"}, `a web page from "http://page.example"`},
		"WebSocket":        {"GET", []string{"Origin", "http://page.example", "Connection", "Upgrade", "Upgrade", "websocket"}, "Origin"},
	} {
		t.Run(name, func(t *testing.T) {
			res := call(t, c.method, url, nil, c.header...)
			if c.rejected == "" {
				require.Equal(t, "token-1", res.body)
			} else {
				requireProblem(t, res, http.StatusForbidden, errs.Forbidden, c.rejected)
			}
		})
	}
}

func TestServerSentEvents(t *testing.T) {
	left := make(chan struct{})
	res, err := app(t).Get(sidecarFor(t, provider(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, "data: 1\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		close(left)
	})))
	require.NoError(t, err)
	defer res.Body.Close()

	line, err := bufio.NewReader(res.Body).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "data: 1\n", line)
	require.NoError(t, res.Body.Close())
	<-left
}

func TestResponseBeginsDuringUpload(t *testing.T) {
	url := sidecarFor(t, provider(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.(http.Flusher).Flush()
		echo(w, r)
	}))

	body, upload := io.Pipe()
	defer upload.Close()
	res, err := app(t).Post(url, "text/plain", body)
	require.NoError(t, err)
	defer res.Body.Close()

	want := strings.Repeat("0123456789", 100_000)
	_, err = io.WriteString(upload, want)
	require.NoError(t, err)
	require.NoError(t, upload.Close())
	got, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.True(t, want == string(got), "got %d of %d bytes", len(got), len(want))
}

func TestWebSocket(t *testing.T) {
	s := openSidecar(t, t.TempDir(), newCluster(ports.Addr(t), provider(t, func(w http.ResponseWriter, r *http.Request) {
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer conn.CloseNow()
		for {
			kind, message, err := conn.Read(r.Context())
			if err != nil {
				return
			}
			_ = conn.Write(r.Context(), kind, append(message, r.Header.Get("X-Token")...))
		}
	})))
	url := serveOrders(t, s)

	ctx := wait.Context(t)
	conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPHeader: http.Header{"Origin": {url}}})
	require.NoError(t, err)
	defer conn.CloseNow()
	for _, message := range []string{"one ", "two "} {
		require.NoError(t, conn.Write(ctx, websocket.MessageText, []byte(message)))
		_, got, err := conn.Read(ctx)
		require.NoError(t, err)
		require.Equal(t, message+"token-1", string(got))
	}

	s.Remove(shop)
	_, _, err = conn.Read(ctx)
	require.Error(t, err)
	require.NoError(t, ctx.Err(), "removing the app ends its connections")
}

// grpcProvider echoes messages until one says "fail", and returns the token as a trailer.
func grpcProvider(t *testing.T) string {
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		stream.SetTrailer(metadata.MD{"seen-token": metadata.ValueFromIncomingContext(stream.Context(), "x-token")})
		for {
			var message wrapperspb.StringValue
			if err := stream.RecvMsg(&message); err != nil {
				return nil
			}
			if message.Value == "fail" {
				return status.Error(codes.NotFound, "no such order")
			}
			if err := stream.SendMsg(&message); err != nil {
				return err
			}
		}
	}))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(server.Stop)
	return ln.Addr().String()
}

func dialGRPC(t *testing.T, url string) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestSpansOfStreamsAndFailures(t *testing.T) {
	ctx := wait.Context(t)
	url, spans := tracedSidecarFor(t, provider(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		} else if conn, err := websocket.Accept(w, r, nil); err == nil {
			_ = conn.CloseNow()
		}
	}))

	conn, _, err := websocket.Dial(ctx, url, nil)
	require.NoError(t, err)
	_ = conn.CloseNow()
	awaitSpan(t, spans, "http.response.status_code", "101")

	res, err := app(t).Get(url + "/events")
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	awaitSpan(t, spans, "url.path", "/events")

	url, spans = tracedSidecarFor(t, grpcProvider(t))
	require.Error(t, dialGRPC(t, url).Invoke(ctx, "/shop.Orders/Echo", wrapperspb.String("fail"), new(wrapperspb.StringValue)))
	awaitSpan(t, spans, "error.type", "grpc-status 5")
}

func TestGRPC(t *testing.T) {
	const method = "/shop.Orders/Echo"
	ctx := wait.Context(t)
	conn := dialGRPC(t, sidecarFor(t, ports.Addr(t), grpcProvider(t)))
	var reply wrapperspb.StringValue

	t.Run("unary call after a refused connection", func(t *testing.T) {
		var trailer metadata.MD
		large := strings.Repeat("x", 1<<20)
		require.NoError(t, conn.Invoke(ctx, method, wrapperspb.String(large), &reply, grpc.Trailer(&trailer)))
		require.Len(t, reply.Value, len(large))
		require.Equal(t, []string{"token-1"}, trailer["seen-token"])
	})

	t.Run("error without a message", func(t *testing.T) {
		err := conn.Invoke(ctx, method, wrapperspb.String("fail"), &reply)
		require.EqualError(t, err, "rpc error: code = NotFound desc = no such order")
	})

	t.Run("bidirectional stream that the provider ends", func(t *testing.T) {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		require.NoError(t, err)
		for _, message := range []string{"one", "two"} {
			require.NoError(t, stream.SendMsg(wrapperspb.String(message)))
			require.NoError(t, stream.RecvMsg(&reply))
			require.Equal(t, message, reply.Value)
		}
		require.NoError(t, stream.SendMsg(wrapperspb.String("fail")))
		require.Equal(t, codes.NotFound, status.Code(stream.RecvMsg(&reply)))
		require.Equal(t, []string{"token-1"}, stream.Trailer()["seen-token"])
	})

	t.Run("error of the sidecar", func(t *testing.T) {
		err := dialGRPC(t, sidecarFor(t)).Invoke(ctx, method, wrapperspb.String("one"), &reply)
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.ErrorContains(t, err, "orders has no available instance in area prod")
	})
}
