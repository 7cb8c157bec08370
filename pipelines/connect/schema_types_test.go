package connect

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// typeCase has a source's type, its types in PostgreSQL and MySQL ("" for the same), and two extreme values.
type typeCase struct{ source, postgres, mysql, low, high string }

const userTypes = `CREATE SCHEMA x; CREATE SCHEMA ext; CREATE EXTENSION hstore SCHEMA ext;
	CREATE TYPE x.mood AS ENUM ('', 'it''s $$ \ '); CREATE DOMAIN x.price AS numeric(6,2); CREATE DOMAIN x.cost AS x.price;
	CREATE TYPE x."Pair" AS (moods x.mood[], "a b" x.cost); CREATE TYPE x.span AS RANGE (subtype = float8); CREATE TABLE x.other (n int);`

var postgresTypeCases = []typeCase{
	{"boolean", "", "", "false", "true"},
	{"smallint", "", "", "-32768", "32767"},
	{"integer", "", "int", "-2147483648", "2147483647"},
	{"bigint", "", "", "-9223372036854775808", "9223372036854775807"},
	{"oid", "", "bigint", "0", "4294967295"},
	{"numeric(65,30)", "", "decimal(65,30)", "1e-30", "1e35 - 1e-30"},
	{"numeric(2,-3)", "", "decimal(5,0)", "-99000", "99000"},
	{"numeric(2,5)", "", "decimal(5,5)", "-0.00099", "0.00001"},
	{"numeric(66,0)", "", "longtext", "0", "1e66 - 1"},
	{"numeric", "", "longtext", "'NaN'", "1e500 + 1e-500"},
	{"money", "", "decimal(22,3)", "'-92233720368547758.08'", "'92233720368547758.07'"},
	{"real", "", "float", "1e-45", "3.4028235e38"},
	{"double precision", "", "double", "5e-324", "1.7976931348623157e308"},
	{"character(3)", "", "varchar(3)", "''", "'😀😀😀'"},
	{"character varying(20000)", "", "longtext", "' '", "repeat('😀', 20000)"},
	{`text COLLATE "C"`, "", "longtext", "''", "repeat('x', 70000)"},
	{"bytea", "", "longblob", "''", `'\x00ff'`},
	{"bit(64)", "", "", "1::bit(64)", "(-1)::bit(64)"},
	{"bit(65)", "", "varchar(65)", "1::bit(65)", "(-1)::bit(65)"},
	{"bit varying(5)", "", "varchar(5)", "''", "'00101'"},
	{"jsonb", "", "json", "'null'", `'{"a": [9007199254740993, "😀"]}'`},
	{"uuid", "", "varchar(36)", "'00000000-0000-8000-0100-000000000000'", "'ffffffff-ffff-ffff-ffff-ffffffffffff'"},
	{"date", "", "", "'0001-01-01'", "'9999-12-31'"},
	{"time without time zone", "", "time(6)", "'00:00:00.000001'", "'24:00'"},
	{"time with time zone", "", "longtext", "'00:00+15:59'", "'24:00-15:59'"},
	{"timestamp(3) without time zone", "", "datetime(3)", "'0001-01-01'", "'9999-12-31 23:59:59.999'"},
	{"timestamp with time zone", "", "datetime(6)", "'1900-01-01 00:00+02'", "'9999-12-31 23:59:59.999999Z'"},
	{"interval", "", "longtext", "'-178000000 years'", "'1 mon -1 day 0.000001 s'"},
	{"inet", "", "varchar(49)", "'10.0.0.1/8'", "'ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/127'"},
	{"point", "", "longtext", "'(0,0)'", "'(1.5,2)'"},
	{"character varying(2)[]", "", "longtext", "'{}'", "'[0:1]={ab,NULL}'"},
	{`x."Pair"[]`, "", "longtext", "'{}'", `ARRAY[('{""}', 1.5)::x."Pair"]`},
	{"x.mood", "", "varchar(63)", "''", `'it''s $$ \ '`},
	{"x.cost", "", "decimal(6,2)", "-9999.99", "0.01"},
	{"x.span_multirange", "", "longtext", "'{}'", "'{[1,2.5)}'"},
	{"ext.hstore", "", "longtext", "''", "'a=>NULL'"},
	{"x.other", "text", "longtext", "'()'", "'(1)'"},
	{"regclass", "text", "longtext", "'pg_class'", "'x.other'"},
}

