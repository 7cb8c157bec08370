package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"nekoq/pipelines/internal/ddl"
)

// firstUserOID is the lowest OID of an object that initdb has not created.
const firstUserOID = 16384

// typeUse is the type of a column, or of a part of another type.
type typeUse struct {
	Name     string // of the column or attribute
	OID      uint32
	Modifier int
	SQL      string
}

// catalogType is the definition of a type.
type catalogType struct {
	SQL, Schema string
	Kind        string // pg_type.typtype, or "a" for an array
	// Parts has the element of an array, the base of a domain, the subtype of a range, the range of a
	// multirange, or the attributes of a composite type.
	Parts     []typeUse
	Labels    []string // of an enum
	Extension *struct{ Name, Schema string }
	// Multirange belongs to a range, from PostgreSQL 14 on.
	Multirange *struct{ SQL, Schema string }
	// Dependent is set for the row type of a table, a range with its own ordering, and types such as
	// regclass, whose values name objects.
	Dependent bool

	// reproducible is set if a target has the type after the statements of the catalog.
	reproducible bool
}

// PostgreSQL 13 lacks the column rngmultitypid, so the query reads it through JSON.
const catalogTypeSQL = `
WITH ranges AS (SELECT *, (to_jsonb(r) ->> 'rngmultitypid')::oid AS multirange FROM pg_range r)
SELECT json_build_object(
	'SQL', format_type(t.oid, NULL), 'Schema', n.nspname, 'Kind', CASE WHEN e.oid IS NULL THEN t.typtype ELSE 'a' END,
	'Parts', (
		SELECT json_agg(json_build_object('Name', name, 'OID', id::int8, 'Modifier', modifier, 'SQL', format_type(id, modifier)) ORDER BY place)
		FROM (
			SELECT attname, atttypid, atttypmod, attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped
			UNION ALL SELECT '', coalesce(e.oid, r.rngsubtype, m.rngtypid, t.typbasetype), t.typtypmod, 0
		) parts (name, id, modifier, place) WHERE id <> 0),
	'Labels', (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid),
	'Extension', (
		SELECT json_build_object('Name', extname, 'Schema', nspname)
		FROM pg_depend JOIN pg_extension x ON x.oid = refobjid JOIN pg_namespace s ON s.oid = extnamespace
		WHERE classid = 'pg_type'::regclass AND objid = t.oid AND deptype = 'e'),
	'Multirange', (
		SELECT json_build_object('SQL', format_type(u.oid, NULL), 'Schema', nspname)
		FROM pg_type u JOIN pg_namespace s ON s.oid = u.typnamespace WHERE u.oid = r.multirange),
	'Dependent', CASE WHEN n.nspname = 'pg_catalog' THEN t.typname LIKE 'reg%' OR t.typname = 'aclitem' ELSE
		EXISTS (SELECT FROM pg_class WHERE oid = t.typrelid AND relkind <> 'c') OR r.rngcanonical <> 0
		OR EXISTS (SELECT FROM pg_opclass WHERE oid = r.rngsubopc AND NOT opcdefault)
		OR EXISTS (SELECT FROM pg_collation WHERE oid = r.rngcollation AND collprovider <> 'd') END)
FROM pg_type t
JOIN pg_namespace n ON n.oid = t.typnamespace
LEFT JOIN pg_type e ON e.oid = t.typelem AND e.typarray = t.oid
LEFT JOIN ranges r ON r.rngtypid = t.oid
LEFT JOIN ranges m ON m.multirange = t.oid
WHERE t.oid = $1`

// readType returns a type. The first call adds the statements for its parts and for itself to the catalog.
func (r *catalogReader) readType(ctx context.Context, oid uint32) (*catalogType, error) {
	if t := r.types[oid]; t != nil {
		return t, nil
	}
	t := new(catalogType)
	r.types[oid] = t
	if err := r.decode(ctx, catalogTypeSQL, oid, t); err != nil || t.Dependent {
		return t, err
	}

	t.reproducible = oid < firstUserOID || t.Extension != nil || t.Kind != "b" // a base type is written in C
	for _, use := range t.Parts {
		part, err := r.readType(ctx, use.OID)
		if err != nil {
			return nil, err
		}
		t.reproducible = t.reproducible && part.reproducible
	}

	if t.reproducible && oid >= firstUserOID {
		r.catalog.Types = append(r.catalog.Types, t.statements()...)
	}
	return t, nil
}

