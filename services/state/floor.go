package state

import (
	"errors"
	"io/fs"
	"os"
	"runtime/debug"

	bolt "go.etcd.io/bbolt"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// Only appliers know the cluster versions below clusterversion.Floor. A node with such a state applies its log and
// serves nothing, until its leader has raised the version. It cannot raise the version when it opens its files,
// because it does not know which of its log entries are committed.

// IsBelowFloor reports whether the applied cluster version is too old to serve. So is that of an empty state.
func (m *Machine) IsBelowFloor() bool { return m.appliedVersion.Load() < clusterversion.Floor }

// CheckFloor returns the error for the clients of a node whose data is too old to serve. An empty state passes,
// so that requests to a new cluster wait for its first leader.
func (m *Machine) CheckFloor() error {
	if !m.IsBelowFloor() {
		return nil
	}
	view := m.View()
	if view == nil {
		return errs.New(errs.ShuttingDown, "the node has stopped")
	}
	defer view.Release()

	if view.Revision() == 0 || view.ClusterVersion() >= clusterversion.Floor {
		return nil
	}
	return ErrBelowFloor(view.ClusterVersion())
}

// ErrBelowFloor returns the error of a node that waits for its cluster to leave an old version.
func ErrBelowFloor(version uint32) error {
	return errs.New(errs.Unavailable, "this node's data is at cluster version %d, and it serves nothing until a leader has raised that to %d. "+
		"If this lasts: %s", version, clusterversion.Floor, clusterversion.UpgradeAdvice())
}

// RaiseFromBelowFloor returns a log entry that raises the cluster version of view to version. It takes one step,
// because some upgrade hooks depend on the version that the cluster comes from.
func RaiseFromBelowFloor(view *View, version uint32, now int64) []byte {
	commands := []command.Command{SetClusterVersion(version)}

	// A cluster that was handed over rejects the command. It could then never serve again, even to be resumed.
	if mode := SiteOf(view).Mode; mode.CheckWritable() != nil {
		commands = []command.Command{SetSite(mode, SiteActive), SetClusterVersion(version), SetSite(SiteActive, mode)}
	}

	for i := range commands {
		commands[i].Time, commands[i].Actor = now, UpgradeActor
	}
	return command.AppendBatch(nil, commands)
}

// UpgradeActor is the actor of a command by which a replica raises the cluster version on its own.
const UpgradeActor = "internal:upgrade"

// VersionSetBy returns the highest cluster version that a log entry sets, or 0 if it sets none.
func VersionSetBy(entry []byte) (version uint32, err error) {
	err = command.ParseBatch(entry, func(cmd *command.Command) error {
		if cmd.Kind != KindClusterVersion {
			return nil
		}
		set, err := decodeVersion(cmd.Payload)
		version = max(version, set)
		return err
	})
	return version, err
}

// FileVersion describes a state file that is not open.
type FileVersion struct {
	ClusterVersion uint32
	Applied        uint64 // the index of the last entry that the file has
	IsEmpty        bool
}

// ReadFileVersion describes the state file at path without changing it. A missing file is an empty state.
func ReadFileVersion(path string, cfg Config) (file FileVersion, err error) {
	file = FileVersion{ClusterVersion: firstVersion, IsEmpty: true}
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return file, nil
	}

	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a truncated file faults in the memory map
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(path, panicError(p))
		}
	}()
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, Timeout: cfg.withDefaults().LockTimeout})
	if err != nil {
		return file, openError(path, err)
	}
	defer db.Close()

	switch err = db.View(file.read); {
	case errors.Is(err, ErrFormat3):
		return FileVersion{ClusterVersion: firstVersion}, nil
	case err != nil:
		return file, corrupt(path, err)
	}
	return file, nil
}

func (f *FileVersion) read(tx *bolt.Tx) error {
	if firstBucket, _ := tx.Cursor().First(); firstBucket == nil { // the first start was interrupted
		return nil
	}
	position, err := readMeta(tx)
	if err != nil {
		return err
	}
	f.Applied, f.IsEmpty = position.index, position.revision == 0

	stored := tx.Bucket([]byte(systemTableName)).Get(keyClusterVersion)
	if stored == nil {
		return nil
	}
	row, isIntact := verifySmall(keyClusterVersion, stored)
	if !isIntact {
		return damagedRow(systemTableName, keyClusterVersion)
	}
	f.ClusterVersion, err = decodeVersion(row)
	return err
}
