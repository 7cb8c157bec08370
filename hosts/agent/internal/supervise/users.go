package supervise

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/proctree"
)

const (
	// userLifetime is how long a user counts after a scan has found a process of it.
	userLifetime = 10 * time.Second
	// scanPause limits how often the calls of an unknown user make the agent read /proc.
	scanPause = 50 * time.Millisecond
)

// Users is the set of the users of an app: the one that its definition names, and those that its processes
// run as, which differ if they drop privileges. The zero value is empty. It is safe for concurrent use.
type Users struct {
	named atomic.Pointer[int]
	found atomic.Pointer[scan] // nil if a process has been released since

	mu       sync.Mutex
	trees    map[*Process]*proctree.Tree
	lastScan time.Time
}

type scan struct {
	began time.Time
	uids  []int
}

// SetNamed replaces the user that counts even without a process. An empty name is the agent's user.
// If it fails, no such user counts.
func (u *Users) SetNamed(name string) error {
	uid, err := lookupUID(name)
	if err != nil {
		u.named.Store(nil)
		return err
	}
	u.named.Store(&uid)
	return nil
}

// Has reports whether a user is in the set. It says no only after a new scan, because a process may
// just have changed its user.
func (u *Users) Has(uid int) bool {
	if named := u.named.Load(); named != nil && *named == uid {
		return true
	}
	if s := u.found.Load(); s != nil && time.Since(s.began) < userLifetime && slices.Contains(s.uids, uid) {
		return true
	}
	return slices.Contains(u.scanAfter(time.Now()).uids, uid)
}

// scanAfter returns a scan that began after a time. Callers that wait together share one.
func (u *Users) scanAfter(asked time.Time) *scan {
	u.mu.Lock()
	defer u.mu.Unlock()
	if s := u.found.Load(); s != nil && s.began.After(asked) {
		return s
	}

	time.Sleep(scanPause - time.Since(u.lastScan))
	s := &scan{began: time.Now()}
	for _, tree := range u.trees {
		s.uids = append(s.uids, tree.Users()...)
	}
	u.found.Store(s)
	u.lastScan = time.Now()
	return s
}

// start adds the process that a function starts. Scans wait meanwhile, or they could miss a process that already calls.
func (u *Users) start(start func() (*Process, error)) (*Process, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p, err := start()
	if err == nil {
		u.addLocked(p)
	}
	return p, err
}

// Add makes the users of an adopted process, and of all that it has started, count until it is released.
func (u *Users) Add(p *Process) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.addLocked(p)
}

func (u *Users) addLocked(p *Process) {
	if u.trees == nil {
		u.trees = map[*Process]*proctree.Tree{}
	}

	// Any user can give a process the tag, so only the cgroup, the session and the parent may prove that it belongs.
	id := p.Identity()
	id.Tag = ""
	u.trees[p], p.users = proctree.Find(id), u
}

func (u *Users) remove(p *Process) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.trees, p)
	u.found.Store(nil)
}
