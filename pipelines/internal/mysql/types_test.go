package mysql

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

type typeCase struct{ definition, literal, json string }

var commonTypes = []typeCase{
	{"YEAR", "2155", "2155"},
	{"YEAR", "0", "0"},
	{"TINYINT", "-128", "-128"},
	{"TINYINT UNSIGNED", "255", "255"},
	{"BIT(64)", "18446744073709551615", "18446744073709551615"},
	{"BIT(1)", "1", "1"},
	{"MEDIUMINT", "-8388608", "-8388608"},
	{"MEDIUMINT UNSIGNED", "16777215", "16777215"},
	{"INT(8) ZEROFILL", "42", "42"},
	{"BIGINT", "-9007199254740993", "-9007199254740993"},
	{"BIGINT UNSIGNED", "18446744073709551615", "18446744073709551615"},
	{"DECIMAL(65,30)", "-12345678901234567890123456789012345.000000000000000000000000000001", "-12345678901234567890123456789012345.000000000000000000000000000001"},
	{"DECIMAL(8,2) ZEROFILL", "0.5", "0.50"},
	{"DECIMAL(4,4)", "-0.25", "-0.2500"},
	{"FLOAT", "1.2345678", "1.2345678"},
	{"FLOAT", "16777216", "16777216"},
	{"DOUBLE", "0.30000000000000004", "0.30000000000000004"},
	{"DOUBLE", "-1.7976931348623157e308", "-1.7976931348623157e+308"},
	{"DOUBLE(8,2)", "1.59", "1.59"},
	{"GEOMETRY", "ST_GeomFromText('POINT(1 2)')", `"AAAAAAEBAAAAAAAAAAAA8D8AAAAAAAAAQA=="`},
	{"ENUM('a','é','3') CHARSET latin1", "'é'", `"é"`},
	{"ENUM('a','b','1')", "3", `"1"`},
	{"SET('x','y','😀')", "'😀,x'", `"x,😀"`},
	{"SET('x')", "''", `""`},
	{"JSON", `'{"a":[9007199254740993,1.5,null],"bb":"<é>\\n\\\\u003c"}'`, `{"a":[9007199254740993,1.5,null],"bb":"<é>\n\\u003c"}`},
	{"JSON", `'"text"'`, `"text"`},
	{"BINARY(4)", "x'ff'", `"/wAAAA=="`},
	{"VARBINARY(4)", "x'ff00'", `"/wA="`},
	{"BLOB", "''", `""`},
	{"LONGBLOB", "x'00ff80'", `"AP+A"`},
	{"CHAR(100)", "'a  '", `"a"`},
	{"VARCHAR(300)", `'"😀" \\ '`, `"\"😀\" \\ "`},
	{"LONGTEXT", "'a\\0b'", `"a\u0000b"`},
	{"TEXT CHARSET latin1", "'€é?'", `"€é?"`},
	{"VARCHAR(9) CHARSET koi8r", "'Юж'", `"Юж"`},
	{"VARCHAR(9) CHARSET gbk", "'汉字?'", `"汉字?"`},
	{"VARCHAR(9) CHARSET sjis", "'表〜'", `"表〜"`},
	{"CHAR(9) CHARSET utf16", "'a😀?'", `"a😀?"`},
	{"DATE", "'1000-01-01'", `"1000-01-01"`},
	{"DATE", "'0000-00-00'", `"0000-00-00"`},
	{"DATETIME(6)", "'9999-12-31 23:59:59.000010'", `"9999-12-31T23:59:59.00001"`},
	{"DATETIME(3)", "'1969-01-01 00:00:10'", `"1969-01-01T00:00:10"`},
	{"DATETIME(2)", "'0000-00-00 00:00:00'", `"0000-00-00 00:00:00"`},
	{"DATETIME", "'2024-00-00 01:02:03'", `"2024-00-00 01:02:03"`},
	{"TIMESTAMP(3) NULL", "'2024-03-01 01:00:00.120'", `"2024-02-29T19:30:00.12Z"`},
	{"TIMESTAMP NULL", "0", `"0000-00-00 00:00:00"`},
	{"TIME", "'-838:59:59'", `"-838:59:59"`},
	{"TIME(1)", "'-00:00:00.5'", `"-00:00:00.5"`},
	{"TIME(4)", "'-01:00:10.0001'", `"-01:00:10.0001"`},
	{"TIME(6)", "'00:00:00'", `"00:00:00"`},
	{"INT", "NULL", "null"},
	{"INT AS (id + 1) VIRTUAL", "DEFAULT", "2"},
	{"INT AS (id + 2) STORED", "DEFAULT", "3"},
	{"INT INVISIBLE", "7", "7"},
}

