package sidecar

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// peer is one end of an HTTP/1 exchange. It writes raw bytes, and notes what it reads.
// It avoids the parsers of package http, which would hide the changes that they make in the sidecar.
type peer struct {
	t      *testing.T
	open   func() (net.Conn, error)
	conn   *net.TCPConn
	reader *bufio.Reader
	header textproto.MIMEHeader
	seen   []any
}

func (p *peer) connect() *net.TCPConn {
	if p.conn == nil {
		conn, err := p.open()
		require.NoError(p.t, err)
		p.t.Cleanup(func() { _ = conn.Close() })
		require.NoError(p.t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
		p.conn, p.reader = conn.(*net.TCPConn), bufio.NewReader(conn)
	}
	return p.conn
}

// send writes text with CRLF for each line break.
func (p *peer) send(text string) {
	_, err := io.WriteString(p.connect(), strings.ReplaceAll(text, "\n", "\r\n"))
	require.NoError(p.t, err)
}

func (p *peer) fields() textproto.MIMEHeader {
	fields, err := textproto.NewReader(p.reader).ReadMIMEHeader()
	require.NoError(p.t, err)
	return fields
}

// head reads a start line and a header. It notes neither the token nor what belongs to one hop, such as the version.
func (p *peer) head() (startLine string) {
	p.connect()
	line, err := p.reader.ReadString('\n')
	require.NoError(p.t, err)
	p.header = p.fields()

	words, fields := strings.Fields(line)[:2], map[string][]string{}
	if strings.HasPrefix(line, "HTTP/") {
		words = words[1:]
	}
	for name, values := range p.header {
		if name != tokenHeader && name != "Connection" && name != "Transfer-Encoding" {
			fields[name] = values
		}
	}
	p.seen = append(p.seen, words, fields)
	return strings.TrimSpace(line)
}

func (p *peer) read(n int) {
	content, err := io.ReadAll(io.LimitReader(p.reader, int64(n)))
	require.NoError(p.t, err)
	p.seen = append(p.seen, string(content))
}

// body reads the body that the header announces, or else up to unframed bytes.
func (p *peer) body(unframed int) {
	if p.header["Transfer-Encoding"] == nil {
		_, _ = fmt.Sscan(p.header.Get("Content-Length"), &unframed)
		p.read(unframed)
		return
	}

	content, err := io.ReadAll(httputil.NewChunkedReader(p.reader))
	p.seen = append(p.seen, string(content))
	if err != nil {
		p.seen = append(p.seen, err)
	} else if trailer := p.fields(); len(trailer) > 0 {
		p.seen = append(p.seen, trailer)
	}
}

func (p *peer) request()  { p.head(); p.body(0) }
func (p *peer) response() { p.head(); p.body(1 << 20) }

// dialogue plays both ends in turn, so it hangs if the sidecar holds anything back.
type dialogue func(app, instance *peer)

func (d dialogue) play(t *testing.T, throughSidecar bool) (appSaw, instanceSaw []any) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer ln.Close()
	require.NoError(t, ln.SetDeadline(time.Now().Add(wait.Timeout)))
	address := ln.Addr().String()
	if throughSidecar {
		address = strings.TrimPrefix(sidecarFor(t, address), "http://")
	}

	app, instance := &peer{t: t, open: func() (net.Conn, error) { return net.Dial("tcp", address) }}, &peer{t: t, open: ln.Accept}
	d(app, instance)
	return app.seen, instance.seen
}

func requireTransparent(t *testing.T, name string, d dialogue) {
	t.Run(name, func(t *testing.T) {
		appWants, instanceWants := d.play(t, false)
		appSaw, instanceSaw := d.play(t, true)
		require.Equal(t, instanceWants, instanceSaw, "what the instance sees")
		require.Equal(t, appWants, appSaw, "what the app sees")
	})
}

const (
	afterTarget = " HTTP/1.1\nHost: localhost\n"
	getRoot     = "GET /" + afterTarget
	putRoot     = "PUT /" + afterTarget
	statusOK    = "HTTP/1.1 200 OK\n"
	hello       = "Content-Length: 5\n\nhello"
	inChunks    = "Transfer-Encoding: chunked\n\n2;ext=1\nhe\n3\nllo\n"
	tooLarge    = "HTTP/1.1 413 Too Large\nConnection: close\n" + hello
	expecting   = putRoot + "Expect: 100-continue\nContent-Length: 5\n\n"
)

func exchange(request, response string) dialogue {
	return func(app, instance *peer) {
		app.send(request)
		instance.request()
		instance.send(response)
		_ = instance.conn.Close()
		app.response()
	}
}

