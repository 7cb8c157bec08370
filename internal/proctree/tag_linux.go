package proctree

import (
	"crypto/sha256"
	"encoding/binary"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// limitMu guards the RLIMIT_LOCKS of this process.
var limitMu sync.Mutex

// startTagged starts cmd with a hash of the tag as its soft RLIMIT_LOCKS.
//
// A daemon sheds its parent, its session, its files and often its environment, but keeps its resource
// limits. Linux has not enforced this one since 2.4, and shows it to every user.
// Setting it fails under a hard limit, which leaves the other signs of membership.
func startTagged(cmd *exec.Cmd, tag string) error {
	limitMu.Lock()
	defer limitMu.Unlock()

	var own unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_LOCKS, &own) != nil {
		return cmd.Start()
	}
	tagged := unix.Rlimit{Cur: limitOf(tag), Max: own.Max}

	// Go cannot set a limit between fork and exec, so the child either inherits it or gets it a moment late.
	if tagBeforeFork.Load() {
		_ = unix.Setrlimit(unix.RLIMIT_LOCKS, &tagged)
		defer func() { _ = unix.Setrlimit(unix.RLIMIT_LOCKS, &own) }()
		return cmd.Start()
	}
	err := cmd.Start()
	if err == nil {
		_ = unix.Prlimit(cmd.Process.Pid, unix.RLIMIT_LOCKS, &tagged, nil)
	}
	return err
}

// limitOf returns a limit that is also positive as a signed number.
func limitOf(tag string) uint64 {
	sum := sha256.Sum256([]byte(tag))
	return binary.BigEndian.Uint64(sum[:]) >> 1
}

func hasTag(pid int, tag string) bool {
	if tag == "" {
		return false
	}
	if limits, _ := readProc(pid, "limits"); strings.Contains(limits, " "+strconv.FormatUint(limitOf(tag), 10)+" ") {
		return true
	}
	env, _ := readProc(pid, "environ")
	_, tags, _ := strings.Cut("\x00"+env, "\x00"+tagVariable+"=")
	tags, _, _ = strings.Cut(tags, "\x00")
	return slices.Contains(strings.Fields(tags), tag)
}
