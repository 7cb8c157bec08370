package proctree

import (
	"cmp"
	"maps"
	"slices"

	"golang.org/x/sys/unix"
)

// maxListings limits how often one scan lists /proc on a machine that keeps starting processes.
const maxListings = 8

// tracking is what a tree remembers from one scan to the next.
type tracking struct {
	// ownsSession is set from when the leader was seen until its session is seen empty, which frees the ID.
	ownsSession bool
	// known has the members by PID. They stay members when the parent that proved it ends.
	known map[int]process
	// outsiders has the other PIDs, which periodic scans skip. One may have been reused, so a stop resets it.
	outsiders map[int]bool
}

// members returns the processes of the tree. The oldest come first, so that a script is killed before
// it can go on from a killed step to the next.
func (t *Tree) members() []process {
	candidates, members := t.scan()
	t.checkSession(candidates, members)

	for grown := true; grown; {
		grown = false
		for pid, p := range candidates {
			_, isMember := members[pid]
			if !isMember && ((t.ownsSession && p.session == t.id.PID) || p.descendsFrom(members)) {
				members[pid], grown = p, true
			}
		}
	}

	t.known = members
	for pid := range members {
		delete(t.outsiders, pid)
	}
	return slices.SortedFunc(maps.Values(members), func(a, b process) int {
		return cmp.Or(cmp.Compare(a.startTicks, b.startTicks), cmp.Compare(a.pid, b.pid))
	})
}

// scan returns the processes that could be members, and those of them that are members regardless of their relatives.
func (t *Tree) scan() (candidates, members map[int]process) {
	candidates, members = map[int]process{}, map[int]process{}
	ownSession, _ := unix.Getsid(0)
	listed := map[int]bool{}

	// A process that has ended since the listing may have left a child, which only the next listing has.
	for round, again := 0, true; again && round < maxListings; round++ {
		again = false
		pids, inCgroup := listProcesses(), cgroupMembers(t.id.Cgroup)
		for _, pid := range pids {
			skip := listed[pid] || t.outsiders[pid]
			listed[pid] = true
			if skip {
				continue
			}
			p, err := readProcess(pid)
			if err == nil && (p.session == ownSession || p.session == 0 || p.startTicks < t.id.StartTicks) {
				continue // session 0 is that of kernel threads
			}

			again = true
			if err != nil {
				continue
			}
			candidates[pid] = p
			if p.is(t.known[pid]) || slices.Contains(inCgroup, pid) || (!p.ended && hasTag(pid, t.id.Tag)) {
				members[pid] = p
			}
		}
	}
	t.outsiders = listed
	return candidates, members
}

// checkSession decides whether the session with the leader's PID is still the leader's. A member in it proves that.
func (t *Tree) checkSession(candidates, members map[int]process) {
	inSession := func(processes map[int]process) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(processes)), func(p process) bool { return p.session == t.id.PID })
	}
	holder, err := readProcess(t.id.PID)
	reused := err == nil && holder.startTicks != t.id.StartTicks
	if t.id.PID == 0 || reused {
		t.ownsSession = false
		return
	}
	t.ownsSession = inSession(members) || (t.ownsSession && inSession(candidates))
}

func (p process) descendsFrom(members map[int]process) bool {
	_, byParent := members[p.parent]
	_, bySession := members[p.session]
	return byParent || bySession
}