func TestTransparentRequests(t *testing.T) {
	for _, target := range []string{
		"/a|b/c%2Fd", "/%2f%41%7e%25", `/^{}"<>\[]#`, "/ü/%C3%BC/\xff", "/a/../b/./%2e%2e//", "//a/%2F[]", "/a;b=c,d:@!*'()",
		"/?", "/??", "/|?", "/?b=1&a=2;c&&=%zz+|ü",
	} {
		requireTransparent(t, target, exchange("GET "+target+afterTarget+"\n", statusOK+hello))
	}

	for name, request := range map[string]string{
		"asterisk":         "OPTIONS *" + afterTarget + "Max-Forwards: 0\n\n",
		"authority":        "CONNECT 127.0.0.1:1 HTTP/1.1\nHost: 127.0.0.1:1\n\n",
		"unknown method":   "purge /" + afterTarget + "\n",
		"HTTP 1.0":         "PUT / HTTP/1.0\nHost: localhost\n" + hello,
		"GET with a body":  getRoot + hello,
		"empty PUT":        putRoot + "Content-Length: 0\n\n",
		"empty DELETE":     "DELETE /" + afterTarget + "Content-Length: 0\n\n",
		"empty User-Agent": getRoot + "User-Agent:\n\n",
		"two User-Agents":  getRoot + "User-Agent: a\nUser-Agent: b\n\n",
		"negotiation":      getRoot + "Range: bytes=0-1,-1\nIf-Range: \"a\"\nAccept-Encoding: br\nTE: trailers\nConnection: TE\n\n",
		"proxy fields":     getRoot + "Forwarded: for=a\nX-Forwarded-For: a\nVia: 1.1 a\nProxy-Authorization: a\n\n",
		"declined upgrade": getRoot + "Connection: Upgrade\nUpgrade: a\nUpgrade: b\n\n",
	} {
		requireTransparent(t, name, exchange(request, "HTTP/1.1 405 No\n"+hello))
	}
}

func TestTransparentFieldsAndBodies(t *testing.T) {
	for name, message := range map[string]string{
		"repeated":             "Cookie: b\nCookie: a\nSet-Cookie: b\nSet-Cookie: a\nX-A: 1, 2\nx-a: 1\n" + hello,
		"empty":                "X-A:\nContent-Type:\nDate:\nCache-Control:\n" + hello,
		"unusual":              "X_a.b: \xff\t\"ü\"\nX-Long: " + strings.Repeat("x", 20_000) + "\n" + hello,
		"Pragma":               "Pragma: no-cache\n" + hello,
		"Pragma and its twin":  "Pragma: no-cache\nCache-Control: no-cache\n" + hello,
		"content coding":       "Content-Encoding: gzip\n" + hello,
		"chunks":               inChunks + "0\n\n",
		"no chunk":             "Transfer-Encoding: chunked\n\n0\n\n",
		"trailers":             "Trailer: Digest\nDigest: 0\n" + inChunks + "0\nDigest: 1\nDigest: 2\nOther: 3\n\n",
		"unannounced trailers": inChunks + "0\nDigest: 1\n\n",
		"missing trailers":     "Trailer: Digest\n" + inChunks + "0\n\n",
	} {
		requireTransparent(t, name, exchange(putRoot+message, statusOK+message))
	}
}

func TestTransparentResponses(t *testing.T) {
	const last = afterTarget + "Connection: close\n\n"
	for name, response := range map[string]string{
		"204":              "HTTP/1.1 204 No Content\n\n",
		"206":              "HTTP/1.1 206 Partial\nContent-Range: bytes 0-4/9\n" + hello,
		"302":              "HTTP/1.1 302 Found\nLocation: ../a%2Fb\n" + hello,
		"304":              "HTTP/1.1 304 Not Modified\nContent-Type: a/b\nContent-Length: 5\nETag: \"a\"\n\n",
		"407":              "HTTP/1.1 407 Who\nProxy-Authenticate: Basic\n" + hello,
		"426":              "HTTP/1.1 426 Upgrade\nConnection: Upgrade\nUpgrade: a\n" + hello,
		"503":              "HTTP/1.1 503 Busy\nRetry-After: 1\n" + hello,
		"599":              "HTTP/1.1 599 \n" + hello,
		"until the close":  "HTTP/1.0 200 OK\n\n<html>",
		"truncated":        statusOK + "Content-Length: 9\n\nhello",
		"only a header":    statusOK + "Content-Length: 9\n\n",
		"truncated chunks": statusOK + inChunks,
	} {
		requireTransparent(t, name, exchange("GET /"+last, response))
	}
	requireTransparent(t, "HEAD", exchange("HEAD /"+last, statusOK+"Content-Length: 5\n\n"))
	requireTransparent(t, "HEAD without a length", exchange("HEAD /"+last, statusOK+"\n"))
}

