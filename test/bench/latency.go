package main

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// probeTime is how long the disk and the loopback interface are measured.
const probeTime = 300 * time.Millisecond

// measureSync returns the median time to write a message to a file in dir and sync it. It overwrites
// allocated space, which is the cheapest durable write.
func measureSync(ctx context.Context, dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, "sync-")
	if err != nil {
		return 0, err
	}
	defer f.Close()

	r, err := runLoad(ctx, 1, probeTime, func(context.Context, int, int) error {
		if _, err := f.WriteAt(messageBody, 0); err != nil {
			return err
		}
		return syscall.Fdatasync(int(f.Fd()))
	}, nil)
	return r.p50, err
}

// measureRoundTrip returns the median time for a message to be echoed over loopback TCP.
func measureRoundTrip(ctx context.Context) (time.Duration, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(struct{ io.Writer }{conn}, struct{ io.Reader }{conn}) // read and write, as a server does, not splice
		}
	}()

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return 0, err
	}
	defer conn.Close()

	echo := make([]byte, len(messageBody))
	r, err := runLoad(ctx, 1, probeTime, func(context.Context, int, int) error {
		if _, err := conn.Write(messageBody); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, echo)
		return err
	}, nil)
	return r.p50, err
}