var mariaDBTypes = []typeCase{
	{"UUID", "'123e4567-e89b-12d3-a456-426614174000'", `"123e4567-e89b-12d3-a456-426614174000"`},
	{"INET6", "'2001:db8::'", `"2001:db8::"`},
	{"INET4", "'192.0.2.0'", `"192.0.2.0"`},
	{"TEXT UNIQUE", "'hashed'", `"hashed"`},
	{"VARCHAR(9) COLLATE utf8mb4_uca1400_ai_ci", "'é'", `"é"`},
}

var mysqlTypes = []typeCase{
	{"JSON", "JSON_ARRAY(1e0, 1e300, CAST(1.50 AS DECIMAL(4,2)), DATE'2024-01-02')", `[1.0,1e300,1.50,"2024-01-02"]`},
	{"INT, INDEX ((id * 2))", "5", "5"},
}

func TestTypesAgreeInCopyLogAndSink(t *testing.T) {
	db := newDatabase(t)
	t.Log("server version", db.server.Version)
	cases := slices.Concat(mariaDBTypes, commonTypes)
	if db.server.MySQL {
		cases = slices.Concat(mysqlTypes, commonTypes)
		if !strings.HasPrefix(db.server.Version, "8.") {
			cases = slices.Insert(cases, 0, typeCase{"VECTOR(1)", "STRING_TO_VECTOR('[1]')", `"AACAPw=="`})
		}
	}

	var definitions, assignments string
	for i, c := range cases {
		definitions += fmt.Sprintf(", c%d %s", i, c.definition)
		assignments += fmt.Sprintf(", c%d = %s", i, c.literal)
	}
	db.setGlobal("time_zone", "'-03:00'", "DEFAULT")
	db.exec("CREATE TABLE t (id INT PRIMARY KEY" + definitions + "); CREATE TABLE replica LIKE t")
	log := db.read(api.ModeFollow, "t")
	insert := "SET sql_mode = 'STRICT_ALL_TABLES', time_zone = '+05:30'; INSERT INTO t SET id = 1" + assignments
	db.exec(insert + "; DELETE FROM t; " + insert)
	logged, copied := log.take(3), db.read(api.ModeCopy, "t").copyAll()

	db.exec("CREATE TRIGGER read_back BEFORE INSERT ON replica FOR EACH ROW SET @seen = 1")
	db.write(db.openSink(db.sinkEnv("replica")), copied...)
	for origin, record := range map[string]connector.Record{
		"insert": logged[0], "delete": logged[1], "copy": copied[0], "sink": db.read(api.ModeCopy, "replica").copyAll()[0],
	} {
		var data struct{ Before, After map[string]json.RawMessage }
		db.must(record.Err)
		db.must(json.Unmarshal(record.Data, &data))
		if origin == "delete" {
			data.After = data.Before
		}
		if len(data.After) != len(cases)+1 {
			t.Errorf("%s has %d columns, want %d", origin, len(data.After), len(cases)+1)
		}
		for i, c := range cases {
			want := c.json
			if origin == "sink" { // MySQL parses a number in JSON text as a double
				want = strings.Replace(want, "1.50,", "1.5,", 1)
			}
			if got := string(data.After[fmt.Sprint("c", i)]); got != want {
				t.Errorf("%s of %s: got %s, want %s", origin, c.definition, got, want)
			}
		}
	}
	if differences := db.verify(db.sinkEnv("replica"), copied); differences != "" {
		t.Errorf("the rows differ: %s", differences)
	}
}

func TestUnreadableValuesAreBadRecords(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY, single TEXT CHARSET cp1250, multi TEXT CHARSET gbk, large LONGBLOB)")
	db.setGlobal("max_allowed_packet", "67108864", "DEFAULT")
	log := db.read(api.ModeFollow, "t")
	db.exec(`SET sql_mode = ''; INSERT INTO t (id, single) VALUES (1, x'81'); INSERT INTO t (id, multi) VALUES (2, x'a140');
		INSERT INTO t (id, large) VALUES (3, REPEAT('x', 7 << 20)), (4, REPEAT('x', 33 << 20)), (5, 'small')`)

	for _, records := range [][]connector.Record{log.take(5), db.read(api.ModeCopy, "t").copyAll()} {
		for i, reason := range []string{"column single has a character without", "column multi has a character without", "the limit is 8388608", "8388608"} {
			wantError(t, records[i].Err, reason)
		}
		db.must(records[4].Err)
	}

	// A pipeline can start after an event that exceeds max_allowed_packet.
	db.exec("SET GLOBAL max_allowed_packet = 1048576")
	log = db.read(api.ModeFollow, "t")
	db.exec("INSERT INTO t (id) VALUES (6)")
	db.must(log.take(1)[0].Err)
}
