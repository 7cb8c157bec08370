package supervise

import (
	"context"
	"errors"
	"io"
	"os"
	"time"
)

// cleanupTimeout limits the wait for killed processes, which can be stuck in the kernel, and for their output.
const cleanupTimeout = 5 * time.Second

// Run runs a command until it or ctx ends, and then kills all that it has started. It returns the first
// maxOutput bytes of the output, and an error unless the command has exited with status 0.
func Run(ctx context.Context, spec Spec, maxOutput int64) ([]byte, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	spec.Output = writer
	_ = writer.Chown(spec.User.UID, -1) // needed only by a command that opens /dev/stdout
	process, err := Start(spec)
	_ = writer.Close()
	if err != nil {
		return nil, err
	}
	defer process.Release()

	output := make(chan []byte, 1)
	go func() {
		head, _ := io.ReadAll(io.LimitReader(reader, maxOutput))
		_, _ = io.Copy(io.Discard, reader)
		output <- head
	}()

	select {
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-process.Done():
		if !process.Succeeded() {
			err = errors.New("the command ended: " + process.Exit())
		}
	}

	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_ = process.Stop(cleanup, "SIGTERM", 0)
	_ = reader.SetReadDeadline(time.Now().Add(cleanupTimeout))
	return <-output, err
}
