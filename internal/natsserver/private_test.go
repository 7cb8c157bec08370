package natsserver

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
)

const serverPackage = "github.com/nats-io/nats-server/v2/server"

// The linker matches only names. With another signature, a call would corrupt memory.
func TestLinknamesHaveTheServersSignatures(t *testing.T) {
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", serverPackage).Output()
	require.NoError(t, err)
	theirs := map[string]string{}
	for _, f := range functionsIn(t, filepath.Join(strings.TrimSpace(string(dir)), "*.go")) {
		if f.Recv != nil {
			theirs[fmt.Sprintf("%s.(%s).%s", serverPackage, types.ExprString(f.Recv.List[0].Type), f.Name)] = signatureOf(f)
		} else {
			theirs[serverPackage+"."+f.Name.Name] = signatureOf(f)
		}
	}

	checked := 0
	for _, f := range functionsIn(t, "*.go") {
		if f.Body == nil {
			directive := strings.Fields(f.Doc.List[len(f.Doc.List)-1].Text)
			require.Equal(t, theirs[directive[2]], signatureOf(f), f.Name.Name)
			checked++
		}
	}
	require.GreaterOrEqual(t, checked, 4)
}

func TestConsumerWaitIsTheServers(t *testing.T) {
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", serverPackage).Output()
	require.NoError(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "jetstream_cluster.go"))
	require.NoError(t, err)

	_, body, _ := strings.Cut(string(source), "func (mset *stream) waitOnConsumerAssignments()")
	body, _, _ = strings.Cut(body, "\n}\n")
	require.Contains(t, body, fmt.Sprintf("const maxWaitTime = %.0f * time.Second", ConsumerWait.Seconds()))
}

func functionsIn(t *testing.T, pattern string) (functions []*ast.FuncDecl) {
	paths, err := filepath.Glob(pattern)
	require.NoError(t, err)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				functions = append(functions, f)
			}
		}
	}
	return functions
}

// signatureOf returns the types of the receiver, the parameters and the results, as the other package would write them.
func signatureOf(f *ast.FuncDecl) string {
	typesOf := func(list *ast.FieldList) (out []string) {
		if list == nil {
			return nil
		}
		for _, field := range list.List {
			name := strings.Replace(types.ExprString(field.Type), "server.", "", 1)
			if container, private, isPointer := strings.Cut(name, "*"); isPointer && !token.IsExported(private) {
				name = container + "unsafe.Pointer"
			}
			for range max(len(field.Names), 1) {
				out = append(out, name)
			}
		}
		return out
	}
	return fmt.Sprint(append(typesOf(f.Recv), typesOf(f.Type.Params)...), typesOf(f.Type.Results))
}

func TestClient(t *testing.T) {
	t.Parallel()
	clients := make(chan Client, 1)
	srv := newServer(t, server.Options{CustomClientAuthentication: authFunc(func(c server.ClientAuthentication) bool {
		c.RegisterUser(&server.User{Permissions: &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"mine.>"}}}})
		clients <- ClientOf(c)
		return true
	})})
	require.NoError(t, CheckFields(srv))

	// A pipe has no buffer, so output stays pending until it is read.
	conn, err := start(t, srv).InProcessConn()
	require.NoError(t, err)
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	require.True(t, lines.Scan())
	fmt.Fprint(conn, "CONNECT {\"verbose\":false}\r\n")
	client := <-clients

	require.True(t, client.MayPublish("mine.a"))
	require.False(t, client.MayPublish("yours"))

	const message = "MSG inbox 1 0\r\n\r\n"
	client.CountInbound()
	client.Write([]byte(message), 2)
	require.GreaterOrEqual(t, client.PendingBytes(), int64(len(message)))
	for lines.Scan() && lines.Text() == "PING" {
	}
	require.Equal(t, "MSG inbox 1 0", lines.Text())

	list, err := srv.Connz(nil)
	require.NoError(t, err)
	require.Equal(t, []int64{1, 2}, []int64{list.Conns[0].InMsgs, list.Conns[0].OutMsgs})

	require.False(t, client.IsClosed())
	require.NoError(t, srv.DisconnectClientByID(list.Conns[0].Cid))
	require.True(t, client.IsClosed())
	require.False(t, client.MayPublish("mine.a"))
}

