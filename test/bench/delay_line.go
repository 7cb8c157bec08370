package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// delayLineEnv is the environment variable that makes this program run runDelayLine.
const delayLineEnv = "NEKOQ_BENCH_DELAY_LINE"

// delayLine holds the packets that are in flight between hosts. TCP's windows bound their number.
type delayLine struct {
	far   int                           // index of the far host, or noHost
	links [maxHosts * maxHosts][]packet // a FIFO queue for each direction, so that no packet overtakes another
}

type packet struct {
	data []byte
	to   int
	due  time.Time
}

// add queues a copy of an IPv4 packet for another host, and drops anything else.
func (l *delayLine) add(now time.Time, from int, data []byte) {
	const headerSize = 20 // the header ends with the destination address
	if len(data) < headerSize || data[0]>>4 != 4 {
		return
	}
	to := int(data[headerSize-1]) - 1 // see hostIP
	if to < 0 || to >= maxHosts {
		return
	}

	roundTrip := nearRoundTrip
	if from == l.far || to == l.far {
		roundTrip = farRoundTrip
	}
	link := &l.links[from*maxHosts+to]
	*link = append(*link, packet{append([]byte(nil), data...), to, now.Add(roundTrip / 2)})
}

// release delivers the packets that are due, and returns when to call it again.
func (l *delayLine) release(now time.Time, deliver func(packet)) (next time.Time) {
	next = now.Add(time.Second)
	for i, link := range l.links {
		for len(link) > 0 && !link[0].due.After(now) {
			deliver(link[0])
			link = link[1:]
		}
		if len(link) > 0 && link[0].due.Before(next) {
			next = link[0].due
		}
		l.links[i] = link
	}
	return next
}

// startDelayLine forwards packets between the hosts' TUN devices, because not every kernel has netem. It
// uses a child process, where no packet waits for the load generator's goroutines. A byte written to
// control selects the far host, and closing it ends the child.
func startDelayLine(devices []*os.File) (cmd *exec.Cmd, control io.WriteCloser, err error) {
	cmd = exec.Command(ownProgram)
	cmd.Env = append(os.Environ(), delayLineEnv+"=1", "GOMAXPROCS=1", "GOGC=2000")
	cmd.ExtraFiles, cmd.Stderr = devices, os.Stderr
	if control, err = cmd.StdinPipe(); err != nil {
		return nil, nil, err
	}

	// The child inherits the policy of this thread. Real-time threads have exact timers and preempt the servers.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	usual, err := unix.SchedGetAttr(0, 0)
	if err != nil {
		return nil, nil, err
	}
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0); err != nil {
		fmt.Printf("\nThe delay line has no real-time priority (%v), so round trips grow under load.\n", err)
		return cmd, control, cmd.Start()
	}
	return cmd, control, errors.Join(cmd.Start(), unix.SchedSetAttr(0, usual, 0))
}

// runDelayLine is the child process of startDelayLine.
func runDelayLine() error {
	const firstDevice = 3 // the first of exec.Cmd.ExtraFiles
	var files [maxHosts + 1]unix.PollFd
	for host := range maxHosts {
		files[host] = unix.PollFd{Fd: int32(firstDevice + host), Events: unix.POLLIN}
	}
	files[maxHosts] = unix.PollFd{Fd: int32(unix.Stdin), Events: unix.POLLIN}

	line, buffer := delayLine{far: noHost}, make([]byte, mtu)
	deliver := func(p packet) { _, _ = unix.Write(firstDevice+p.to, p.data) } // TCP resends a lost packet
	for {
		if err := awaitInput(files[:], line.release(time.Now(), deliver)); err != nil {
			return err
		}

		for i, file := range files {
			if file.Revents == 0 {
				continue
			}
			switch n, err := unix.Read(int(file.Fd), buffer); {
			case n <= 0:
				return err
			case i == maxHosts:
				line.far = int(buffer[n-1])
			default:
				line.add(time.Now(), i, buffer[:n])
			}
		}
	}
}

// awaitInput waits in the kernel, because Go's timers round up to a millisecond in an idle process. A raw
// system call keeps the runtime's monitor thread from waking for every packet.
func awaitInput(files []unix.PollFd, deadline time.Time) error {
	timeout := unix.NsecToTimespec(max(time.Until(deadline), 0).Nanoseconds())
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(&files[0])), uintptr(len(files)), uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return os.NewSyscallError("ppoll", errno)
	}
	return nil
}
