// Package gcdelay keeps the garbage collector out of a short command. It works by being imported.
//
// The initializers of the binary's packages allocate about 8 MB, most of it in libraries. From Go's first heap goal
// of 4 MB, that takes up to three collections, which are over before main could prevent them.
//
// Go initializes the first package by name whose imports are done. A further import can therefore put this package
// behind the expensive ones, which TestInitializersAreCheap in test/binary would notice.
package gcdelay

import (
	"os"
	"runtime"
	"runtime/debug"
	"time"
)

const (
	startPercent = 500         // makes the first goal 20 MB
	startTime    = time.Second // a command that runs longer returns to the usual goal, and stays small
)

func init() {
	if len(os.Args) < 2 || !isShortCommand(os.Args[1]) || os.Getenv("GOGC") != "" {
		return
	}

	runtime.MemProfileRate = 0 // only a server serves heap profiles
	usual := debug.SetGCPercent(startPercent)
	time.AfterFunc(startTime, func() { debug.SetGCPercent(usual) })
}

// isShortCommand reports whether scripts call a command in loops. Servers, agents and sandbox workers tune the
// collector themselves, and the timer would undo that.
func isShortCommand(name string) bool {
	switch name {
	case "alert", "app", "area", "auth", "cluster", "config", "host", "id", "job", "kv", "lock", "mq", "pipeline", "svc":
		return true
	}
	return false
}
