package proctree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// delegatedCgroup returns the caller's cgroup v2 directory if systemd has marked it as delegated.
//
// Cgroups below it only track membership. Enabling a controller would forbid processes in the
// delegated cgroup itself, which is where systemd starts the next agent.
var delegatedCgroup = sync.OnceValue(func() string {
	text, _ := readProc(os.Getpid(), "cgroup")
	_, own, ok := strings.Cut("\n"+text, "\n0::")
	if !ok {
		return ""
	}
	own, _, _ = strings.Cut(own, "\n")

	dir := filepath.Join("/sys/fs/cgroup", own)
	for _, attribute := range []string{"user.delegate", "trusted.delegate"} {
		var value [1]byte
		if _, err := unix.Getxattr(dir, attribute, value[:]); err == nil && value[0] == '1' {
			return dir
		}
	}
	return ""
})

func cgroupOf(tag string) string {
	if parent := delegatedCgroup(); parent != "" && tag != "" {
		return filepath.Join(parent, "app-"+tag)
	}
	return ""
}

// createCgroup creates and opens a cgroup. It returns nil if no process can be started in it.
func createCgroup(dir string) *os.File {
	_ = os.Mkdir(dir, 0o755) // it may exist; Open reports other failures
	cgroup, err := os.Open(dir)
	if err != nil {
		return nil
	}

	// Starting in a cgroup needs Linux 5.7, and seccomp may forbid it. A child that gets as far as exec shows that it works.
	probe := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}}
	if _, err := syscall.ForkExec(os.DevNull+"/none", nil, probe); !errors.Is(err, syscall.ENOTDIR) {
		_, _ = cgroup.Close(), unix.Rmdir(dir)
		return nil
	}
	return cgroup
}

// nestedCgroups returns a cgroup and those that its processes have created below it, parents first.
func nestedCgroups(dir string) (dirs []string) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			dirs = append(dirs, path)
		}
		return nil
	})
	return dirs
}

func cgroupMembers(dir string) (pids []int) {
	for _, nested := range nestedCgroups(dir) {
		text, _ := os.ReadFile(filepath.Join(nested, "cgroup.procs"))
		pids = append(pids, parsePIDs(strings.Fields(string(text)))...)
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 }) // 0 stands for a process in another PID namespace
}

// removeCgroup moves the processes of a cgroup to its parent, and removes it.
func removeCgroup(dir string) {
	for _, pid := range cgroupMembers(dir) {
		_ = os.WriteFile(filepath.Join(filepath.Dir(dir), "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o644)
	}
	for _, nested := range slices.Backward(nestedCgroups(dir)) {
		_ = unix.Rmdir(nested)
	}
}
