package reaper

import (
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"
)

// Only a lock during initialization keeps the main goroutine on the main thread.
func init() {
	if os.Getpid() == 1 {
		runtime.LockOSThread()
	}
}

// run reserves the main thread for reaping. Linux gives orphans to that thread, whereas any other child belongs
// to the thread that forked it, as long as that lives. So no goroutine may end while it is locked to a thread.
func run(program func() int) int {
	if os.Getpid() != 1 {
		return program()
	}

	exited := make(chan os.Signal, 1)
	signal.Notify(exited, unix.SIGCHLD)
	defer signal.Stop(exited)
	result := make(chan int)
	go func() { result <- program() }()

	for {
		if pid, _ := unix.Wait4(-1, nil, unix.WNOHANG|unix.WNOTHREAD, nil); pid > 0 {
			continue
		}
		select {
		case <-exited:
		case status := <-result:
			return status
		}
	}
}
