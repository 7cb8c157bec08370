package server

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

const (
	// stateMark is a file that says that the state file of a LocalSwitch was whole once. In a cluster
	// the log knows that.
	stateMark = "state.made"
	// folderCheck is how often a node looks whether its data are still in their place.
	folderCheck = time.Second
)

// refuseEmptiedState tells a state file that has lost its content from that of a first start that
// was cut off.
func (a *App) refuseEmptiedState() error {
	_, unmarked := os.Stat(filepath.Join(a.dataDir, stateMark))
	if info, err := os.Stat(a.statePath()); unmarked != nil || err != nil || info.Size() > 0 {
		return nil
	}
	return errs.File("the state file "+a.statePath(), errors.New("it has been truncated to 0 bytes"), "restore a backup, or delete the file to start with no data")
}

// markState writes stateMark. A node whose disk is full starts without it.
func (a *App) markState() {
	path := filepath.Join(a.dataDir, stateMark)
	if _, err := os.Stat(path); err == nil {
		return
	}
	if err := datafile.Replace(path, nil); err != nil {
		a.log.Warn("failed to mark the state file as in use; the next start could not detect its truncation", "error", err)
	}
}

// guardDataDir stops the node when its folder or state file is moved or removed. It would go on
// acknowledging writes that no later start finds.
func (a *App) guardDataDir(opened fs.FileInfo, fail chan<- error) {
	ticker := clock.System().NewTicker(folderCheck)
	defer ticker.Stop()
	for {
		select {
		case <-a.ended:
			return
		case <-ticker.C():
		}

		_, stateErr := os.Stat(a.statePath())
		folder, err := os.Stat(a.dataDir)
		if errors.Is(stateErr, fs.ErrNotExist) || err == nil && !os.SameFile(opened, folder) {
			fail <- errs.New(errs.Unavailable, "stopping because %s was moved or removed while the server was running; move the data directory back, or set node.data_dir to its new location", a.statePath())
			return
		}
	}
}
