//go:build !linux

package applog

import (
	"errors"
	"os"

	"nekoq/internal/leader"
)

// Watcher needs Linux. Elsewhere logs poll their spool.
type Watcher struct{}

// Close does nothing.
func (*Watcher) Close() {}

func (*Watcher) notifyOnce(string, leader.Signal) error { return errors.ErrUnsupported }
func (*Watcher) forget(leader.Signal)                   {}

func punchHole(*os.File, int64) error { return errors.ErrUnsupported }
func firstData(*os.File) int64        { return 0 }
