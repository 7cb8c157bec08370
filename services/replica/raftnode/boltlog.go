package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"nekoq/services/state"
)

// boltEngine stores the log in one bbolt file, using raft-boltdb.
type boltEngine struct{ path string }

func (e *boltEngine) files() string { return e.path }

func (e *boltEngine) open() (rawLog, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path: e.path,
		BoltOptions: &bbolt.Options{
			Timeout:      5 * time.Second,
			FreelistType: bbolt.FreelistMapType,
			// Do not set NoFreelistSync. bbolt would rebuild the freelist in a goroutine of its own,
			// where a damaged page causes an unrecoverable panic.
		},
		MsgpackUseNewTimeFormat: true,
	})
}

// boltTrimStep is the number of entries deleted per transaction, which then takes about a millisecond.
const boltTrimStep = 512

func (e *boltEngine) trimStep(first, upto uint64) uint64 { return min(upto, first+boltTrimStep-1) }

// check verifies the file's two meta pages and opens it, recovering from the panics and faults that
// damage can cause in bbolt. Entries are verified separately, by their checksums.
func (e *boltEngine) check() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = corruptLog(e.path, fmt.Errorf("%v", r))
		}
	}()

	f, err := os.Open(e.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = errors.Join(state.CheckHeaders(f), f.Close())
	}
	if err != nil {
		return corruptLog(e.path, err)
	}

	raw, err := e.open()
	if err != nil {
		return corruptLog(e.path, err)
	}
	return raw.Close()
}
