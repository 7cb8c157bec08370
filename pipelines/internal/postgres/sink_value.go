package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

const (
	moneyTypeOID = 790
	// typmodOffset is added to the modifier of a string or numeric type.
	typmodOffset = 4
	// maxSecondsScale is the precision of all times.
	maxSecondsScale = 6
	// maxTypeDepth limits how deep domains, arrays, ranges and composite types are nested.
	maxTypeDepth = 32
)

// input converts a field to the text that PostgreSQL reads for the column. nil is NULL.
func (c *sinkColumn) input(f change.Field) ([]byte, error) {
	if c.value.IsNull(f) {
		return nil, nil
	}
	text, err := c.value.ConvertToText(f)
	if err != nil {
		return nil, fmt.Errorf("the value %.100s does not fit: %w", f.Value, err)
	}
	return text, nil
}

var valueClasses = map[int]sqlvalue.Class{
	pgtype.BoolOID: sqlvalue.Boolean, pgtype.ByteaOID: sqlvalue.Bytes, pgtype.UUIDOID: sqlvalue.UUID,
	pgtype.Int2OID: sqlvalue.Integer, pgtype.Int4OID: sqlvalue.Integer, pgtype.Int8OID: sqlvalue.Integer, pgtype.OIDOID: sqlvalue.Integer,
	pgtype.NumericOID: sqlvalue.Decimal, pgtype.Float4OID: sqlvalue.Float, pgtype.Float8OID: sqlvalue.Float,
	pgtype.BitOID: sqlvalue.BitString, pgtype.VarbitOID: sqlvalue.BitString,
	pgtype.TextOID: sqlvalue.Text, pgtype.VarcharOID: sqlvalue.Text, pgtype.BPCharOID: sqlvalue.Text,
	pgtype.NameOID: sqlvalue.Text, pgtype.QCharOID: sqlvalue.Text,
	pgtype.JSONOID: sqlvalue.JSONText, pgtype.JSONBOID: sqlvalue.JSONBinary,
	pgtype.DateOID: sqlvalue.Date, pgtype.TimeOID: sqlvalue.Time, pgtype.TimetzOID: sqlvalue.ZonedTime,
	pgtype.TimestampOID: sqlvalue.Timestamp, pgtype.TimestamptzOID: sqlvalue.Instant, pgtype.IntervalOID: sqlvalue.Interval,
	pgtype.InetOID: sqlvalue.Inet, pgtype.CIDROID: sqlvalue.Inet,
}

// describeTypeParts returns the kind and category of a type, with the OID and modifier of each type that it is
// made of. The column for multiranges is read through JSON, because PostgreSQL 13 lacks it.
const describeTypeParts = `SELECT t.typtype, t.typcategory, p.oid, p.typmod FROM pg_type t LEFT JOIN LATERAL (
		SELECT t.typbasetype, t.typtypmod, 0 WHERE t.typtype = 'd'
		UNION ALL SELECT oid, $2::int, 0 FROM pg_type WHERE oid = t.typelem AND typarray = t.oid AND typdelim = ','
		UNION ALL SELECT rngsubtype, -1, 0 FROM pg_range r WHERE t.oid IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)
		UNION ALL SELECT atttypid, atttypmod, attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped
	) p (oid, typmod, place) ON true WHERE t.oid = $1 ORDER BY p.place`

var categoryClasses = map[string]sqlvalue.Class{"A": sqlvalue.Array, "R": sqlvalue.Range, "C": sqlvalue.Composite}

// loadValueType describes a type, given its OID and modifier as the catalog prints them.
func loadValueType(ctx context.Context, conn *pgconn.PgConn, oid, typmod string, depth int) (*sqlvalue.Type, error) {
	switch id, _ := strconv.Atoi(oid); {
	case valueClasses[id] != sqlvalue.Other:
		modifier, _ := strconv.Atoi(typmod)
		return builtinValueType(id, modifier), nil
	case id == moneyTypeOID:
		return loadMoneyType(ctx, conn)
	case depth == maxTypeDepth:
		return nil, fmt.Errorf("its type is nested more than %d levels deep: use a simpler one", maxTypeDepth)
	}

	rows, err := query(ctx, conn, describeTypeParts, oid, typmod)
	if err != nil {
		return nil, err
	}
	t := &sqlvalue.Type{}
	for _, r := range rows {
		kind, category, partOID, partTypmod := r[0], r[1], r[2], r[3]
		switch {
		case partOID != "":
			part, err := loadValueType(ctx, conn, partOID, partTypmod, depth+1)
			if err != nil || kind == "d" { // a domain stands for its base type
				return part, err
			}
			t.Class, t.Parts = categoryClasses[category], append(t.Parts, part)
		case category == "S": // such as citext
			t.Class = sqlvalue.Text
		}
	}
	return t, nil
}

