package tasks

import "syscall"

// processAttributes has a command killed if the agent dies, since nobody would enforce its deadline.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
