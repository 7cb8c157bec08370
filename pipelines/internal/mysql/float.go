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

	stored := c.stored(f)
	given, _ := sqlvalue.Plain(text)
	printed, _ := sqlvalue.Plain(c.appendFloat(nil, stored))
	if !bytes.Equal(given, printed) {
		// An untyped number may have the digits of the stored value, such as 1.5899999999999999.
		shortest, _ := sqlvalue.Plain(strconv.AppendFloat(nil, stored, 'e', -1, floatBits(c.kind)))
		if source != change.Untyped || !bytes.Equal(given, shortest) {
			return 0, sqlvalue.ErrInexact
		}
	}

	// The largest value of a FLOAT(10,2) is stored as 100000000, which the server would not take again.
	limit := math.Copysign(math.Pow10(c.precision-c.scale)-math.Pow10(-c.scale), f)
	if math.Abs(stored) >= math.Pow10(c.precision-c.scale) && c.stored(limit) == stored {
		return limit, nil
	}
	return stored, nil
}
