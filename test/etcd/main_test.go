package etcd_test

import (
	"testing"
	_ "unsafe" // for go:linkname

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Every watch of etcd's client waits on this global channel, which stops the virtual clock. The channel
// is never closed, so nil is equivalent.
//
//go:linkname neverDone go.etcd.io/etcd/client/v3.valCtxCh
var neverDone chan struct{}

func TestMain(m *testing.M) {
	neverDone = nil
	leaks.Main(m)
}

// overGRPCGo serves with grpc-go's own server.
var overGRPCGo bool

// The listener behaves the same with grpc-go's server.
func TestListenerOverGRPCGo(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	overGRPCGo = true
	defer func() { overGRPCGo = false }()
	for name, test := range map[string]func(*testing.T){
		"transcript": TestTranscript, "permissions": TestPermissions, "log in": TestLogIn,
		"client packages": TestOtherClientPackages, "locks": TestLockService, "elections": TestElectionService, "maintenance": TestMaintenance,
		"beats": TestKeepAliveResponsesAreOrdered, "watch events": TestWatchEvents, "fragments": TestFragments,
		"progress": TestProgressNeverOvertakesEvents, "ranges": TestRangeStream, "gateway": TestGateway, "three nodes": TestThreeNodes,
		"timeouts": TestRequestTimeout, "WebSockets": TestWebSocketOfEveryKind,
	} {
		t.Run(name, test)
	}
}

// enableEtcd enables the etcd listener, with cheap password hashes.
func enableEtcd(t testing.TB, cfg *configs.Config) {
	cfg.Etcd.Listen, cfg.Etcd.GRPCGo, cfg.Etcd.BcryptCost = "127.0.0.1:0", overGRPCGo, bcrypt.MinCost
	if virtual.Network(t) == nil {
		cfg.Etcd.RequestTimeout = wait.Timeout
	}
}

// node starts a LocalSwitch without a data directory.
func node(t testing.TB, changes ...func(*configs.Config)) *server.App {
	t.Helper()
	return nodeWith(t, server.Deps{}, changes...)
}

func nodeWith(t testing.TB, deps server.Deps, changes ...func(*configs.Config)) *server.App {
	t.Helper()
	cfg := nodes.Config(t)
	cfg.Node.DataDir = ""
	enableEtcd(t, &cfg)
	for _, change := range changes {
		change(&cfg)
	}
	return nodes.New(t, cfg, deps).Start().App
}

// single starts a cluster of one node, so that writes go through the log.
func single(t testing.TB) *server.App {
	t.Helper()
	return nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
		enableEtcd(t, &n.Config)
		n.Config.Cluster.Raft.SegmentBytes = configs.Default().Cluster.Raft.SegmentBytes // for the benchmarks
	}}).Nodes[0].App
}

// three starts a cluster of three nodes.
func three(t testing.TB, changes ...func(*configs.Config)) []*server.App {
	t.Helper()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		enableEtcd(t, &n.Config)
		for _, change := range changes {
			change(&n.Config)
		}
	}})
	return []*server.App{c.Nodes[0].App, c.Nodes[1].App, c.Nodes[2].App}
}

// member returns a cluster node with a peer address. It has no peers and has not started yet.
func member(t testing.TB, id, addr string) *nodes.Node {
	cfg := nodes.Config(t)
	enableEtcd(t, &cfg)
	cfg.Mode, cfg.Insecure, cfg.Node.ID, cfg.Cluster.Peer.Listen = configs.ModeCluster, true, id, addr
	return nodes.New(t, cfg, server.Deps{})
}

// By default a window grows to 16 MiB, and a stream that is not read would not block the server.
var streamWindow, connWindow = grpc.WithStaticStreamWindowSize(64 << 10), grpc.WithStaticConnWindowSize(16 << 20)

func client(t testing.TB, apps ...*server.App) *clientv3.Client {
	t.Helper()
	return clientAs(t, "", "", apps...)
}

func clientAs(t testing.TB, user, password string, apps ...*server.App) *clientv3.Client {
	t.Helper()
	var ends []string
	for _, n := range apps {
		ends = append(ends, n.EtcdAddr().String())
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: ends, DialTimeout: wait.Timeout, Username: user, Password: password, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{streamWindow, connWindow, grpc.WithContextDialer(loopback.For(t).Dial)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// wire is a connection on which a test speaks the protocol itself.
func wire(t testing.TB, addr string) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)), streamWindow, connWindow, grpc.WithContextDialer(loopback.For(t).Dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
