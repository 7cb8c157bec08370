package idgen

import (
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"strconv"
	"strings"
	"uuid"

	"github.com/oklog/ulid/v2"

	"nekoq/services/errs"
)

// Number is an ID as an unsigned 128-bit integer.
type Number struct{ Hi, Lo uint64 }

// divmod returns the quotient and remainder of n/d.
func (n Number) divmod(d uint64) (q Number, r uint64) {
	q.Hi, r = n.Hi/d, n.Hi%d
	q.Lo, r = bits.Div64(r, n.Lo, d)
	return q, r
}

// muladd returns n*m + a, and false if the result overflows.
func (n Number) muladd(m, a uint64) (Number, bool) {
	overflow, hi := bits.Mul64(n.Hi, m)
	carry, lo := bits.Mul64(n.Lo, m)
	hi, c1 := bits.Add64(hi, carry, 0)
	lo, c2 := bits.Add64(lo, a, 0)
	hi, c3 := bits.Add64(hi, 0, c2)
	return Number{hi, lo}, overflow == 0 && c1 == 0 && c3 == 0
}

// Unpack returns the number of a packed ID of 8 or 16 bytes.
func Unpack(p []byte) Number {
	if len(p) == 16 {
		return Number{binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])}
	}
	return Number{Lo: binary.BigEndian.Uint64(p)}
}

// Next splits the first packed ID off p. ok is false if p is empty or malformed.
func (k Kind) Next(p []byte) (id, rest []byte, ok bool) {
	if size := k.Size(); size > 0 {
		if len(p) < size {
			return nil, p, false
		}
		return p[:size], p[size:], true
	}
	n, w := binary.Uvarint(p)
	if w <= 0 || n > uint64(len(p)-w) {
		return nil, p, false
	}
	return p[w : w+int(n)], p[w+int(n):], true
}

// AppendText appends the text of one packed ID to dst: 32 lower-case hex digits, a decimal number, a
// UUID, a ULID, or the formatted text itself.
func (k Kind) AppendText(dst, id []byte) []byte {
	switch k {
	case ID128:
		return hex.AppendEncode(dst, id)
	case UUIDv7:
		var b [36]byte
		hex.Encode(b[:8], id[:4])
		hex.Encode(b[9:13], id[4:6])
		hex.Encode(b[14:18], id[6:8])
		hex.Encode(b[19:23], id[8:10])
		hex.Encode(b[24:], id[10:16])
		b[8], b[13], b[18], b[23] = '-', '-', '-', '-'
		return append(dst, b[:]...)
	case ULID:
		var b [ulid.EncodedSize]byte
		_ = ulid.ULID(id).MarshalTextTo(b[:]) // fails only for a wrong length
		return append(dst, b[:]...)
	case Format:
		return append(dst, id...)
	}
	return strconv.AppendUint(dst, binary.BigEndian.Uint64(id), 10)
}

// TextSize estimates the length of one ID's text, for sizing buffers.
func (k Kind) TextSize() int {
	switch k {
	case ID128:
		return 32
	case UUIDv7:
		return 36
	case ULID:
		return ulid.EncodedSize
	}
	return 20
}

// AppendLines appends the texts of the packed IDs to dst, one per line, without a final newline.
func (k Kind) AppendLines(dst, packed []byte) []byte {
	first := true
	for {
		id, rest, ok := k.Next(packed)
		if !ok {
			return dst
		}
		if !first {
			dst = append(dst, '\n')
		}
		dst, packed, first = k.AppendText(dst, id), rest, false
	}
}

// Texts returns the packed IDs as strings that share one allocation. n is the expected count.
func (k Kind) Texts(packed []byte, n int) []string {
	buf := make([]byte, 0, n*k.TextSize())
	ends := make([]int, 0, n)
	for {
		id, rest, ok := k.Next(packed)
		if !ok {
			break
		}
		buf, packed = k.AppendText(buf, id), rest
		ends = append(ends, len(buf))
	}
	all := string(buf)
	out := make([]string, len(ends))
	start := 0
	for i, end := range ends {
		out[i], start = all[start:end], end
	}
	return out
}

// ParseText parses the text of an ID into its number. It does not support Format.
func (k Kind) ParseText(text string) (Number, error) {
	switch k {
	case ID128:
		var b [16]byte
		if len(text) != 32 || strings.Trim(text, "0123456789abcdef") != "" {
			return Number{}, errs.Invalid("id", text, "32 lower-case hex digits")
		}
		_, _ = hex.Decode(b[:], []byte(text))
		return Unpack(b[:]), nil
	case UUIDv7:
		u, err := uuid.Parse(text)
		version := u[6] >> 4
		variant := u[8] >> 6
		if err != nil || len(text) != 36 || version != 7 || variant != 0b10 {
			return Number{}, errs.Invalid("id", text, "a version 7 UUID, such as 0190163d-8694-739b-aea5-966c26f8ad91")
		}
		return Unpack(u[:]), nil
	case ULID:
		u, err := ulid.ParseStrict(text)
		if err != nil {
			return Number{}, errs.Invalid("id", text, "a ULID: 26 characters in Crockford's base 32")
		}
		return Unpack(u[:]), nil
	}

	v, err := strconv.ParseUint(text, 10, 64)
	hasLeadingZero := len(text) > 1 && text[0] == '0'
	if err != nil || v > 1<<63-1 || hasLeadingZero || text[0] == '+' {
		return Number{}, errs.Invalid("id", text, "a decimal number from 0 to 9223372036854775807")
	}
	return Number{Lo: v}, nil
}