// loadMoneyType asks for the scale and the decimal separator, which depend on lc_monetary.
func loadMoneyType(ctx context.Context, conn *pgconn.PgConn) (*sqlvalue.Type, error) {
	rows, err := query(ctx, conn, `SELECT substring(1::money::text FROM '1([.,]0+)')`)
	t := &sqlvalue.Type{Class: sqlvalue.Money, Point: '.'}
	if len(rows) == 1 && rows[0][0] != "" {
		t.Point, t.Scale = rows[0][0][0], len(rows[0][0])-1
	}
	return t, err
}

// builtinValueType describes a type of valueClasses. The modifier is -1 if the column has none.
func builtinValueType(oid, typmod int) *sqlvalue.Type {
	t := &sqlvalue.Type{Class: valueClasses[oid]}
	switch oid {
	case pgtype.NumericOID:
		t.Scale = sqlvalue.AnyScale
		if typmod >= 0 {
			t.Scale = ((typmod-typmodOffset)&0x7ff ^ 1024) - 1024 // 11 bits with a sign
		}
	case pgtype.Float4OID:
		t.Size = 32
	case pgtype.Float8OID:
		t.Size = 64
	case pgtype.BitOID:
		t.Size = max(typmod, 0)
	case pgtype.VarcharOID, pgtype.BPCharOID:
		if t.Size = max(typmod-typmodOffset, 0); oid == pgtype.BPCharOID && t.Size > 0 {
			t.Class = sqlvalue.Char
		}
	case pgtype.OIDOID: // a negative number would wrap around
		t.Check = inexactIf(func(text []byte) bool { return bytes.HasPrefix(text, []byte("-")) })
	case pgtype.NameOID:
		t.Check = inexactIf(func(text []byte) bool { return len(text) > maxNameBytes })
	case pgtype.QCharOID:
		t.Check = inexactIf(func(text []byte) bool { return len(text) > 1 && !octalBytePattern.Match(text) })
	case pgtype.TimeOID, pgtype.TimetzOID, pgtype.TimestampOID, pgtype.TimestamptzOID:
		t.Scale = min(typmod&0xffff, maxSecondsScale)
	case pgtype.IntervalOID:
		t.Scale, t.Check = min(typmod&0xffff, maxSecondsScale), intervalCheck(typmod>>16)
	}
	return t
}

func inexactIf(changes func(text []byte) bool) func([]byte) error {
	return func(text []byte) error {
		if changes(text) {
			return sqlvalue.ErrInexact
		}
		return nil
	}
}

var (
	octalBytePattern = regexp.MustCompile(`^\\[23][0-7][0-7]$`)
	intervalPattern  = regexp.MustCompile(`^(?:([-+]?\d+) years? ?)?(?:([-+]?\d+) mon(?:th)?s? ?)?(?:([-+]?\d+) days? ?)?` +
		`(?:([-+]?\d+)(?: hours? ?|:))?(?:([-+]?\d+)(?: min(?:ute)?s?|:([\d.]+)))?$`)
)

// intervalFields has the bit of each field in an interval's modifier, from years to seconds.
var intervalFields = [...]int{2, 1, 3, 10, 11, 12}

// intervalCheck returns the rule of a type such as INTERVAL DAY, which drops all smaller fields. It is nil
// for a type with seconds.
func intervalCheck(mask int) func([]byte) error {
	kept := 0
	for i, bit := range intervalFields {
		if mask&(1<<bit) != 0 {
			kept = i + 1
		}
	}
	if kept == len(intervalFields) {
		return nil
	}

	return func(text []byte) error {
		fields := intervalPattern.FindStringSubmatch(string(text))
		if fields == nil {
			return errors.New("use a string such as 1 year 2 mons 3 days 04:05:00, or a column of the plain type interval")
		}
		if strings.ContainsAny(strings.Join(fields[1+kept:], ""), "123456789") {
			return sqlvalue.ErrInexact
		}
		return nil
	}
}