var mysqlTypeCases = []typeCase{
	{"boolean", "smallint", "tinyint(1)", "-128", "127"},
	{"smallint(5) unsigned zerofill", "integer", "", "0", "65535"},
	{"int(10) unsigned zerofill", "bigint", "", "0", "4294967295"},
	{"bigint(20) unsigned zerofill", "numeric(20,0)", "", "0", "18446744073709551615"},
	{"decimal(65,30)", "numeric(65,30)", "", "-0.000000000000000000000000000001", "99999999999999999999999999999999999"},
	{"float", "real", "", "1e-38", "3.40282e38"},
	{"double(8,2)", "double precision", "", "-0.07", "999999.99"},
	{"bit(64)", "", "", "10", "18446744073709551615"},
	{"char(2) COLLATE `latin1_swedish_ci`", "varchar(2)", "", "''", "'é€'"},
	{"enum('a''b','c\\\\') COLLATE `utf8mb4_bin`", "text", "", "1", "2"},
	{"set('😀','😁') COLLATE utf8mb4_bin", "text", "longtext", "1", "2"},
	{"binary(2)", "bytea", "", "''", "x'ff00'"},
	{"geometrycollection", "bytea", "", "NULL", "ST_GeomFromText('GEOMETRYCOLLECTION(POINT(1 2))')"},
	{"json", "", "", "'null'", `'["\\u0000"]'`},
	{"date", "", "", "'0001-01-01'", "'9999-12-31'"},
	{"time(6)", "interval", "", "'-838:59:59'", "'100:00:00.000001'"},
	{"datetime(6)", "timestamp", "", "'1000-01-01'", "'9999-12-31 23:59:59.999999'"},
	{"timestamp(2) NULL", "timestamptz", "", "'1970-01-02'", "'2038-01-18 00:00:00.99'"},
}

func TestSchemaHoldsExtremeValues(t *testing.T) {
	for _, pair := range [][2]string{
		{"postgres", "newest postgres"},
		{"postgres", "mariadb"},
		{"newest postgres", "mysql"},
		{"mariadb", "postgres"},
		{"mariadb", "mariadb"},
		{"mariadb", "mysql"},
		{"mysql", "postgres"},
		{"mysql", "mariadb"},
	} {
		from, to := pair[0], pair[1]
		t.Run(from+" to "+to, func(t *testing.T) {
			cases, create := postgresTypeCases, userTypes+"CREATE TABLE t (id text PRIMARY KEY"
			if collation := map[string]string{"mariadb": "utf8mb4_nopad_bin", "mysql": "utf8mb4_0900_bin"}[from]; collation != "" {
				cases, create = mysqlTypeCases, "CREATE TABLE t (id varchar(9) COLLATE "+collation+" PRIMARY KEY"
			}
			var low, high string
			for i, c := range cases {
				create, low, high = create+fmt.Sprintf(", c%d %s", i, c.source), low+", "+c.low, high+", "+c.high
			}

			schema := roundTrip(t, from, to, create+")",
				"INSERT INTO t VALUES ('a'"+low+"), ('A'"+high+"); INSERT INTO t (id) VALUES ('a '), ('á')")

			for i, c := range cases {
				if strings.HasSuffix(to, "postgres") {
					require.Contains(t, schema, fmt.Sprintf("\"c%d\" %s,\n", i, cmp.Or(c.postgres, c.source)))
				} else {
					require.Contains(t, schema, fmt.Sprintf("`c%d` %s,\n", i, cmp.Or(c.mysql, c.source)))
				}
			}
		})
	}
}
