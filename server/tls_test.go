package server_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	grpccredentials "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"nekoq/client"
	"nekoq/configs"
	mqapi "nekoq/mq/api"
	"nekoq/mq/eventspb"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/errs"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// tlsNode is a LocalSwitch whose listeners require TLS. Its user alice may read the keys below shop/.
type tlsNode struct {
	*server.App
	t               *testing.T
	caFile          string
	roots           *x509.CertPool
	alice           tls.Certificate
	aliceFile       string
	mqtt, websocket string
}

func startTLSNode(t *testing.T) *tlsNode {
	users := tlstest.New(t, time.Now())
	s := &tlsNode{t: t, mqtt: loopback.Addr(t), websocket: loopback.Addr(t)}
	s.alice, s.aliceFile = users.User("alice")

	cfg := configs.Default()
	cfg.Node.DataDir = t.TempDir()
	for _, listen := range []*string{&cfg.HTTP.Listen, &cfg.Native.Listen, &cfg.Etcd.Listen, &cfg.NATS.Listen, &cfg.NATS.Routes.Listen, &cfg.DNS.Listen, &cfg.Consul.Listen, &cfg.GRPC.Listen} {
		*listen = "127.0.0.1:0"
	}
	cfg.MQTT.Listen, cfg.WebSocket.Listen = s.mqtt, s.websocket
	for _, mode := range []*string{&cfg.TLS.HTTP, &cfg.TLS.Native, &cfg.TLS.Etcd, &cfg.TLS.NATS, &cfg.TLS.Consul, &cfg.TLS.GRPC} {
		*mode = tlsdoor.Required
	}
	cfg.TLS.ClientName, cfg.TLS.ClientCAFile = tlsdoor.CommonName, tlstest.File(t, users.PEM())
	s.App = startNode(t, cfg)

	s.trust(filepath.Join(cfg.Node.DataDir, "tls", tlsdoor.OwnFile))
	c := s.native("")
	s.fill(c)
	enableAuth(t, s.App)
	return s
}

// trust reads the server's authority.
func (s *tlsNode) trust(file string) {
	text, err := os.ReadFile(file)
	require.NoError(s.t, err)
	s.caFile, s.roots = file, x509.NewCertPool()
	require.True(s.t, s.roots.AppendCertsFromPEM(text))
}

// fill makes some keys, and alice.
func (s *tlsNode) fill(c *client.Client) {
	put(s.t, c, "shop/a", "1")
	put(s.t, c, "other", "1")
	call(s.t, c, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "shop"})
	roles, none := []string{"shop"}, ""
	call(s.t, c, &access.SetRole, &access.SetRoleRequest{Role: "shop", Rules: []string{"allow read key/shop/*", "allow read key/.consul/*", "allow read,write topic/shop"}})
	call(s.t, c, &access.SetUser, &access.SetUserRequest{User: "alice", Roles: &roles, Password: &none})
}

func put(t *testing.T, c *client.Client, key, value string) {
	t.Helper()
	_, err := c.KV().Put(t.Context(), key, []byte(value))
	require.NoError(t, err)
}

// tls trusts the server, and shows certificates.
func (s *tlsNode) tls(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{RootCAs: s.roots, Certificates: certs, MinVersion: tls.VersionTLS12}
}

// native returns a client of the client port that authenticates with a token or certificates.
func (s *tlsNode) native(token string, certs ...tls.Certificate) *client.Client {
	return connect(s.t, client.Config{Endpoints: []string{"tls://" + s.NativeAddr().String()}, TLS: s.tls(certs...), Token: token, FailFast: true})
}

// web returns an HTTP/1.1 or HTTP/2 client.
func (s *tlsNode) web(h2 bool, certs ...tls.Certificate) *http.Client {
	tr := &http.Transport{TLSClientConfig: s.tls(certs...), Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP1(!h2)
	tr.Protocols.SetHTTP2(h2)
	s.t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: wait.Timeout}
}

// ask sends a request and returns the response body. Any status but 200 is an error.
func (s *tlsNode) ask(c *http.Client, method, url, body string) (string, error) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	res, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, text)
	}
	return string(text), err
}

func (s *tlsNode) etcd(certs ...tls.Certificate) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{"https://" + s.EtcdAddr().String()}, TLS: s.tls(certs...), DialTimeout: wait.Timeout, Logger: zap.NewNop()})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *tlsNode) nats(url string, o ...nats.Option) (*nats.Conn, error) {
	c, err := nats.Connect(url, append(o, nats.RootCAs(s.caFile), nats.NoReconnect(), nats.Timeout(wait.Timeout))...)
	if err == nil {
		s.t.Cleanup(c.Close)
	}
	return c, err
}

// listenersWithCertificates open a connection that shows certificates, and give what asks over it for
// something that alice may do.
var listenersWithCertificates = map[string]func(s *tlsNode, certs ...tls.Certificate) (ask func() error){
	"HTTP/1.1": func(s *tlsNode, certs ...tls.Certificate) func() error { return s.readsKey(s.web(false, certs...)) },
	"HTTP/2":   func(s *tlsNode, certs ...tls.Certificate) func() error { return s.readsKey(s.web(true, certs...)) },
	"native": func(s *tlsNode, certs ...tls.Certificate) func() error {
		c := s.native("", certs...)
		return func() error { _, err := c.KV().Get(s.t.Context(), "shop/a"); return err }
	},
	"REST on the client port": func(s *tlsNode, certs ...tls.Certificate) func() error {
		c := s.web(false, certs...)
		return func() error {
			_, err := s.ask(c, http.MethodGet, "https://"+s.NativeAddr().String()+"/v1/warehouse/kv/shop/a", "")
			return err
		}
	},
	"etcd": func(s *tlsNode, certs ...tls.Certificate) func() error {
		c := s.etcd(certs...)
		return func() error { _, err := c.Get(s.t.Context(), "shop/a"); return err }
	},
	"JSON gateway":             func(s *tlsNode, certs ...tls.Certificate) func() error { return s.readsRange(s.web(false, certs...)) },
	"JSON gateway over HTTP/2": func(s *tlsNode, certs ...tls.Certificate) func() error { return s.readsRange(s.web(true, certs...)) },
	"Consul": func(s *tlsNode, certs ...tls.Certificate) func() error {
		c := s.web(true, certs...)
		return func() error {
			_, err := s.ask(c, http.MethodGet, "https://"+s.ConsulAddr().String()+"/v1/kv/shop/a?raw", "")
			return err
		}
	},
	"gRPC": func(s *tlsNode, certs ...tls.Certificate) func() error {
		return s.publishesOverGRPC(grpccredentials.NewTLS(s.tls(certs...)))
	},
	"NATS": func(s *tlsNode, certs ...tls.Certificate) func() error {
		c, err := s.nats("tls://"+s.NATSAddr().String(), nats.Secure(s.tls(certs...)))
		return func() error {
			if err != nil {
				return err
			}
			return c.FlushTimeout(wait.Timeout)
		}
	},
}

func (s *tlsNode) publishesOverGRPC(transport grpccredentials.TransportCredentials) func() error {
	conn, err := grpc.NewClient(s.GRPCAddr().String(), grpc.WithTransportCredentials(transport))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return func() error {
		_, err := eventspb.NewEventsClient(conn).PublishBatch(s.t.Context(), &eventspb.PublishBatchRequest{Topic: "shop"})
		return err
	}
}

func (s *tlsNode) readsKey(c *http.Client) func() error {
	return func() error {
		_, err := s.ask(c, http.MethodGet, "https://"+s.HTTPAddr().String()+"/v1/warehouse/kv/shop/a", "")
		return err
	}
}

func (s *tlsNode) readsRange(c *http.Client) func() error {
	return func() error {
		_, err := s.ask(c, http.MethodPost, "https://"+s.EtcdAddr().String()+"/v3/kv/range", `{"key":"`+base64.StdEncoding.EncodeToString([]byte("shop/a"))+`"}`)
		return err
	}
}

// A certificate identifies its user on every listener, including the JSON gateway. A disabled user is
// rejected immediately, even on existing connections.
func TestCertificatesAuthenticateOnEveryListener(t *testing.T) {
	t.Parallel()
	s := startTLSNode(t)
	old := map[string]func() error{}
	for name, open := range listenersWithCertificates {
		t.Run(name, func(t *testing.T) {
			old[name] = open(s, s.alice)
			require.NoError(t, old[name]())
			require.Error(t, open(s)(), "nobody is shown")
		})
	}
	_, err := s.etcd(s.alice).Get(t.Context(), "other")
	require.ErrorContains(t, err, "permission denied")

	t.Run("plain clients are told", s.rejectsPlaintextClients)
	t.Run("more clients", s.servesMoreClients)
	t.Run("client port", s.confinesRESTOnClientPort)
	t.Run("curl", s.servesCurl)
	t.Run("WebSocket", s.guardsWebSocket)

	root := s.native("Basic " + base64.StdEncoding.EncodeToString([]byte("root:secret")))
	disabled := true
	call(t, root, &access.SetUser, &access.SetUserRequest{User: "alice", Disabled: &disabled})
	for name, ask := range old {
		wait.For(t, name+" refuses alice", func() bool { return ask() != nil })
	}
}