func TestTransparentInterimResponses(t *testing.T) {
	for name, interim := range map[string][]string{
		"ignored Expect": nil,
		"continue":       {"100 Continue\nX-Quota: 1"},
		"several":        {"103 Early Hints\nLink: </a>", "100 Continue", "102 Processing"},
	} {
		requireTransparent(t, name, func(app, instance *peer) {
			app.send(expecting)
			instance.head()
			for _, response := range interim {
				instance.send("HTTP/1.1 " + response + "\n\n")
				app.head()
			}
			app.send("hello")
			instance.body(0)
			instance.send(statusOK + hello)
			app.response()
		})
	}
}

func TestTransparentEarlyResponses(t *testing.T) {
	for name, request := range map[string]string{"Expect": expecting, "chunks": putRoot + "Transfer-Encoding: chunked\n\n"} {
		requireTransparent(t, name, func(app, instance *peer) {
			app.send(request)
			instance.head()
			instance.send(tooLarge)
			_ = instance.conn.Close()
			app.response()
			app.read(1)
		})
	}

	const size = 16 << 20
	upload, content := fmt.Sprintf("%sContent-Length: %d\n\n", putRoot, size), make([]byte, size)
	requireTransparent(t, "reset during the upload", func(app, instance *peer) {
		app.send(upload)
		go func() { _, _ = app.conn.Write(content) }()
		instance.head()
		instance.read(100_000)
		instance.send(tooLarge)
		_ = instance.conn.Close()
		app.response()
	})
	requireTransparent(t, "app reads only after its upload", func(app, instance *peer) {
		app.send(upload)
		instance.head()
		instance.send(tooLarge)
		go func() { _, _ = io.Copy(io.Discard, instance.reader) }()
		app.send(string(content))
		app.response()
	})
	requireTransparent(t, "instance reads only after its response", func(app, instance *peer) {
		app.send(putRoot + inChunks)
		instance.head()
		instance.send("HTTP/1.1 202 Accepted\n" + hello)
		app.response()
		app.send("1\n!\n0\n\n")
		instance.body(0)
	})
}

func TestTransparentStreams(t *testing.T) {
	requireTransparent(t, "known lengths", func(app, instance *peer) {
		app.send(putRoot + "Content-Length: 100000\n\n")
		instance.head()
		instance.send(statusOK + "Content-Length: 100\n\n")
		app.head()
		for range 2 {
			app.send("ping")
			instance.read(4)
			instance.send("pong")
			app.read(4)
		}
		_ = app.conn.Close()
		instance.read(1)
	})
	requireTransparent(t, "upgrade", func(app, instance *peer) {
		app.send(getRoot + "Connection: keep-alive, Upgrade\nUpgrade: a, b\n\nearly")
		instance.head()
		instance.send("HTTP/1.1 101 Switching\nConnection: Upgrade\nUpgrade: b\n\nfirst")
		app.head()
		_ = app.conn.CloseWrite()
		instance.read(100)
		instance.send("last")
		_ = instance.conn.Close()
		app.read(100)
	})
}

// These exchanges differ from direct ones, mostly because the RFCs demand it of an intermediary.
func TestDifferences(t *testing.T) {
	for name, d := range map[string]dialogue{
		"absolute form, h2c and fields of one hop": func(app, instance *peer) {
			app.send("GET http://localhost/|%2F" + afterTarget +
				"Connection: Upgrade, HTTP2-Settings, X-Token\nUpgrade: h2c\nHTTP2-Settings:\n\n")
			require.Equal(app.t, "GET /|%2F HTTP/1.1", instance.head())
			require.Equal(app.t, textproto.MIMEHeader{"Host": {"localhost"}, tokenHeader: {"token-1"}}, instance.header)
		},
		"invalid characters after two slashes": func(app, instance *peer) {
			app.send("GET //|\xff%2F" + afterTarget + "\n")
			require.Equal(app.t, "GET //%7C%FF%2F HTTP/1.1", instance.head())
		},
		"HTTP 1.0 gets no interim response, and a reset for missing chunks": func(app, instance *peer) {
			app.send("GET / HTTP/1.0\n\n")
			instance.head()
			instance.send("HTTP/1.1 103 Early Hints\n\n" + statusOK + inChunks)
			require.Equal(app.t, "HTTP/1.0 200 OK", app.head())
			_ = instance.conn.Close()
			_, err := io.ReadAll(app.reader)
			require.ErrorContains(app.t, err, "reset")
		},
		"instance dies while the app awaits 100": func(app, instance *peer) {
			app.send(expecting)
			instance.head()
			_ = instance.conn.Close()
			require.Equal(app.t, "HTTP/1.1 502 Bad Gateway", app.head())
		},
	} {
		t.Run(name, func(t *testing.T) { d.play(t, true) })
	}
}
