package mysql

import (
	"bytes"
	"math"
	"strconv"

	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

func floatBits(k kind) int {
	if k == kindFloat {
		return 32
	}
	return 64
}

// stored returns what a FLOAT(M,D) or DOUBLE(M,D) makes of a number. The server rounds the fraction apart
// from the whole number, so 1.59 ends up one bit beside the nearest double.
func (c *column) stored(f float64) float64 {
	whole, power := math.Floor(f), math.Pow10(c.scale)
	f = whole + math.RoundToEven((f-whole)*power)/power
	if c.kind == kindFloat {
		return float64(float32(f))
	}
	return f
}

// appendFloat appends the shortest number that identifies a value, or for a column with a scale the number
// that the server prints. A value that was logged before the column got its scale keeps its digits.
func (c *column) appendFloat(b []byte, f float64) []byte {
	if c.scale >= 0 && c.stored(f) == f {
		text := strconv.AppendFloat(nil, f, 'f', -1, 64)
		if _, fraction, _ := bytes.Cut(text, []byte(".")); len(fraction) > c.scale {
			text, _ = sqlvalue.Plain(strconv.AppendFloat(text[:0], f, 'f', c.scale, 64))
		}
		return append(b, text...)
	}

	format := byte('f')
	if abs := math.Abs(f); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		format = 'e'
	}
	return strconv.AppendFloat(b, f, format, -1, floatBits(c.kind))
}

// float returns the parameter for a converted number, if a column with a scale would print it unchanged.
func (c *column) float(text []byte, source change.Type) (float64, error) {
	f, err := strconv.ParseFloat(string(bytes.TrimSpace(text)), floatBits(c.kind))
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return 0, errNotFinite
	}
	if c.scale < 0 {
		return f, nil
	}

	// The stored value is not always one that the server takes again. The largest FLOAT(10,2) is stored as
	// 100000000, and 16 decimals can round to their neighbor. A key must equal its parameter to be found.
	step, bound := math.Pow10(-c.scale), math.Pow10(c.precision-c.scale)
	given, _ := sqlvalue.Plain(text)
	for _, parameter := range [...]float64{c.stored(f), f, f - step/2, f + step/2, f - step, f + step, math.Copysign(bound-step, f)} {
		stored := c.stored(parameter)
		if math.Abs(parameter) <= bound-step*0.75 && (!c.inKey || stored == parameter) && c.readsAs(stored, given, source) {
			return parameter, nil
		}
	}
	return 0, sqlvalue.ErrInexact
}

// readsAs reports whether a stored value is a number. An untyped one may have the digits of the binary
// value, such as 1.5899999999999999.
func (c *column) readsAs(stored float64, number []byte, source change.Type) bool {
	printed, _ := sqlvalue.Plain(c.appendFloat(nil, stored))
	if source == change.Untyped && !bytes.Equal(printed, number) {
		printed, _ = sqlvalue.Plain(strconv.AppendFloat(nil, stored, 'e', -1, floatBits(c.kind)))
	}
	return bytes.Equal(printed, number)
}
