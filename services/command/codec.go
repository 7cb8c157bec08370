package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"unsafe"

	"nekoq/services/record"
)

// The format of an entry (all integers are unsigned varints in their shortest
// form unless noted; zig-zag where signed):
//
//	byte    version (1)
//	count   number of commands, 1 to maxCount
//	base    zig-zag: the time of the first command, Unix nanoseconds
//	then count times
//	  kind    1 to 65,535
//	  flags   byte: bit 0 has a request id, bit 1 an actor, bit 2 an address, bit 3 the
//	          name of a request; others must be 0
//	  delta   zig-zag: time minus base
//	  [session seq acked]
//	  [actor length, bytes]
//	  [address length, bytes]
//	  [name of the request length, bytes]
//	  payload length, bytes
//
// Nothing may follow the last command.
const (
	formatVersion = 1

	flagRequestID   = 1 << 0
	flagActor       = 1 << 1
	flagFrom        = 1 << 2
	flagRequestName = 1 << 3
	knownFlags      = flagRequestID | flagActor | flagFrom | flagRequestName

	// Maximum lengths of Command.Actor, Command.From and Command.Request.
	MaxActorBytes   = 255
	MaxFromBytes    = 64
	MaxRequestBytes = 128

	// maxCount is the maximum number of commands that the decoder accepts. It exceeds MaxBatchCommands,
	// so that the proposer's limit can be raised later.
	maxCount = 1 << 16
	// minCommandBytes is the smallest encoded command: kind, flags, delta, payload length.
	minCommandBytes = 4
)

// ErrMalformed is wrapped by every decoding error of ParseBatch and Count.
var ErrMalformed = errors.New("malformed log entry")

// Size returns an upper bound on the encoded size of cmd, accurate to a few bytes. It lets a proposer
// close a batch before it exceeds MaxBatchBytes.
func Size(cmd *Command) int {
	n := uvarintLen(uint64(cmd.Kind)) + 1 + binary.MaxVarintLen64 +
		uvarintLen(uint64(len(cmd.Payload))) + len(cmd.Payload)
	if cmd.Numbered() {
		n += uvarintLen(cmd.Session) + uvarintLen(cmd.Seq) + uvarintLen(cmd.Acked)
	}
	for _, text := range [...]string{cmd.Actor, cmd.From, cmd.Request} {
		if text != "" {
			n += uvarintLen(uint64(len(text))) + len(text)
		}
	}
	return n
}

// AppendBatch encodes cmds as one log entry and appends it to dst. It panics if the entry could not be
// decoded again: if cmds is empty or too long, a kind is 0, or a string exceeds its limit.
func AppendBatch(dst []byte, cmds []Command) []byte {
	if len(cmds) == 0 || len(cmds) > maxCount {
		panic(fmt.Sprintf("command: a batch of %d commands; want 1 to %d", len(cmds), maxCount))
	}
	base := cmds[0].Time
	dst = append(dst, formatVersion)
	dst = binary.AppendUvarint(dst, uint64(len(cmds)))
	dst = binary.AppendVarint(dst, base)
	for i := range cmds {
		dst = appendCommand(dst, base, &cmds[i])
	}
	return dst
}

func appendCommand(dst []byte, base int64, c *Command) []byte {
	if c.Kind == 0 {
		panic("command: kind 0")
	}
	if len(c.Actor) > MaxActorBytes || len(c.From) > MaxFromBytes || len(c.Request) > MaxRequestBytes {
		panic(fmt.Sprintf("command: an actor of %d bytes, an address of %d and a request name of %d; want at most %d, %d and %d",
			len(c.Actor), len(c.From), len(c.Request), MaxActorBytes, MaxFromBytes, MaxRequestBytes))
	}

	var flags byte
	if c.Numbered() {
		flags |= flagRequestID
	}
	if c.Actor != "" {
		flags |= flagActor
	}
	if c.From != "" {
		flags |= flagFrom
	}
	if c.Request != "" {
		flags |= flagRequestName
	}

	dst = binary.AppendUvarint(dst, uint64(c.Kind))
	dst = append(dst, flags)
	// The difference overflows for times more than 292 years apart. The decoder's addition overflows in
	// the same way, so every value round-trips.
	dst = binary.AppendVarint(dst, c.Time-base)
	if flags&flagRequestID != 0 {
		dst = record.AppendUints(dst, c.Session, c.Seq, c.Acked)
	}
	for _, text := range [...]string{c.Actor, c.From, c.Request} {
		if text != "" {
			dst = record.AppendBytes(dst, text)
		}
	}
	return record.AppendBytes(dst, c.Payload)
}

