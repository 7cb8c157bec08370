// Package supervise starts processes that outlive the agent, adopts them after a restart of the
// agent, and ends them together with everything that they started, as package proctree defines it.
//
// A process is watched through a pidfd in the runtime's poller, so it costs neither a thread nor a
// helper process. This needs Linux 5.4. The methods of a Process are called by one goroutine.
package supervise

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"nekoq/internal/proctree"
)

// Spec describes a process to start.
type Spec struct {
	Path   string
	Args   []string // including the program's name
	Env    []string
	Dir    string
	User   User
	Output *os.File // receives stdout and stderr

	// Tag is unique to the app on this machine and safe as a file name. All its processes inherit it.
	Tag string
	// Users, unless it is nil, has the users of the processes until they are released.
	Users *Users
}

// Identity names a process across restarts of the agent.
type Identity = proctree.Identity

// Shutdown is the progress of a graceful stop, which the next agent can continue.
type Shutdown = proctree.Shutdown

// User is an account to run a process as.
type User struct {
	Name, Home string
	UID, GID   int
	Groups     []uint32
}

// Other reports whether the user differs from the agent's.
func (u User) Other() bool { return u.UID != os.Geteuid() }

// LookupUser finds an account that the agent can run processes as. An empty name is the agent's own.
func LookupUser(name string) (User, error) {
	if name == "" {
		own := User{UID: os.Geteuid(), GID: os.Getegid()}
		if account, err := user.Current(); err == nil { // containers may have no entry for it
			own.Name, own.Home = account.Username, account.HomeDir
		}
		return own, nil
	}

	account, err := user.Lookup(name)
	if err != nil {
		return User{}, fmt.Errorf("cannot find user %q on this host: %w", name, err)
	}
	u := User{Name: account.Username, Home: account.HomeDir}
	if _, err := fmt.Sscan(account.Uid+" "+account.Gid, &u.UID, &u.GID); err != nil {
		return User{}, fmt.Errorf("read the IDs of user %q: %w", name, err)
	}
	if u.Other() && os.Geteuid() != 0 {
		return User{}, fmt.Errorf("cannot run as user %q: the agent must run as root to change users", name)
	}

	groups, err := account.GroupIds()
	if err != nil {
		return User{}, fmt.Errorf("read the groups of user %q: %w", name, err)
	}
	for _, group := range groups {
		if id, err := strconv.ParseUint(group, 10, 32); err == nil {
			u.Groups = append(u.Groups, uint32(id))
		}
	}
	return u, nil
}

// lookupUID is like LookupUser, but also finds the accounts that the agent cannot run processes as.
func lookupUID(name string) (int, error) {
	if name == "" {
		return os.Geteuid(), nil
	}
	account, err := user.Lookup(name)
	if err != nil {
		return 0, fmt.Errorf("cannot find user %q on this host: %w", name, err)
	}
	return strconv.Atoi(account.Uid)
}

// Process is a started or adopted process. It leads a session.
type Process struct {
	tree  *proctree.Tree
	pidfd *os.File
	done  chan struct{}
	exit  string
	users *Users // nil if it is in no such set
}

// Identity returns what Adopt needs.
func (p *Process) Identity() Identity { return p.tree.Identity() }

// Done is closed when the process has ended. Processes that it started may still run.
func (p *Process) Done() <-chan struct{} { return p.done }

// Exit describes how the process ended, such as "exit status 1". It is valid after Done.
func (p *Process) Exit() string { return p.exit }

// Succeeded reports whether the process ended with status 0. It is valid after Done.
func (p *Process) Succeeded() bool { return p.exit == describeExit(0) }

// Release stops watching the process and leaves it running.
func (p *Process) Release() {
	_ = p.pidfd.Close()
	if p.users != nil {
		p.users.remove(p)
	}
}

func describeExit(status syscall.WaitStatus) string {
	if status.Signaled() {
		return fmt.Sprintf("signal %d (%s)", int(status.Signal()), status.Signal())
	}
	return fmt.Sprintf("exit status %d", status.ExitStatus())
}
