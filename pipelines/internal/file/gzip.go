package file

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"

	"github.com/klauspost/compress/gzip"
)

const inflateStepBytes = 64 << 10

// inflater gives access to the content of a gzip file. It keeps only what follows the offset of the latest read,
// and starts again for an earlier one.
type inflater struct {
	ctx  context.Context // ends a long search for an offset
	file io.ReaderAt
	size int64 // of the file

	stream *gzip.Reader
	start  int64 // offset of buf
	buf    []byte
	err    error // what follows buf
}

func (z *inflater) ReadAt(p []byte, offset int64) (int, error) {
	if z.stream == nil || offset < z.start {
		z.start, z.buf = 0, z.buf[:0]
		z.stream, z.err = gzip.NewReader(bufio.NewReaderSize(io.NewSectionReader(z.file, 0, z.size), inflateStepBytes))
	}

	for {
		if skip := min(offset-z.start, int64(len(z.buf))); skip > 0 {
			z.start, z.buf = z.start+skip, z.buf[:copy(z.buf, z.buf[skip:])]
		}
		switch {
		case len(z.buf) >= len(p):
			return copy(p, z.buf), nil
		case z.err != nil:
			return copy(p, z.buf), z.err
		case z.ctx.Err() != nil:
			return 0, z.ctx.Err()
		}

		var n int
		z.buf = slices.Grow(z.buf, inflateStepBytes)
		n, z.err = z.stream.Read(z.buf[len(z.buf):cap(z.buf)])
		z.buf = z.buf[:len(z.buf)+n]
	}
}

// measure verifies the file and returns the length of its content. The checksum comes last, so without this pass
// a damaged file would yield altered records.
func (z *inflater) measure() (int64, error) {
	switch _, err := z.ReadAt(make([]byte, 1), math.MaxInt64); {
	case errors.Is(err, io.EOF):
		return z.start, nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		return 0, errors.New("the compressed file is incomplete; wait for its writer, or replace it")
	case z.ctx.Err() != nil, errors.As(err, new(*fs.PathError)):
		return 0, err
	default:
		return 0, fmt.Errorf("the compressed file is damaged (%w); replace or remove it", err)
	}
}

// statesLength reports whether the trailer of the file has this length, modulo 4 GiB.
func (z *inflater) statesLength(length int64) bool {
	var trailer [4]byte
	_, err := z.file.ReadAt(trailer[:], z.size-4)
	return err == nil && binary.LittleEndian.Uint32(trailer[:]) == uint32(length)
}
