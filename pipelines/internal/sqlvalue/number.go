package sqlvalue

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nekoq/pipelines/internal/change"
)

const (
	// maxZeros limits the zeros that an exponent is expanded to. It exceeds the range of a double.
	maxZeros = 400
	// maxBits limits a bit string that is read as a number.
	maxBits = 1024
)

var (
	nonFinitePattern = regexp.MustCompile(`(?i)^\s*[-+]?(nan|inf|infinity)\s*$`)
	dollarsPattern   = regexp.MustCompile(`^-?\$[\d,]+\.\d\d$`) // money in the locales C and en_US
)

// decimal is an exact number: its digits, times ten to the exponent.
type decimal struct {
	negative bool
	digits   []byte // without leading and trailing zeros; none for zero
	exponent int
}

// parseDecimal reads a number with an optional sign, point and exponent. Its digits go to an empty buffer.
func parseDecimal(buffer, text []byte) (d decimal, ok bool) {
	if text = bytes.TrimSpace(text); len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		d.negative, text = text[0] == '-', text[1:]
	}

	fraction := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c-'0' <= 9:
			ok = true
			if c != '0' || len(buffer) > 0 {
				buffer = append(buffer, c)
			}
			if fraction {
				d.exponent--
			}
		case c == '.' && !fraction:
			fraction = true
		case c == 'e' || c == 'E':
			power, err := strconv.ParseInt(string(text[i+1:]), 10, 31)
			d.exponent, ok, i = d.exponent+int(power), ok && err == nil, len(text)
		default:
			return d, false
		}
	}

	if d.digits = bytes.TrimRight(buffer, "0"); len(d.digits) == 0 {
		return decimal{}, ok
	}
	d.exponent += len(buffer) - len(d.digits)
	return d, ok
}

func (d decimal) text() []byte {
	b := make([]byte, 0, len(d.digits)+8)
	if d.negative {
		b = append(b, '-')
	}

	switch whole := len(d.digits) + d.exponent; {
	case len(d.digits) == 0:
		return append(b, '0')
	case d.exponent > maxZeros || whole < -maxZeros:
		return strconv.AppendInt(append(append(b, d.digits...), 'e'), int64(d.exponent), 10)
	case d.exponent >= 0:
		return append(append(b, d.digits...), strings.Repeat("0", d.exponent)...)
	case whole > 0:
		return append(append(append(b, d.digits[:whole]...), '.'), d.digits[whole:]...)
	default:
		return append(append(b, "0."+strings.Repeat("0", -whole)...), d.digits...)
	}
}

// Plain returns the one spelling of a finite number, without needless zeros and, up to maxZeros, without
// an exponent. Other text is returned as it is.
func Plain(text []byte) (_ []byte, ok bool) {
	if d, ok := parseDecimal(make([]byte, 0, 32), text); ok {
		return d.text(), true
	}
	return text, false
}

// numberOf returns the decimal digits of a boolean, of bits or of money, and any other text as it is.
func (t *Type) numberOf(v value) ([]byte, error) {
	switch {
	case v.typ == change.BitString, t.Class == BitField && v.quoted:
		if len(v.text) == 0 || len(v.text) > maxBits || len(bytes.Trim(v.text, "01")) > 0 {
			return nil, fmt.Errorf("use a number, or a string of 1 to %d zeros and ones", maxBits)
		}
		n, _ := new(big.Int).SetString(string(v.text), 2)
		return n.Append(nil, 10), nil
	case v.typ == change.Money && t.Class != Money && dollarsPattern.Match(v.text):
		return amountOf(v.text, 2), nil
	case string(v.text) == "true":
		return []byte("1"), nil
	case string(v.text) == "false":
		return []byte("0"), nil
	}
	return v.text, nil
}

// amountOf reads money as PostgreSQL prints it, which in any locale is with all digits of the scale.
func amountOf(text []byte, scale int) []byte {
	var number []byte
	if bytes.ContainsAny(text, "-(") {
		number = append(number, '-')
	}
	for _, c := range text {
		if c-'0' <= 9 {
			number = append(number, c)
		}
	}

	if scale > 0 && len(number) > scale {
		point := len(number) - scale
		return fmt.Appendf(nil, "%s.%s", number[:point], number[point:])
	}
	return number
}

func (t *Type) convertNumber(v value) ([]byte, error) {
	// In the usual case, the server reads the JSON number as it is.
	isNumber := !v.quoted && v.text[len(v.text)-1]-'0' <= 9
	if isNumber && (t.Class == Decimal || t.Class == Float || isDigits(v.text[1:])) {
		return v.text, nil
	}

	text, err := t.numberOf(v)
	if err != nil {
		return nil, err
	}
	d, finite := parseDecimal(make([]byte, 0, 32), text)
	switch {
	case t.Class == Money && finite:
		return bytes.Replace(d.text(), []byte("."), []byte{t.Point}, 1), nil
	case t.Class == Money && bytes.ContainsAny(text, "0123456789"): // the server would read an empty string as zero
		return text, nil
	case (t.Class == Decimal || t.Class == Float) && (finite || nonFinitePattern.Match(text)):
		return text, nil
	case !finite:
		return nil, errors.New("it is not a number such as -1234.5")
	case d.exponent < 0:
		return nil, ErrInexact
	}
	return d.text(), nil
}

func isDigits(text []byte) bool {
	return !slices.ContainsFunc(text, func(c byte) bool { return c-'0' > 9 })
}

// bitsOf returns a number in binary, as wide as the column or else as its source, and a string as it is.
func (t *Type) bitsOf(v value) ([]byte, error) {
	if v.quoted {
		return v.text, nil
	}
	digits, _ := t.numberOf(v)
	n, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		return nil, errors.New("use a string of zeros and ones, or an unsigned integer of up to 64 bits")
	}
	return fmt.Appendf(nil, "%0*b", cmp.Or(t.Size, v.typ.Width()), n), nil
}

func fitsScale(text []byte, scale int) bool {
	d, finite := parseDecimal(make([]byte, 0, 32), text)
	return !finite || len(d.digits) == 0 || -d.exponent <= scale
}

// fitsFraction reports whether the digits at the start of a text are all zero beyond a scale.
func fitsFraction(text []byte, scale int) bool {
	for i := 0; i < len(text) && text[i]-'0' <= 9; i++ {
		if i >= scale && text[i] != '0' {
			return false
		}
	}
	return true
}

// fitsFloat reports whether the nearest float has all digits of a number.
func fitsFloat(text []byte, bits int) bool {
	safeDigits := 15
	if bits == 32 {
		safeDigits = 6
	}
	d, finite := parseDecimal(make([]byte, 0, 32), text)
	if !finite || (len(d.digits) <= safeDigits && -30 < d.exponent && d.exponent < 30) {
		return true
	}

	f, err := strconv.ParseFloat(string(bytes.TrimSpace(text)), bits)
	prints := func(precision int) bool {
		kept, _ := parseDecimal(make([]byte, 0, 32), strconv.AppendFloat(make([]byte, 0, 32), f, 'e', precision, bits))
		return kept.exponent == d.exponent && bytes.Equal(kept.digits, d.digits)
	}
	return err == nil && (prints(-1) || prints(len(d.digits)-1))
}