// The client port must not expose what an operator has confined to the HTTP listener.
func (s *tlsNode) confinesRESTOnClientPort(t *testing.T) {
	root := s.native("Basic " + base64.StdEncoding.EncodeToString([]byte("root:secret")))
	roles := []string{"shop", "intranet"}
	call(t, root, &access.SetRole, &access.SetRoleRequest{Role: "intranet", Rules: []string{"allow read key/other via http"}})
	call(t, root, &access.SetUser, &access.SetUserRequest{User: "alice", Roles: &roles})

	alice := s.web(false, s.alice)
	for path, status := range map[string]string{"/v1/warehouse/kv/other": "403 Forbidden", "/portal/": "404 Not Found"} {
		_, err := s.ask(alice, http.MethodGet, "https://"+s.HTTPAddr().String()+path, "")
		require.NoError(t, err)
		_, err = s.ask(alice, http.MethodGet, "https://"+s.NativeAddr().String()+path, "")
		require.ErrorContains(t, err, status)
	}
}

// Clients without TLS hear what is wrong, in the words of each protocol.
func (s *tlsNode) rejectsPlaintextClients(t *testing.T) {
	const told = "requires TLS"
	plain := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for name, addr := range map[string]net.Addr{"http": s.HTTPAddr(), "native": s.NativeAddr(), "consul": s.ConsulAddr(), "etcd": s.EtcdAddr()} {
		text, err := s.ask(plain, http.MethodGet, "http://"+addr.String()+"/v1/kv/a", "")
		require.ErrorContains(t, err, "403", name)
		require.Contains(t, text, told, name)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.HTTPAddr().String()+"/portal/keys?a=b", nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/html,*/*")
	res, err := plain.Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, "https://"+s.HTTPAddr().String()+"/portal/keys?a=b", res.Header.Get("Location"))

	c := connect(t, client.Config{Endpoints: []string{s.NativeAddr().String()}, FailFast: true})
	require.ErrorContains(t, c.Ping(t.Context()), told)
	grpc, err := clientv3.New(clientv3.Config{Endpoints: []string{s.EtcdAddr().String()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	defer grpc.Close()
	_, err = grpc.Get(t.Context(), "shop/a")
	require.ErrorContains(t, err, told)
	require.ErrorContains(t, s.publishesOverGRPC(insecure.NewCredentials())(), told)

	// The other way round, and a server that is not trusted.
	bad := connect(t, client.Config{Endpoints: []string{"tls://" + s.NativeAddr().String()}, FailFast: true})
	require.ErrorContains(t, bad.Ping(t.Context()), "signed by an untrusted CA")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	go func() {
		if c, err := silent.Accept(); err == nil {
			_, _ = io.WriteString(c, "NKQW\x00\x01\x00\x00")
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}
	}()
	other := connect(t, client.Config{Endpoints: []string{"tls://" + silent.Addr().String()}, FailFast: true})
	require.ErrorContains(t, other.Ping(t.Context()), "does not use TLS")
}

// servesMoreClients tests the cases that are specific to one listener.
func (s *tlsNode) servesMoreClients(t *testing.T) {
	slow.Test(t, "needs etcdctl")
	bundle, err := s.ask(s.web(true), http.MethodGet, "https://"+s.HTTPAddr().String()+"/.well-known/nekoq-ca.pem", "")
	require.NoError(t, err)
	own, err := os.ReadFile(s.caFile)
	require.NoError(t, err)
	require.Equal(t, string(own), bundle)

	// A browser keeps its session from plain requests.
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+s.HTTPAddr().String()+"/v1/auth/login", strings.NewReader(`{"user":"root","password":"secret"}`))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := s.web(true).Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, 2, res.ProtoMajor)
	require.Len(t, res.Cookies(), 1)
	require.True(t, res.Cookies()[0].Secure)

	// The request and the response are larger than any HTTP/2 flow-control window.
	big := strings.Repeat("x", 1<<20)
	c := s.web(true, s.alice)
	req, err = http.NewRequestWithContext(t.Context(), http.MethodPut, "https://"+s.HTTPAddr().String()+"/v1/warehouse/kv/shop/big", strings.NewReader(big))
	require.NoError(t, err)
	req.SetBasicAuth("root", "secret") // stronger than the certificate, which may not write
	res, err = c.Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
	got, err := s.ask(c, http.MethodGet, "https://"+s.HTTPAddr().String()+"/v1/warehouse/kv/shop/big?raw=true", "")
	require.NoError(t, err)
	require.Equal(t, len(big), len(got))

	ctl, err := exec.LookPath("etcdctl")
	require.NoError(t, err, "run make deps")
	for _, who := range [][]string{{"--user", "root:secret"}, {"--cert", s.aliceFile, "--key", s.aliceFile}} {
		cmd := exec.CommandContext(t.Context(), ctl, append(who, "--endpoints", "https://"+s.EtcdAddr().String(), "--cacert", s.caFile,
			"--dial-timeout", wait.Timeout.String(), "--command-timeout", wait.Timeout.String(), "get", "shop/a")...)
		cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, "shop/a\n1\n", string(out))
	}

	browser, err := s.nats("wss://"+s.websocket, nats.UserInfo("root", "secret"))
	require.NoError(t, err)
	require.NoError(t, browser.FlushTimeout(wait.Timeout))
	_, err = s.nats("tls://"+s.NATSAddr().String(), nats.UserInfo("alice", "guess"))
	require.Error(t, err)
	device, err := (&tls.Dialer{Config: s.tls()}).DialContext(t.Context(), "tcp", s.mqtt)
	require.NoError(t, err)
	require.NoError(t, device.Close())
}

// The listeners of a secure cluster require TLS by default, and its CA signs the users' client certificates.
func TestSecureClusterListenersRequireTLS(t *testing.T) {
	t.Parallel()
	token, id, hash := credentials.NewToken()
	dir, addr := t.TempDir(), loopback.Addr(t)
	founder := trust.Founder{DataDir: dir, NodeID: "n1", Address: addr, RootToken: id, RootHash: hash, Now: time.Now()}
	_, _, err := founder.Found()
	require.NoError(t, err)

	cfg := configs.Default()
	cfg.Mode, cfg.Node.ID, cfg.Node.DataDir = configs.ModeCluster, "n1", dir
	cfg.Cluster.Peer.Listen, cfg.Cluster.Peer.Peers = addr, []string{"n1=" + addr}
	for _, listen := range []*string{&cfg.HTTP.Listen, &cfg.Native.Listen, &cfg.Etcd.Listen, &cfg.NATS.Listen, &cfg.NATS.Routes.Listen, &cfg.DNS.Listen, &cfg.Consul.Listen, &cfg.GRPC.Listen} {
		*listen = "127.0.0.1:0"
	}
	cfg.TLS.ClientName = tlsdoor.CommonName
	s := &tlsNode{App: startNode(t, cfg), t: t}
	wait.For(t, "ready", func() bool { return s.Ready(t.Context()) == nil && s.NATSAddr() != nil })
	s.trust(filepath.Join(dir, trust.Folder, trust.AuthorityFile))
	root := s.native(token)
	wait.For(t, "the root token is known", func() bool { _, err := root.KV().Put(t.Context(), "first", nil); return err == nil })
	s.fill(root)

	key, err := pki.NewKey()
	require.NoError(t, err)
	request, err := pki.NewRequest(key)
	require.NoError(t, err)
	made, err := client.Call(t.Context(), root, &access.CreateCertificate, &access.CertificateRequest{
		User: "alice", Request: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request})),
	})
	require.NoError(t, err)
	keyText, err := pki.EncodeKey(key)
	require.NoError(t, err)
	alice, err := tls.X509KeyPair([]byte(made.Certificate), keyText)
	require.NoError(t, err)
	old := map[string]func() error{}
	for name, open := range listenersWithCertificates {
		old[name] = open(s, alice)
		require.NoError(t, old[name](), name)
		require.Error(t, open(s)(), name)
	}

	// A new user named alice is a different user.
	call(t, root, &access.DeleteUser, &access.UserRequest{User: "alice"})
	s.fill(root)
	for name, open := range listenersWithCertificates {
		require.Error(t, open(s, alice)(), name)
		wait.For(t, name+" refuses the old connection", func() bool { return old[name]() != nil })
	}
}

// The settings of TLS are checked together.
func TestMissingCertificateFilesFailTheStart(t *testing.T) {
	cfg := configs.Default()
	cfg.TLS.HTTP, cfg.TLS.CertFile, cfg.TLS.KeyFile = tlsdoor.Required, "none.pem", "none.key"
	cfg.Node.DataDir, cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.NATS.Listen, cfg.DNS.Listen = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0", "", "", ""
	a, err := server.New(cfg, server.Deps{Log: testLog{t}})
	require.NoError(t, err)
	err = a.Start(context.Background())
	require.ErrorContains(t, err, "none.pem")
	require.True(t, errs.Has(err, errs.InvalidArgument))
}
