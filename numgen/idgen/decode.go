package idgen

import (
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Part is one named field of a decoded ID.
type Part struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Decoded holds the information that is encoded in an ID.
type Decoded struct {
	Kind string `json:"kind"`
	// Time is when the ID was generated, in RFC 3339 with milliseconds. It is empty for kinds without a timestamp.
	Time  string `json:"time,omitempty"`
	Parts []Part `json:"parts"`
	// Warning is set by a server if the ID may come from a library whose layout only resembles the given one.
	Warning string `json:"warning,omitempty"`
}

// RFC3339ms is RFC 3339 with milliseconds.
const RFC3339ms = "2006-01-02T15:04:05.000Z07:00"

func decimalPart(name string, v uint64) Part {
	return Part{Name: name, Value: strconv.FormatUint(v, 10)}
}

// Decode splits an ID of this layout into its fields.
func (l Layout) Decode(text string) (Decoded, error) {
	n, err := l.Kind.ParseText(text)
	if err != nil {
		return Decoded{}, err
	}
	return l.decodeNumber(n), nil
}

func (l Layout) decodeNumber(n Number) Decoded {
	d := Decoded{Kind: l.Kind.String()}
	if l.Kind.Timed() {
		at := l.TimeOf(n)
		d.Time = at.UTC().Format(RFC3339ms)
		d.Parts = append(d.Parts, decimalPart("unix_ms", uint64(at.UnixMilli())))
	}

	switch l.Kind {
	case ID128:
		d.Parts = append(d.Parts, decimalPart("ms", n.Hi>>16), decimalPart("worker", n.Hi&0xffff),
			decimalPart("element", n.Lo>>32), decimalPart("sequence", n.Lo&0xffffffff))
	case Snowflake:
		ms := n.Lo >> (l.WorkerBits + l.SlotBits)
		d.Parts = append(d.Parts, decimalPart("ms", ms),
			decimalPart("worker", n.Lo>>l.SlotBits&(1<<l.WorkerBits-1)), decimalPart("sequence", n.Lo&(1<<l.SlotBits-1)))
	case UUIDv7:
		d.Parts = append(d.Parts, decimalPart("counter", n.Hi&0xfff<<10|n.Lo>>52&0x3ff), decimalPart("worker", n.Lo>>36&0xffff),
			Part{Name: "random", Value: strconv.FormatUint(n.Lo&(1<<36-1), 16)})
	case ULID:
		d.Parts = append(d.Parts, decimalPart("counter", n.Hi&0xffff<<8|n.Lo>>56), decimalPart("worker", n.Lo>>40&0xffff),
			Part{Name: "random", Value: strconv.FormatUint(n.Lo&(1<<40-1), 16)})
	default:
		d.Parts = append(d.Parts, decimalPart("number", n.Lo))
	}
	return d
}

// TimeOf returns the timestamp of an ID. The layout must be of a time-based kind.
func (l Layout) TimeOf(n Number) time.Time {
	switch l.Kind {
	case ID128:
		return time.UnixMilli(int64(n.Hi>>16) + EpochMS)
	case Snowflake:
		return time.UnixMilli(int64(n.Lo>>(l.WorkerBits+l.SlotBits)) + l.Epoch)
	}
	return time.UnixMilli(int64(n.Hi >> 16))
}

// Decode splits a formatted ID into its fields and verifies its check characters. It decodes the embedded
// number with the underlying layout.
func (t *Template) Decode(text string, underlying Layout) (Decoded, error) {
	invalid := func(want string) (Decoded, error) {
		return Decoded{}, errs.Invalid("id", text, strings.TrimSpace(want))
	}

	width := len(text) - t.fixedWidth
	if width < max(t.minDigits, 1) || width > 128 {
		return invalid("an ID that matches the generator's template: " + strconv.Itoa(t.fixedWidth+max(t.minDigits, 1)) + " characters or more")
	}

	d := Decoded{Kind: Format.String()}
	var number Number
	rest := text
	for _, p := range t.parts {
		w := p.width
		if p.kind == partNumber {
			w = width
		}
		s := rest[:w]
		before := text[:len(text)-len(rest)]
		rest = rest[w:]

		switch p.kind {
		case partLiteral:
			if s != p.text {
				return invalid("the literal " + strconv.Quote(p.text) + " at position " + strconv.Itoa(len(before)+1))
			}
		case partNumber:
			n, ok := t.parseDigits(s)
			if !ok {
				return invalid("a number in base " + strconv.FormatUint(t.base, 10) + " at position " + strconv.Itoa(len(before)+1))
			}
			number = n
		case partDate:
			parts, ok := decodeDate(p.fields, s)
			if !ok {
				return invalid("a date in the format " + p.text + " at position " + strconv.Itoa(len(before)+1))
			}
			d.Parts = append(d.Parts, parts...)
		case partCheck:
			if want := t.check.checksum([]byte(before)); s != want {
				return invalid("the check characters " + want + " (" + t.check.name + ") at position " + strconv.Itoa(len(before)+1))
			}
			d.Parts = append(d.Parts, Part{Name: "check", Value: s})
		}
	}

	if !underlying.Kind.Wide() && (number.Hi != 0 || number.Lo > 1<<63-1) {
		return invalid("a number of at most 63 bits")
	}
	inner := underlying.decodeNumber(number)
	d.Time = inner.Time
	d.Parts = append(d.Parts, inner.Parts...)
	return d, nil
}

func (t *Template) parseDigits(s string) (n Number, ok bool) {
	if len(s) > max(t.minDigits, 1) && s[0] == t.alphabet[0] {
		return n, false // leading zeros are valid only as padding
	}
	for i := range len(s) {
		v := strings.IndexByte(t.alphabet, s[i])
		if v < 0 {
			return n, false
		}
		if n, ok = n.muladd(t.base, uint64(v)); !ok {
			return n, false
		}
	}
	return n, true
}

// decodeDate parses s, which must be as long as the tokens of the fields together.
func decodeDate(fields []dateField, s string) (parts []Part, ok bool) {
	for _, f := range fields {
		text := s[:len(f.token)]
		s = s[len(f.token):]

		if f.value == nil {
			if text != f.token {
				return nil, false
			}
			continue
		}

		v, err := strconv.ParseUint(text, 10, 16)
		if err != nil || v < f.min || v > f.max {
			return nil, false
		}
		parts = append(parts, Part{Name: f.name, Value: text})
	}
	return parts, true
}
