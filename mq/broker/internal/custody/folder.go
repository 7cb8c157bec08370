package custody

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// Folder provides offline access to the streams in the data directory of a stopped node.
type Folder struct {
	temporary *TemporaryServer
	dir       string
	log       *slog.Logger
	ends      map[string]uint64 // the last sequence of each restored stream
	skipped   map[string]bool   // the restored streams that have skipped sequences
	mirrors   mirrors           // those restored so far
	reissued  reissues
}

// OpenFolder opens or creates the stream directory in a node's data directory. It runs a temporary server
// without ports.
func OpenFolder(dataDir string, log *slog.Logger) (*Folder, error) {
	dir := filepath.Join(dataDir, FolderName, StandaloneDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.DataFile("the stream directory "+dir, err, "")
	}
	srv, err := startTemporary(&server.Options{
		ServerName: "restore", DontListen: true, NoSigs: true, DisableJetStreamBanner: true, MaxPayload: server.MAX_PENDING_SIZE,
		JetStream: true, StoreDir: dir, JetStreamMaxStore: 1 << 50, JetStreamMaxMemory: 1 << 40, // the node applies its own limits later
	}, log)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "cannot open the streams in %s: %v", dir, err).Wrap(err)
	}
	return &Folder{
		temporary: srv, dir: dir, log: log,
		ends: map[string]uint64{}, skipped: map[string]bool{}, mirrors: mirrors{}, reissued: reissues{},
	}, nil
}

// RestoreStream restores a snapshot taken by Backup.Save. The stream has one replica until it is
// moved into a cluster.
func (f *Folder) RestoreStream(ctx context.Context, head []byte, content io.Reader) error {
	req, err := parseHead(head)
	if err != nil {
		return err
	}
	return f.restore(ctx, req, content)
}

func parseHead(head []byte) (req streamHead, err error) {
	if err := json.Unmarshal(head, &req); err != nil {
		return req, errs.New(errs.Corrupt, "cannot read the description of a stream: %v", err).Wrap(err)
	}
	return req, nil
}

func (f *Folder) restore(ctx context.Context, req streamHead, content io.Reader) error {
	req.Config.Replicas = 1
	req.Config.Placement = nil
	replicas.ResumeInterest(&req.Config)

	first := req.JSApiStreamRestoreRequest
	if len(req.Config.Sources) > 0 { // it gets them after its positions
		first.Config = withoutInputs(req.Config)
		req.Positions = cmp.Or(req.Positions, &natsserver.Positions{Read: map[string]uint64{}})
	}
	hasSizeLimit := req.Config.MaxMsgSize > 0 && !req.Config.Sealed
	if hasSizeLimit { // it may be newer than larger messages, which would fail the restore
		first.Config.MaxMsgSize = -1
	}
	rewritten := natsserver.ForOneReplica(req.Config.Name, req.Positions, content)
	defer rewritten.Close()
	if err := restoreSnapshot(ctx, f.temporary.conn, &first, rewritten); err != nil {
		return err
	}

	f.ends[req.Config.Name] = req.State.LastSeq
	if req.Positions != nil {
		f.passReissued(req.Positions)
		if err := req.Positions.Store(f.dir, &first, f.ends); err != nil {
			return err
		}
	}
	if req.Positions != nil || hasSizeLimit {
		if err := natsserver.Over(f.temporary.conn).Call(ctx, "STREAM.UPDATE."+req.Config.Name, &req.Config, nil); err != nil {
			return streamFailure(req.Config.Name, err)
		}
	}
	return park(ctx, f.temporary.conn, f.dir, &req.Config)
}

// SaveStream writes the snapshot of a stream to content.
func (f *Folder) SaveStream(ctx context.Context, name string, content io.Writer) error {
	return takeSnapshot(ctx, natsserver.Snapshot{Conn: f.temporary.conn, Stream: name}, func(*server.JSApiStreamRestoreRequest) error { return nil }, content)
}

// StreamFiles returns the storage files of a stream. They are complete after Close.
func (f *Folder) StreamFiles(name string) fs.FS {
	return os.DirFS(natsserver.StreamDir(f.dir, name))
}

// Close flushes the streams to disk and stops the temporary server.
func (f *Folder) Close() { f.temporary.Close() }
