package custody

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/broker/settings"
	"nekoq/services/errs"
)

// ReplayStreams applies the Raft logs of the stream replicas of a stopped node that has lost its cluster,
// so that they have every message that reached it. Call ResumeReplicas and RecoverStreams next. It is idempotent.
func ReplayStreams(ctx context.Context, dataDir, nodeID string, cfg settings.Config, log *slog.Logger) error {
	dir := filepath.Join(dataDir, FolderName, ClusterDir)
	metaDir := natsserver.RaftGroupDir(dir, natsserver.MetaGroup)
	var streams []string
	for _, path := range natsserver.StreamDirs(dir) {
		streams = append(streams, filepath.Base(path))
	}
	if _, err := os.Stat(metaDir); err != nil || len(streams) == 0 {
		return nil
	}

	// The server would cut a replica's file off at its first damaged record, and expect the rest from its leader.
	for _, stream := range streams {
		if err := natsserver.Salvage(dir, stream, keepDamaged(dir, stream, log)); err != nil {
			return errs.DataFile("the stream in "+natsserver.StreamDir(dir, stream), err, "")
		}
	}

	srv, err := startWithoutPeers(dir, nodeID, cfg.SyncInterval == 0, log)
	if err != nil {
		return errs.New(errs.Unavailable, "cannot open the streams in %s: %v", dir, err).Wrap(err)
	}
	left, err := replicas.Replay(ctx, &replicas.Server{Server: srv.Server, System: srv.conn}, streams)
	srv.Close()
	if ctx.Err() != nil {
		return errs.From(ctx.Err())
	} else if err != nil {
		log.Error("nats: cannot replay the logs of some streams; they may lack their newest messages", "streams", left, "error", err)
	}

	// Without the meta group, a second call cannot revive the streams that RecoverStreams has moved.
	if err := SyncTree(ctx, dir); err != nil {
		return err
	}
	return os.RemoveAll(metaDir)
}

// startWithoutPeers starts a temporary server on a clustered directory. It must sync as the node did, since that
// decides whether it cuts its streams back to their snapshots before it applies their logs.
func startWithoutPeers(dir, nodeID string, syncAlways bool, log *slog.Logger) (*TemporaryServer, error) {
	name, err := StoredServerName(dir, nodeID)
	if err != nil {
		return nil, err
	}
	return StartClustered(dir, name, rand.Text(), NoRoute, syncAlways, log)
}

// NoRoute leads nowhere. JetStream needs a route to run as a cluster.
const NoRoute = embedded.Loopback + ":0"

// StartClustered starts a temporary server with one route.
func StartClustered(dir, name, secret, route string, syncAlways bool, log *slog.Logger) (*TemporaryServer, error) {
	system := server.NewAccount(server.DEFAULT_SYSTEM_ACCOUNT)
	srv, err := startTemporary(&server.Options{
		ServerName: name, Host: embedded.Loopback, Port: -1, NoSigs: true, DisableJetStreamBanner: true, MaxPayload: server.MAX_PENDING_SIZE,
		JetStream: true, StoreDir: dir, JetStreamMaxStore: 1 << 50, JetStreamMaxMemory: 1 << 40, SyncAlways: syncAlways,
		Accounts: []*server.Account{system}, SystemAccount: system.Name,
		Users:    []*server.User{{Username: embedded.SystemUser, Password: secret, Account: system}},
		Cluster:  server.ClusterOpts{Name: "recovery", Host: embedded.Loopback, Port: -1, Username: embedded.RouteUser, Password: secret},
		LeafNode: server.LeafNodeOpts{Host: embedded.Loopback, Port: -1, Username: embedded.InternalUser, Password: secret},
		Routes:   []*url.URL{{Scheme: "nats", Host: route, User: url.UserPassword(embedded.RouteUser, secret)}},
	}, log, nats.UserInfo(embedded.SystemUser, secret))
	if err != nil {
		return nil, err
	}

	// Raft does not start before the server has a route or a leaf node. The shutdown closes this one.
	if _, err := natsserver.DialLeaf(srv.Server, embedded.InternalUser, secret, "recovery", func(*nats.Msg, []byte) {}, func() {}); err != nil {
		srv.Close()
		return nil, err
	}
	return srv, nil
}

// RecoverStreams makes the local stream replicas of a node that has lost its cluster usable again.
// Replicated streams would never regain a quorum, so it reduces them to one replica and moves them from
// the clustered directory to the standalone one. It is idempotent.
func RecoverStreams(dataDir string) error {
	from := filepath.Join(dataDir, FolderName, ClusterDir)
	kept := false
	for _, dir := range natsserver.StreamDirs(from) {
		rel, err := filepath.Rel(from, dir)
		if err != nil {
			return err
		}
		to := filepath.Join(dataDir, FolderName, StandaloneDir, rel)
		if _, err := os.Stat(to); err == nil {
			kept = true // the stream's move into the cluster had not finished
			continue
		}

		err = errors.Join(natsserver.SetSingleReplica(dir), os.MkdirAll(filepath.Dir(to), 0o700))
		if err == nil {
			err = os.Rename(dir, to)
		}
		if err != nil {
			return errs.DataFile("the stream in "+dir, err, "")
		}
	}

	if kept { // out of the way, or the node would wait for its old cluster
		return os.Rename(from, from+"-"+rand.Text())
	}
	return os.RemoveAll(from)
}