// statements create the type, unless it exists.
func (t *catalogType) statements() []string {
	if x := t.Extension; x != nil {
		return append(createSchema(x.Schema),
			fmt.Sprintf("CREATE EXTENSION IF NOT EXISTS %s SCHEMA %s CASCADE", quoteIdentifier(x.Name), quoteIdentifier(x.Schema)))
	}

	statements := createSchema(t.Schema)
	var format string
	var items []string
	switch t.Kind {
	case "e":
		format = "CREATE TYPE %s AS ENUM (%s)"
		for _, label := range t.Labels {
			items = append(items, stringLiteral(label))
		}
	case "c":
		format = "CREATE TYPE %s AS (%s)"
		for _, attribute := range t.Parts {
			items = append(items, quoteIdentifier(attribute.Name)+" "+attribute.SQL)
		}
	case "d":
		format, items = "CREATE DOMAIN %s AS %s", []string{t.Parts[0].SQL}
	case "r":
		format, items = "CREATE TYPE %s AS RANGE (%s)", []string{"subtype = " + t.Parts[0].SQL}
		if m := t.Multirange; m != nil {
			statements, items = append(statements, createSchema(m.Schema)...), append(items, "multirange_type_name = "+m.SQL)
		}
	default:
		return nil // arrays and multiranges are created with their parts
	}
	return append(statements, unlessExists("to_regtype", t.SQL, fmt.Sprintf(format, t.SQL, strings.Join(items, ", "))))
}

// portableTypes has the built-in types, as they are without a modifier. All others are text without a limit.
var portableTypes = map[uint32]ddl.Type{
	pgtype.BoolOID:        {Kind: ddl.Boolean},
	pgtype.Int2OID:        {Kind: ddl.Integer, Size: 16},
	pgtype.Int4OID:        {Kind: ddl.Integer, Size: 32},
	pgtype.OIDOID:         {Kind: ddl.Integer, Size: 33},
	pgtype.Int8OID:        {Kind: ddl.Integer, Size: 64},
	pgtype.NumericOID:     {Kind: ddl.Decimal},
	moneyTypeOID:          {Kind: ddl.Decimal, Size: 22, Scale: 3}, // 19 digits, of which the locale puts up to 3 after the point
	pgtype.Float4OID:      {Kind: ddl.Float, Size: 32},
	pgtype.Float8OID:      {Kind: ddl.Float, Size: 64},
	pgtype.ByteaOID:       {Kind: ddl.Bytes},
	pgtype.JSONOID:        {Kind: ddl.JSON},
	pgtype.JSONBOID:       {Kind: ddl.JSON},
	pgtype.UUIDOID:        {Kind: ddl.UUID},
	pgtype.DateOID:        {Kind: ddl.Date},
	pgtype.TimeOID:        {Kind: ddl.Time, Scale: 6},
	pgtype.TimestampOID:   {Kind: ddl.Timestamp, Scale: 6},
	pgtype.TimestamptzOID: {Kind: ddl.Instant, Scale: 6},
	pgtype.NameOID:        {Kind: ddl.Text, Size: maxNameBytes},
	pgtype.InetOID:        {Kind: ddl.Text, Size: 49},
	pgtype.CIDROID:        {Kind: ddl.Text, Size: 49},
	pgtype.MacaddrOID:     {Kind: ddl.Text, Size: 17},
}

// portableType returns the range of values of a type that has been read.
func (r *catalogReader) portableType(use typeUse) ddl.Type {
	t := portableTypes[use.OID]
	switch declared := r.types[use.OID]; {
	case declared.Kind == "d" && declared.reproducible:
		return r.portableType(declared.Parts[0])
	case declared.Kind == "e":
		return ddl.Type{Kind: ddl.Text, Size: maxNameBytes} // also holds the labels that are added later
	case use.Modifier < 0:
		return t
	}

	switch use.OID {
	case pgtype.VarcharOID, pgtype.BPCharOID:
		t.Size = use.Modifier - typmodOffset
	case pgtype.VarbitOID:
		t.Size = use.Modifier
	case pgtype.BitOID:
		t = ddl.Type{Kind: ddl.Bits, Size: use.Modifier}
	case pgtype.TimeOID, pgtype.TimestampOID, pgtype.TimestamptzOID:
		t.Scale = use.Modifier
	case pgtype.NumericOID: // the scale may be negative or exceed the precision
		precision, scale := (use.Modifier-typmodOffset)>>16, builtinValueType(pgtype.NumericOID, use.Modifier).Scale
		t.Scale = max(scale, 0)
		t.Size = max(precision-scale, 0) + t.Scale
	}
	return t
}