func TestHasOtherSubscribers(t *testing.T) {
	t.Parallel()
	srv := start(t, newServer(t, server.Options{}))
	conn := connect(t, srv)
	subscribe(t, conn, "*", "ours")
	subscribe(t, conn, "plain", "")
	subscribe(t, conn, "grouped", "theirs")

	for subject, want := range map[string]bool{"alone": false, "no.body": false, "plain": true, "grouped": true} {
		require.Equal(t, want, HasOtherSubscribers(SubscriptionsOf(srv), subject, "ours"), subject)
	}
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return l
}

func TestSetListener(t *testing.T) {
	t.Parallel()
	srv, l := newServer(t, server.Options{}), listen(t)
	SetListener(srv, l)
	require.Equal(t, l.Addr().String(), connect(t, start(t, srv)).ConnectedAddr())
}

func TestShutdownAfterFailedStart(t *testing.T) {
	t.Parallel()
	file, taken := filepath.Join(t.TempDir(), "file"), listen(t)
	defer taken.Close()
	require.NoError(t, os.WriteFile(file, nil, 0o600))

	for name, o := range map[string]*server.Options{
		"before the accept loop": {StoreDir: file},
		"with the accept loop":   {LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: taken.Addr().(*net.TCPAddr).Port}},
	} {
		srv, l := newServer(t, *o.Clone()), listen(t)
		SetListener(srv, l)
		srv.Start()
		require.Equal(t, o.StoreDir == "", (*privateField[net.Listener](srv, "listener")).(*trackedListener).used.Load(), name)

		ShutdownAfterFailedStart(srv)
		require.ErrorIs(t, l.Close(), net.ErrClosed, name)
	}
}

func TestStoreCounters(t *testing.T) {
	t.Parallel()
	srv := start(t, newServer(t, server.Options{StoreDir: t.TempDir()}))
	used, limit, err := StoreCounters(srv)
	require.NoError(t, err)
	require.Zero(t, atomic.LoadInt64(used))

	js := jetStreamOf(t, srv)
	createOrders(t, js)
	require.Positive(t, atomic.LoadInt64(used))

	atomic.StoreInt64(limit, -1)
	_, err = js.Publish(t.Context(), "orders", nil)
	require.ErrorContains(t, err, "insufficient resources")
}

func TestKindOf(t *testing.T) {
	t.Parallel()
	kinds := make(chan Kind, 1)
	srv := start(t, newServer(t, server.Options{
		ServerName: "n", StoreDir: t.TempDir(),
		Websocket: server.WebsocketOpts{Host: "127.0.0.1", Port: -1, NoTLS: true},
		CustomClientAuthentication: authFunc(func(c server.ClientAuthentication) bool {
			kinds <- KindOf(c)
			return false
		}),
	}))
	state, err := srv.Varz(nil)
	require.NoError(t, err)

	const natsConnect = "CONNECT {\"name\":\" - rid:1\"}\r\n"
	for want, c := range map[Kind]struct {
		port          int
		path, connect string
	}{
		NATS:      {state.Port, "", natsConnect},
		WebSocket: {state.Websocket.Port, "/", natsConnect},
	} {
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", c.port))
		require.NoError(t, err)
		if c.path != "" {
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
				"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n", c.path)
			status, _ := bufio.NewReader(conn).ReadString('\n')
			require.Contains(t, status, "101")
			c.connect = string([]byte{0x82, 0x80 | byte(len(c.connect)), 0, 0, 0, 0}) + c.connect
		}
		fmt.Fprint(conn, c.connect)
		require.Equal(t, want, <-kinds)
		require.NoError(t, conn.Close())
	}
}

func TestServerRejectsReservedNames(t *testing.T) {
	t.Parallel()
	srv := start(t, newServer(t, server.Options{}))
	sub := subscribe(t, connect(t, srv), "orders", "")

	conn := connect(t, srv)
	subscribe(t, conn, "orders", RejectedGroup)
	require.ErrorIs(t, conn.LastError(), nats.ErrPermissionViolation)

	for _, reply := range []string{RejectedReplyPrefix + "a", "$JS.ACK.a", "_GR_.a"} {
		require.True(t, IsReservedReply(reply))
		require.NoError(t, conn.PublishRequest("orders", reply, nil))
	}
	require.False(t, IsReservedReply("inbox"))
	require.NoError(t, conn.PublishRequest("orders", "inbox", nil))
	require.Equal(t, "inbox", next(t, sub).Reply)
}
