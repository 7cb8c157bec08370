package sqlvalue

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"nekoq/pipelines/internal/change"
)

// Canonical returns the same text for fields with the same value, whether they come from a record or
// from the column. The field is not NULL. If known is false, the value may have other spellings that only
// the server knows, and the text is one that it reads.
func (t *Type) Canonical(f change.Field) (text []byte, known bool) {
	v, err := t.decode(f)
	text = v.text
	switch {
	case err != nil:
	case t.Class == Bytes:
		return hexLiteral(text), true
	case t.Class == Char && !t.isPadded(v):
		return text, true
	case t.Class == Integer, t.Class == BitField, t.Class == Decimal, t.Class == Float:
		text, err = t.numberOf(v)
	case t.Class == Money && v.typ != change.Money:
		return Plain(text)
	case t.Class == BitString:
		text, err = t.bitsOf(v)
	case t.Class == Array && v.isJSONArray():
		text, err = t.appendArray(nil, text, 1, func(element change.Field) ([]byte, error) {
			text, _ := t.Parts[0].Canonical(element)
			return text, nil
		})
	}

	if err != nil { // no stored value equals it
		return fmt.Appendf(nil, "invalid %s", f.Value), true
	}
	return t.CanonicalText(text)
}

// CanonicalText is Canonical for the database's text of a value.
func (t *Type) CanonicalText(text []byte) (_ []byte, known bool) {
	switch t.Class {
	case Text:
		return text, true
	case Char:
		return bytes.TrimRight(text, " "), true
	case Boolean:
		if b, err := strconv.ParseBool(string(text)); err == nil {
			return strconv.AppendBool(nil, b), true
		}
	case Integer, BitField, Decimal:
		return Plain(text)
	case Money:
		if plain, ok := Plain(text); ok {
			return plain, true
		}
		return Plain(amountOf(text, t.Scale))
	case Float:
		return canonicalFloat(text, t.Size)
	case Set:
		members := slices.SortedFunc(bytes.SplitSeq(text, []byte(",")), bytes.Compare)
		return bytes.Join(slices.CompactFunc(members, bytes.Equal), []byte(",")), true
	case JSONText, JSONBinary:
		return canonicalJSON(text), true
	case Date, Time, ZonedTime, Timestamp, Instant, Interval:
		if m, ok := t.ParseMoment(text); ok {
			return []byte(m.String()), true
		}
	case UUID:
		if h := bytes.ToLower(bytes.ReplaceAll(bytes.Trim(text, "{}"), []byte("-"), nil)); len(h) == 32 {
			return fmt.Appendf(nil, "%s-%s-%s-%s-%s", h[:8], h[8:12], h[12:16], h[16:20], h[20:]), true
		}
	case Inet:
		return canonicalInet(text)
	case Array, Range, Composite:
		return t.canonicalParts(text)
	}
	return text, false
}

// canonicalFloat returns the shortest spelling of a float. A number that is no float keeps its digits.
func canonicalFloat(text []byte, bits int) (_ []byte, known bool) {
	plain, finite := Plain(text)
	if !finite || !fitsFloat(plain, bits) {
		return plain, finite
	}
	f, _ := strconv.ParseFloat(string(plain), bits)
	return Plain(strconv.AppendFloat(nil, f, 'e', -1, bits))
}

func canonicalInet(text []byte) (_ []byte, known bool) {
	if addr, err := netip.ParseAddr(string(text)); err == nil {
		return addr.AppendTo(nil), true
	}

	prefix, err := netip.ParsePrefix(string(text))
	switch {
	case err != nil:
		return text, false
	case prefix.IsSingleIP():
		return prefix.Addr().AppendTo(nil), true
	}
	return prefix.AppendTo(nil), true
}

func (t *Type) canonicalParts(text []byte) (b []byte, known bool) {
	// The server moves the bounds of a discrete range, and omits those of an array that starts at 1.
	known = t.Class != Range && bytes.IndexAny(text, "{(") == 0
	for part, piece := range t.split(text) {
		if part == nil {
			b = append(b, piece...)
			continue
		}
		element, ok := part.CanonicalText(piece)
		b, known = appendElement(b, element), known && ok
	}
	return b, known
}