// Count returns the number of commands in entry. It reads only the header.
func Count(entry []byte) (int, error) {
	r := reader{buf: entry}
	n := r.header()
	return n, r.err
}

// ParseBatch calls fn for each command of entry, in order. The Command is reused between calls. Its
// payload and strings point into entry, which must therefore never be modified. The whole entry is
// validated before the first call, so a malformed entry has no effect. If fn returns an error, ParseBatch
// stops and returns it.
func ParseBatch(entry []byte, fn func(*Command) error) error {
	if err := walk(entry, nil); err != nil {
		return err
	}
	return walk(entry, fn)
}

// walk decodes entry and calls fn for each command. With a nil fn it only validates.
func walk(entry []byte, fn func(*Command) error) error {
	r := reader{buf: entry}
	n := r.header()
	base := r.varint("base time")
	if r.err != nil {
		return r.err
	}

	var c Command
	for range n {
		r.command(base, &c)
		if r.err != nil {
			return r.err
		}
		if fn == nil {
			continue
		}
		if err := fn(&c); err != nil {
			return err
		}
	}

	if len(r.buf) != 0 {
		return fmt.Errorf("%w: %d bytes after the last command", ErrMalformed, len(r.buf))
	}
	return nil
}

// reader consumes fields from buf, and keeps the first error.
type reader struct {
	buf []byte
	err error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
	r.buf = nil
}

func (r *reader) header() int {
	version := r.byte("version")
	if r.err == nil && version != formatVersion {
		r.fail("version %d; this binary reads version %d", version, formatVersion)
	}
	n := r.uvarint("count")
	if r.err == nil && (n == 0 || n > maxCount || n > uint64(len(r.buf)/minCommandBytes)) {
		r.fail("count %d with %d bytes left", n, len(r.buf))
	}
	if r.err != nil {
		return 0
	}
	return int(n)
}

func (r *reader) command(base int64, c *Command) {
	kind := r.uvarint("kind")
	if r.err == nil && (kind == 0 || kind > math.MaxUint16) {
		r.fail("kind %d", kind)
	}
	flags := r.byte("flags")
	if r.err == nil && flags&^knownFlags != 0 {
		r.fail("unknown flags %#x", flags)
	}

	*c = Command{Kind: Kind(kind), Time: base + r.varint("time")}
	if flags&flagRequestID != 0 {
		c.Session = r.uvarint("session")
		c.Seq = r.uvarint("seq")
		c.Acked = r.uvarint("acked")
		if r.err == nil && c.RequestID == (RequestID{}) {
			r.fail("empty request ID")
		}
	}
	if flags&flagActor != 0 {
		c.Actor = r.text("actor", MaxActorBytes)
	}
	if flags&flagFrom != 0 {
		c.From = r.text("address", MaxFromBytes)
	}
	if flags&flagRequestName != 0 {
		c.Request = r.text("request name", MaxRequestBytes)
	}

	c.Payload = r.bytes("payload")
}

func (r *reader) byte(field string) byte {
	if len(r.buf) == 0 {
		r.fail("truncated before %s", field)
		return 0
	}
	b := r.buf[0]
	r.buf = r.buf[1:]
	return b
}

func (r *reader) uvarint(field string) uint64 {
	v, n := binary.Uvarint(r.buf)
	// Reject non-minimal varints, so that the encoding is canonical.
	if n <= 0 || n != uvarintLen(v) {
		r.fail("%s is not a varint", field)
		return 0
	}
	r.buf = r.buf[n:]
	return v
}

func (r *reader) varint(field string) int64 {
	u := r.uvarint(field)
	return int64(u>>1) ^ -int64(u&1)
}

// text reads a non-empty string. The string shares memory with the entry, which is immutable.
func (r *reader) text(field string, maxBytes int) string {
	b := r.bytes(field)
	if r.err == nil && (len(b) == 0 || len(b) > maxBytes) {
		r.fail("%s of %d bytes; want 1 to %d", field, len(b), maxBytes)
	}
	if r.err != nil {
		return ""
	}
	return unsafe.String(&b[0], len(b))
}

func (r *reader) bytes(field string) []byte {
	n := r.uvarint(field)
	if r.err == nil && n > uint64(len(r.buf)) {
		r.fail("%s of %d bytes with %d bytes left", field, n, len(r.buf))
	}
	if r.err != nil {
		return nil
	}
	b := r.buf[:n:n]
	r.buf = r.buf[n:]
	return b
}

func uvarintLen(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }
