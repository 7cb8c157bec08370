package sandbox

import (
	"encoding/binary"
	"io"
)

// The environment variables that make a process a worker.
const (
	funcVariable   = "_NEKOQ_SANDBOX_FUNC"
	memoryVariable = "_NEKOQ_SANDBOX_BYTES"
)

// A worker does not use standard input and output, because other packages' initializers may.
const requestsFD, responsesFD = 3, 4

// The exit codes of a worker.
const (
	exitCrashed = 2 // set by the Go runtime
	exitTime    = 90
	exitMemory  = 91
)

// The kinds of frames. A worker sends an empty one when its limits are in place, and one for each request.
const (
	frameData byte = iota
	frameError
)

func writeFrame(w io.Writer, kind byte, body []byte) error {
	_, err := w.Write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body))))
	if err == nil && len(body) > 0 {
		_, err = w.Write(body)
	}
	return err
}

func readFrame(r io.Reader) (kind byte, body []byte, err error) {
	var header [5]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	body = make([]byte, binary.BigEndian.Uint32(header[1:]))
	_, err = io.ReadFull(r, body)
	return header[0], body, err
}
