package pipelinestest

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/slow"
)

const serverTimeout = 2 * time.Minute

// supervise runs a server until standard input closes, as it does when the parent dies. Then it sends the
// signal in $1, and removes the directory in $0.
const supervise = `exec 3<&0
signal=$1; shift
"$@" & server=$!
(read -r _ <&3; kill -$signal $server) & watcher=$!
wait $server
kill $watcher 2>/dev/null
rm -rf "$0"`

// server is a process with a temporary directory and a port. A method that fails releases both.
type server struct {
	dir, addr string
	user      *syscall.Credential // nil for the user of this process
	release   func()

	stdin  io.Closer // of the supervisor, once it runs
	exited chan struct{}
}

func newServer(name string) (*server, error) {
	addr, release, err := ports.Reserve()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "nekoq-"+name+"-")
	if err != nil {
		release()
		return nil, err
	}
	return &server{dir: dir, addr: addr, release: sync.OnceFunc(release), exited: make(chan struct{})}, nil
}

// newUnprivilegedServer is newServer for a program that refuses to run as root.
func newUnprivilegedServer(name string) (*server, error) {
	s, err := newServer(name)
	if err != nil || os.Geteuid() != 0 {
		return s, err
	}

	nobody, err := user.Lookup("nobody")
	if err != nil {
		return nil, s.fail(err)
	}
	uid, _ := strconv.Atoi(nobody.Uid)
	gid, _ := strconv.Atoi(nobody.Gid)
	s.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	if err := os.Chown(s.dir, uid, gid); err != nil {
		return nil, s.fail(err)
	}
	return s, nil
}

func (s *server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	// In a group of its own, the supervisor outlives an interrupt and cleans up.
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true, Credential: s.user}
	return cmd
}

// prepare runs a program that creates the server's files.
func (s *server) prepare(program string, args ...string) error {
	if out, err := s.command(program, args...).CombinedOutput(); err != nil {
		return s.fail(fmt.Errorf("%s: %w\n%s", program, err, out))
	}
	return nil
}

// start runs the server, and waits until ready succeeds.
func (s *server) start(command []string, stopSignal string, ready func() error) error {
	log, err := os.Create(filepath.Join(s.dir, "server.log"))
	if err != nil {
		return s.fail(err)
	}
	defer log.Close()

	cmd := s.command("/bin/sh", append([]string{"-c", supervise, s.dir, stopSignal}, command...)...)
	cmd.Stdout, cmd.Stderr = log, log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return s.fail(err)
	}
	if err := cmd.Start(); err != nil {
		return s.fail(err)
	}
	s.stdin = stdin
	go func() {
		_ = cmd.Wait()
		close(s.exited)
	}()

	deadline := time.After(serverTimeout)
	for {
		if err = ready(); err == nil {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
			continue
		case <-s.exited:
		case <-deadline:
		}
		out, _ := io.ReadAll(io.NewSectionReader(log, 0, 1<<16))
		return s.fail(fmt.Errorf("%s did not start: %w\n%s", command[0], err, out))
	}
}

func (s *server) fail(err error) error {
	s.stop()
	return err
}

func (s *server) stop() {
	if s.stdin != nil {
		_ = s.stdin.Close()
		<-s.exited
	}
	_ = os.RemoveAll(s.dir)
	s.release()
}

// need returns a server for a test. It skips the test under -short, and otherwise fails it if the server does not start.
func need[T any](t testing.TB, name string, start func() (T, error)) T {
	t.Helper()
	slow.Test(t, "needs "+name)
	started, err := start()
	if err != nil {
		t.Fatal(err)
	}
	return started
}

// condaProgram returns the path of a program that install_database in .ci/deps has installed.
func condaProgram(prefix, name string) (string, error) {
	cache := "/var/cache/nekoq-test"
	if os.Geteuid() != 0 {
		cache = filepath.Join(cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(os.Getenv("HOME"), ".cache")), "nekoq")
	}

	program, err := exec.LookPath(filepath.Join(cache, prefix, "bin", name))
	if err != nil {
		return "", fmt.Errorf("%s is not installed, run make deps: %w", prefix, err)
	}
	return program, nil
}
