package mysql

import (
	"testing"

	"nekoq/pipelines/api"
)

func TestStatementsCountForTheTablesThatTheyWrite(t *testing.T) {
	db := newDatabase(t)
	db.exec("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE other LIKE t; CREATE TABLE größe LIKE t; CREATE TABLE 表 LIKE t")
	db.exec("CREATE PROCEDURE p() BEGIN CREATE TEMPORARY TABLE scratch (n INT); INSERT INTO scratch VALUES (1); TRUNCATE t; END")
	r := db.read(api.ModeFollow, "t", "größe", "表")

	for _, c := range []struct{ sql, want string }{
		{"SET binlog_format = STATEMENT; INSERT INTO other SELECT * FROM t; DELETE other FROM other, t; TRUNCATE 表", "表.truncate:"},
		{"SET NAMES latin1, auto_increment_increment = 2; TRUNCATE gr\xf6\xdfe", "größe.truncate:"},
		{"SET NAMES sjis; TRUNCATE `\x95\\`", "表.truncate:"},
		{`SET sql_mode = ANSI_QUOTES; TRUNCATE "t"`, "t.truncate:"},
		{"TRUNCATE /*!999999 other */ /*M!999999 other */ /*!40000 t */", "t.truncate:"},
		{"CALL p()", "t.truncate:"},
		{"SET binlog_format = STATEMENT; CREATE TEMPORARY TABLE t (n INT); TRUNCATE t; DROP TABLE t; TRUNCATE 表", "t! 表.truncate:"},
		{"ALTER TABLE t ADD p POINT; RENAME TABLE t TO old, other TO t", "t!"},
		{"DROP TABLE t; CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 AS id", "t! t.insert:1"},
		{"SET NAMES latin1; DROP TABLE gr\xf6\xdfe", "größe!"},
		{"DROP DATABASE " + db.name + "; CREATE DATABASE " + db.name, "t! größe! 表!"},
	} {
		db.exec(c.sql)
		r.wantKeys(c.want)
	}
}
