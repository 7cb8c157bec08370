package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// A frame is the unit of writing and of damage. Numbers are little-endian.
//
//	magic     4 bytes
//	checksum  uint32  CRC-32C of the rest, seeded with the frame's offset in its file
//	length    uint32  of the payload
//	records   uint32
//	first     uint64  sequence number of the first record
//	arrived   int64   Unix nanoseconds by the node's clock
//	payload
const (
	frameMagic  = "\x89NQ\x01"
	frameHeader = 32
	// maxPayload is more than any block or list of summaries holds, compressed or not.
	maxPayload = 16 << 20
)

var (
	errDamaged = errors.New("the content does not match its checksum or format")

	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	// The coders contain channels, so they are created at start-up: a channel that is created inside a
	// testing/synctest bubble cannot be used outside it. Their large buffers are allocated on first use.
	compressor, decompressor = newCoders()
)

func newCoders() (*zstd.Encoder, *zstd.Decoder) {
	// The options are constant and valid, so the constructors cannot fail.
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(512<<10), zstd.WithEncoderCRC(false))
	d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxPayload))

	e.EncodeAll(nil, nil) // the first call creates the encoder's channel
	return e, d
}

// block is a run of entries whose records have consecutive sequence numbers.
type block struct {
	first   uint64
	records int
	arrived int64
	data    []byte
}

// next returns the sequence number after the block.
func (b block) next() uint64 { return b.first + uint64(b.records) }

// checksum depends on the offset, so that neither zeros nor misplaced bytes pass as valid.
func checksum(offset int64, data []byte) uint32 {
	return crc32.Update(uint32(offset)+1, castagnoli, data)
}

// encodeFrame overwrites buf with the frame of b.
func encodeFrame(buf []byte, offset int64, b block, compress bool) []byte {
	buf = append(buf[:0], make([]byte, frameHeader)...)
	if compress {
		buf = compressor.EncodeAll(b.data, buf)
	} else {
		buf = append(buf, b.data...)
	}

	copy(buf, frameMagic)
	le.PutUint32(buf[8:], uint32(len(buf)-frameHeader))
	le.PutUint32(buf[12:], uint32(b.records))
	le.PutUint64(buf[16:], b.first)
	le.PutUint64(buf[24:], uint64(b.arrived))
	le.PutUint32(buf[4:], checksum(offset, buf[8:]))
	return buf
}

// decodeFrame returns the frame at the start of buf, with the payload as its data.
func decodeFrame(buf []byte, offset int64) (block, bool) {
	if len(buf) < frameHeader || string(buf[:4]) != frameMagic {
		return block{}, false
	}
	end := frameHeader + int64(le.Uint32(buf[8:]))
	if end > int64(len(buf)) || le.Uint32(buf[4:]) != checksum(offset, buf[8:end]) {
		return block{}, false
	}
	return block{
		records: int(le.Uint32(buf[12:])),
		first:   le.Uint64(buf[16:]),
		arrived: int64(le.Uint64(buf[24:])),
		data:    buf[frameHeader:end],
	}, true
}

// frames yields the intact frames of a file with their offsets, and skips everything else.
func frames(file []byte) iter.Seq2[int64, block] {
	return func(yield func(int64, block) bool) {
		for at := 0; at < len(file); {
			if b, ok := decodeFrame(file[at:], int64(at)); ok {
				if !yield(int64(at), b) {
					return
				}
				at += frameHeader + len(b.data)
				continue
			}
			skip := bytes.Index(file[at+1:], []byte(frameMagic))
			if skip < 0 {
				return
			}
			at += 1 + skip
		}
	}
}

// blockReader reads blocks into buffers that it reuses.
type blockReader struct{ frame, data []byte }

func (r *blockReader) read(segment io.ReaderAt, offset int64) (block, error) {
	var header [frameHeader]byte
	if err := readAt(segment, header[:], offset); err != nil {
		return block{}, err
	}
	length := le.Uint32(header[8:])
	if length > maxPayload {
		return block{}, errDamaged
	}

	size := frameHeader + int(length)
	r.frame = slices.Grow(r.frame[:0], size)[:size]
	if err := readAt(segment, r.frame, offset); err != nil {
		return block{}, err
	}
	b, ok := decodeFrame(r.frame, offset)
	if !ok {
		return block{}, errDamaged
	}
	return r.decompress(b)
}

func (r *blockReader) decompress(b block) (_ block, err error) {
	if r.data, err = decompressor.DecodeAll(b.data, r.data[:0]); err != nil {
		return block{}, errDamaged
	}
	b.data = r.data
	return b, nil
}

// readAt fills buf. A file that is too short is damaged.
func readAt(file io.ReaderAt, buf []byte, offset int64) error {
	_, err := file.ReadAt(buf, offset)
	if errors.Is(err, io.EOF) {
		return errDamaged
	}
	return err
}
