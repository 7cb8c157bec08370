package grpcserver

import (
	"encoding/binary"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	frameHeaderSize = 9
	prefixSize      = 5 // precedes each message: compression flag and length
	// maxFrameSize is the largest payload that every peer must accept (RFC 9113, 4.2).
	maxFrameSize = 16 << 10
)

func appendFrameHeader(b []byte, length int, typ http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(length>>16), byte(length>>8), byte(length), byte(typ), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

func appendSettings(b []byte, settings ...http2.Setting) []byte {
	b = appendFrameHeader(b, 6*len(settings), http2.FrameSettings, 0, 0)
	for _, s := range settings {
		b = binary.BigEndian.AppendUint16(b, uint16(s.ID))
		b = binary.BigEndian.AppendUint32(b, s.Val)
	}
	return b
}

func appendUint32Frame(b []byte, typ http2.FrameType, id, n uint32) []byte {
	return binary.BigEndian.AppendUint32(appendFrameHeader(b, 4, typ, 0, id), n)
}

func appendReset(b []byte, id uint32, code http2.ErrCode) []byte {
	return appendUint32Frame(b, http2.FrameRSTStream, id, uint32(code))
}

func appendWindowUpdate(b []byte, id, n uint32) []byte {
	return appendUint32Frame(b, http2.FrameWindowUpdate, id, n)
}

func appendPing(b []byte, ack bool, data [8]byte) []byte {
	flags := http2.Flags(0)
	if ack {
		flags = http2.FlagPingAck
	}
	return append(appendFrameHeader(b, 8, http2.FramePing, flags, 0), data[:]...)
}

func appendGoAway(b []byte, lastStreamID uint32, code http2.ErrCode, debugData string) []byte {
	b = appendFrameHeader(b, 8+len(debugData), http2.FrameGoAway, 0, 0)
	b = binary.BigEndian.AppendUint32(b, lastStreamID)
	b = binary.BigEndian.AppendUint32(b, uint32(code))
	return append(b, debugData...)
}

// headerEncoder is a minimal HPACK encoder for responses. It inserts only the two fields of every
// successful response into the dynamic table, after which each costs one byte. All other fields are
// literals without indexing, so the indexes of those two never move. It is guarded by the connection's
// writer.
type headerEncoder struct {
	// noTable is set if the client's dynamic table is too small for the two entries.
	noTable        bool
	tableReduction uint32 // bytes by which the table is smaller than the default
	sizeUpdateDue  bool   // the next block must announce the new table size
	hasContentType bool   // content-type: application/grpc is in the table
	hasStatusOK    bool   // grpc-status: 0 is in the table, as the newer entry
}

// Representation prefixes and table indexes of RFC 7541.
const (
	hpIndexed      = 0x80
	hpInsert       = 0x40
	hpSizeUpdate   = 0x20
	hpStatus200    = hpIndexed | 8
	hpContentType  = 31
	hpFirstDynamic = 62 // the newest entry of the dynamic table
	// minTableSize is the size of the two entries, each of which has an overhead of 32 bytes.
	minTableSize = 32 + len("content-type") + len(contentType) + 32 + len("grpc-status") + len("0")
)

const contentType = "application/grpc"

// limitTableSize applies the client's SETTINGS_HEADER_TABLE_SIZE. The table only ever shrinks, and the
// next block must then begin with the new size (RFC 7541, 4.2).
func (e *headerEncoder) limitTableSize(size uint32) {
	if size >= defaultTableSize-e.tableReduction {
		return
	}
	if size < uint32(minTableSize) {
		size, e.noTable = 0, true
	}
	e.sizeUpdateDue, e.tableReduction = true, defaultTableSize-size
}

// beginBlock starts a header block, with a table size update if one is due.
func (e *headerEncoder) beginBlock(b []byte) []byte {
	if e.sizeUpdateDue {
		e.sizeUpdateDue = false
		b = appendSizeUpdate(b, defaultTableSize-e.tableReduction)
	}
	return b
}

// appendSizeUpdate appends a dynamic table size update, an integer with a 5-bit prefix.
func appendSizeUpdate(b []byte, n uint32) []byte {
	if n < 31 {
		return append(b, hpSizeUpdate|byte(n))
	}
	return binary.AppendUvarint(append(b, hpSizeUpdate|31), uint64(n-31))
}

// appendResponseFields starts a block with :status 200 and the gRPC content type.
func (e *headerEncoder) appendResponseFields(b []byte) []byte {
	b = append(e.beginBlock(b), hpStatus200)
	switch {
	case e.noTable:
		return appendField(b, "content-type", contentType)
	case !e.hasContentType:
		e.hasContentType = true
		return appendString(append(b, hpInsert|hpContentType), contentType)
	case e.hasStatusOK:
		return append(b, hpIndexed|(hpFirstDynamic+1))
	}
	return append(b, hpIndexed|hpFirstDynamic)
}

// appendStatusOK starts a trailer block with grpc-status: 0. It must follow a call of appendResponseFields.
func (e *headerEncoder) appendStatusOK(b []byte) []byte {
	b = e.beginBlock(b)
	switch {
	case e.noTable:
		return appendField(b, "grpc-status", "0")
	case !e.hasStatusOK:
		e.hasStatusOK = true
		return appendString(appendString(append(b, hpInsert), "grpc-status"), "0")
	}
	return append(b, hpIndexed|hpFirstDynamic)
}

// appendField appends a literal field without indexing.
func appendField(b []byte, name, v string) []byte {
	return appendString(appendString(append(b, 0), name), v)
}

// appendString appends a string literal. Huffman coding is not worth its CPU time here.
func appendString(b []byte, s string) []byte {
	n := len(s)
	if n < 127 {
		return append(append(b, byte(n)), s...)
	}
	b = binary.AppendUvarint(append(b, 127), uint64(n-127))
	return append(b, s...)
}

// appendHeaders appends a header block in as many frames as it needs.
func appendHeaders(b []byte, id uint32, endStream bool, block []byte) []byte {
	var flags http2.Flags
	if endStream {
		flags = http2.FlagHeadersEndStream
	}
	typ := http2.FrameHeaders
	for {
		n := min(len(block), maxFrameSize)
		if n == len(block) {
			flags |= http2.FlagHeadersEndHeaders
		}
		b = append(appendFrameHeader(b, n, typ, flags, id), block[:n]...)
		if block = block[n:]; len(block) == 0 {
			return b
		}
		typ, flags = http2.FrameContinuation, 0
	}
}

// newDecoder returns an HPACK decoder that calls emit for each field.
func newDecoder(emit func(hpack.HeaderField)) *hpack.Decoder {
	d := hpack.NewDecoder(defaultTableSize, emit)
	d.SetMaxStringLength(maxSkippedBlock)
	return d
}
