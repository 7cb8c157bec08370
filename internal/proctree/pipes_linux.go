package proctree

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// drainTime is about how long the reader of a pipe may take for the rest of its input once the writers have ended.
const drainTime = time.Second

// pipeReaders has the processes whose input is the output of another member, such as the second of
// "celery worker | tee log", and when that was last seen. Their end would break the pipe of a program that is
// still finishing its work, and most of them end with their input anyway.
type pipeReaders map[int]time.Time

func (r pipeReaders) has(p process) bool {
	_, ok := r[p.pid]
	return ok
}

func (r pipeReaders) update(running []process) {
	writers := map[string][]process{}
	for _, p := range running {
		for _, fd := range []int{1, 2} {
			if pipe, ok := p.pipe(fd); ok {
				writers[pipe] = append(writers[pipe], p)
			}
		}
	}

	for _, p := range running {
		// A program's own child is not signalled before the program, so each would wait for the other.
		endsFirst := func(writer process) bool { return writer.pid != p.pid && writer.parent != p.pid }
		if pipe, ok := p.pipe(0); ok && slices.ContainsFunc(writers[pipe], endsFirst) {
			r[p.pid] = time.Now()
		}
	}
	for pid, seen := range r {
		if time.Since(seen) > drainTime {
			delete(r, pid)
		}
	}
}

// pipe returns the name of the pipe behind a file descriptor, which both ends share.
func (p process) pipe(fd int) (name string, ok bool) {
	name, _ = os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", p.pid, fd))
	return name, strings.HasPrefix(name, "pipe:")
}
