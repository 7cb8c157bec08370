// Package datadir opens a node's data directory and its state file, and detects the conditions under which
// using them would lose data.
package datadir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/replica/raftnode"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// RecoveryFile exists while a recovery is unfinished, and keeps the node from starting.
const RecoveryFile = "recovery.json"

// Dir is a node's data directory.
type Dir struct {
	Path      string
	Temporary bool // no directory was configured, so Close removes this one
}

// Open creates the directory at path if necessary, or a temporary one if path is empty. It rejects a directory
// that a restore or a recovery has left unfit to start from.
func Open(path string, cluster bool) (Dir, error) {
	if path == "" {
		temp, err := os.MkdirTemp("", "nekoq-")
		if err != nil {
			return Dir{}, fmt.Errorf("create temporary data directory: %w", err)
		}
		return Dir{Path: temp, Temporary: true}, nil
	}
	if err := os.MkdirAll(path, 0o750); err != nil {
		return Dir{}, errs.DataFile("the data directory "+path, err, "")
	}

	d := Dir{Path: path}
	if err := d.checkFinished(); err != nil || !cluster {
		return d, err
	}
	return d, d.checkNotOldCluster()
}

// Close removes the directory if it is temporary.
func (d Dir) Close() error {
	if d.Temporary {
		return os.RemoveAll(d.Path)
	}
	return nil
}

// Join returns the path of a file in the directory.
func (d Dir) Join(name string) string { return filepath.Join(d.Path, name) }

// Has reports whether the directory contains the named file.
func (d Dir) Has(name string) bool {
	_, err := os.Stat(d.Join(name))
	return err == nil
}

// checkFinished rejects a directory in which a restore or a recovery was interrupted.
func (d Dir) checkFinished() error {
	if d.Has(recovery.Unfinished) {
		return errs.New(errs.Conflict, "%[1]s contains an unfinished restore: "+
			"run `nekoq restore FILE --data-dir %[1]s` again, or remove %[2]s to start with an empty directory", d.Path, recovery.Unfinished)
	}
	if d.Has(recovery.Unpromoted) {
		return errs.New(errs.Conflict, "%[1]s contains a standby: run `nekoq standby promote --data-dir %[1]s` to its end first", d.Path)
	}
	if d.Has(RecoveryFile) {
		return errs.New(errs.Conflict, "%s contains an unfinished recovery: run `nekoq cluster recover` again with the same settings", d.Path)
	}
	return nil
}

// checkNotOldCluster rejects a restored state beside the certificates of an old node. It would start a second
// cluster with the old one's ID and CA.
func (d Dir) checkNotOldCluster() error {
	old := trust.ClusterOf(d.Path)
	if old == "" || !d.Has(StateFile) || d.Has(peer.IdentityFile) || d.Has(raftnode.FolderName) {
		return nil
	}
	return errs.New(errs.Conflict, "%[1]s contains restored data and the certificates of the old cluster %[2]s: "+
		"move the old nekoq.toml away and create a new cluster with `nekoq cluster init --data-dir %[1]s`, "+
		"which keeps the data and the cluster key", d.Path, old)
}

// CheckMode rejects a directory that was written in the other mode, because the Raft log lacks what LocalSwitch
// writes. The exception is a LocalSwitch that becomes the first and only node of a cluster.
func (d Dir) CheckMode(cfg *configs.Config, m *state.Machine) error {
	cluster, hasLog := cfg.Mode == configs.ModeCluster, d.Has(raftnode.FolderName)
	alone := len(cfg.Cluster.Peer.Peers) == 1 && len(cfg.Cluster.Peer.Join) == 0
	applied, _ := m.Applied()
	members, _ := m.Configuration() // 0 if no cluster node has ever written the state

	switch {
	case cluster && applied > 0 && members == 0 && !hasLog && !alone:
		return errs.New(errs.Conflict, "%s is a LocalSwitch data directory: "+
			"start it with mode = localswitch, or as the first node of a cluster (the only entry of cluster.peers) "+
			"and add the other nodes with cluster.join", d.Path)
	case !cluster && hasLog:
		return errs.New(errs.Conflict, "%s is the data directory of a cluster node: "+
			"start it with mode = cluster, or set node.data_dir to another directory for LocalSwitch", d.Path)
	}
	return nil
}

// BackupID returns what a LocalSwitch uses in place of a cluster ID at backup.url. A restored copy gets its own.
func (d Dir) BackupID() (string, error) {
	stored := struct {
		ID string `json:"id"`
	}{"localswitch-" + strings.ToLower(rand.Text()[:12])}

	path := d.Join("backup.json")
	err := datafile.LoadJSON(path, &stored)
	if errors.Is(err, fs.ErrNotExist) {
		err = datafile.SaveJSON(path, stored)
	}
	if err != nil {
		return "", errs.DataFile(path, err, "delete it, and the backups continue under a new ID")
	}
	return stored.ID, nil
}

// Secrets returns the directory of the cluster keys, or "" if they are not stored.
func (d Dir) Secrets() string {
	if d.Temporary {
		return ""
	}
	return d.Join("secrets")
}

// ProtectKeyFile makes the cluster key file private, in case an operator copied it in with a wider mode.
// It skips a symbolic link, whose target is managed elsewhere.
func (d Dir) ProtectKeyFile(log *slog.Logger) {
	if d.Temporary {
		return
	}
	path := filepath.Join(d.Secrets(), seal.FileName)
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 == 0 {
		return
	}

	if err := os.Chmod(path, 0o600); err != nil {
		log.Warn("the cluster key file is accessible to other users; set its mode to 0600", "file", path, "error", err)
		return
	}
	log.Warn("the cluster key file was accessible to other users; changed its mode to 0600", "file", path)
}
