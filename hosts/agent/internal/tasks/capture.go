package tasks

import (
	"io"
	"os"
	"syscall"
	"time"

	"nekoq/hosts/api"
)

const (
	readSize     = 8 << 10
	maxPipeBytes = 1 << 20 // the largest pipe buffer that Linux grants by default
)

// capture keeps the end of what a process writes to a pipe.
//
// It cannot wait for the end of the file, because a daemon that the process has started may hold the
// pipe open. But once the process has exited, all of its output has been read or is in the pipe's buffer.
type capture struct {
	reader, writer *os.File
	stopped        chan struct{}
	tail           []byte
	total          int64
}

func newCapture() (*capture, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	c := &capture{reader: reader, writer: writer, stopped: make(chan struct{})}
	go func() {
		defer close(c.stopped)
		for buf := make([]byte, readSize); ; {
			n, err := reader.Read(buf)
			c.keep(buf[:n])
			if err != nil {
				return
			}
		}
	}()
	return c, nil
}

func (c *capture) keep(b []byte) {
	if len(c.tail) >= 2*api.MaxOutputBytes {
		c.tail = append(c.tail[:0], c.tail[len(c.tail)-api.MaxOutputBytes:]...)
	}
	c.tail = append(c.tail, b...)
	c.total += int64(len(b))
}

// finish returns the last api.MaxOutputBytes. Call it after the process has exited.
func (c *capture) finish() (output []byte, truncated bool) {
	_ = c.writer.Close()
	_ = c.reader.SetReadDeadline(time.Now())
	<-c.stopped
	_ = c.reader.SetReadDeadline(time.Time{})

	reader := c.reader
	if c.readBuffered() {
		_ = reader.Close()
	} else {
		go func() { // closing the pipe would kill the daemon at its next write
			_, _ = io.Copy(io.Discard, reader)
			_ = reader.Close()
		}()
	}
	return c.tail[max(0, len(c.tail)-api.MaxOutputBytes):], c.total > api.MaxOutputBytes
}

// readBuffered empties the pipe without blocking, and reports whether all writers have closed it.
func (c *capture) readBuffered() (closed bool) {
	raw, err := c.reader.SyscallConn()
	if err != nil {
		return true
	}

	_ = raw.Read(func(fd uintptr) bool {
		var buf [readSize]byte
		for limit := c.total + maxPipeBytes; c.total < limit; {
			n, err := syscall.Read(int(fd), buf[:])
			if n <= 0 {
				closed = err == nil
				break
			}
			c.keep(buf[:n])
		}
		return true
	})
	return closed
}
