package pipelines_test

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"

	mysqlclient "github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/wait"
)

// startMySQLEngine starts a primary and its replica, in different time zones. The targets are on the replica too.
func startMySQLEngine(t *testing.T, start func(...string) (*pipelinestest.MariaDB, error)) engine {
	const allowZeroDates = "--sql-mode=STRICT_ALL_TABLES"
	primary, err := start(allowZeroDates, "--default-time-zone=+05:45")
	require.NoError(t, err)
	t.Cleanup(primary.Stop)
	replica, err := start(allowZeroDates, "--default-time-zone=-08:00", "--server-id=2", "--skip-log-bin")
	require.NoError(t, err)
	t.Cleanup(replica.Stop)

	follow, otherServer := "CHANGE MASTER TO MASTER_HOST='%s', MASTER_PORT=%s, MASTER_USER='root'", "mysql"
	if primary.MySQL {
		follow, otherServer = "CHANGE REPLICATION SOURCE TO SOURCE_HOST='%s', SOURCE_PORT=%s, SOURCE_USER='root'", "mariadb"
	}
	exec := pipelinestest.MariaDBExec
	host, port, _ := net.SplitHostPort(primary.Addr)
	exec(t, replica.URL(""), fmt.Sprintf(follow, host, port)+"; START REPLICA")
	monitor := connectMySQL(t, replica.URL("mysql"))
	types := slices.DeleteFunc(parseTypes(t, "testdata/mysql-types.txt"),
		func(c columnType) bool { return slices.Contains(c.flags, otherServer) })

	return func(t *testing.T) databases {
		source := primary.Database(t)
		name := databaseName(source)
		exec(t, replica.URL(""), "CREATE DATABASE target")
		t.Cleanup(func() {
			exec(t, source, "DROP DATABASE "+name)
			exec(t, replica.URL(""), "DROP DATABASE target")
		})

		wait.For(t, "the replica has the database", func() bool {
			checkReplica(t, monitor)
			return len(exec(t, replica.URL(""), "SHOW DATABASES LIKE '"+name+"'")) > 0
		})

		return databases{
			dialect: mysqlDialect{types, primary.MySQL}, connector: "mysql",
			source: source, reference: replica.URL(name), target: replica.URL("target"),
			disableForeignKeys: "SET foreign_key_checks = 0",
			connect:            func(url string) session { return mysqlSession(connectMySQL(t, url)) },
			alterReference:     func(string) {},
			checkReplication:   func() { checkReplica(t, monitor) },
			differences:        func(of *table) [][]string { return mysqlDifferences(t, replica.URL(name), of) },
		}
	}
}

func checkReplica(t *testing.T, replica *mysqlclient.Conn) {
	status, err := replica.Execute("SHOW REPLICA STATUS")
	require.NoError(t, err)
	failure, err := status.GetStringByName(0, "Last_SQL_Error")
	require.NoError(t, err)
	require.Empty(t, failure, "the replica failed")
}

func connectMySQL(t *testing.T, databaseURL string) *mysqlclient.Conn {
	u, err := url.Parse(databaseURL)
	require.NoError(t, err)
	conn, err := mysqlclient.Connect(u.Host, "root", "", databaseName(databaseURL), func(c *mysqlclient.Conn) error {
		c.ReadTimeout = wait.Timeout
		return c.SetCollation("utf8mb4_general_ci")
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func mysqlSession(conn *mysqlclient.Conn) session {
	return func(sql string) (int, error) {
		result, err := conn.Execute(sql)
		var failure *mysql.MyError
		switch {
		case errors.As(err, &failure) && strings.HasPrefix(failure.State, integrityViolationClass):
			return 0, errRejected
		case err != nil || !result.HasResultset():
			return 0, err
		}
		return result.RowNumber(), nil
	}
}

// mysqlDifferences compares the bytes of each value, whatever its collation.
func mysqlDifferences(t *testing.T, reference string, of *table) (differences [][]string) {
	var names, values, key []string
	for _, c := range pipelinestest.MariaDBExec(t, reference, "SHOW COLUMNS FROM "+of.name) {
		name, typ, index := c[0], c[1], c[3]
		value := mysqlDialect{}.quote(name)
		if strings.HasPrefix(typ, "float") || strings.HasPrefix(typ, "double") {
			value = "CAST(" + value + " AS DOUBLE)" // Otherwise, the server prints too few digits.
		}
		value = `IFNULL(CONCAT("'", CAST(` + value + ` AS BINARY), "'"), 'NULL')`

		names, values = append(names, name+" "+typ), append(values, value)
		if index == "PRI" {
			key = append(key, value)
		}
	}

	rows := pipelinestest.MariaDBExec(t, reference, fmt.Sprintf(`
		WITH differing AS (
			SELECT digest FROM (SELECT %[2]s AS digest FROM %[1]s UNION ALL SELECT %[2]s FROM target.%[1]s) digests
			GROUP BY digest HAVING COUNT(*) <> 2)
		SELECT 'reference', %[3]s FROM differing JOIN %[1]s ON digest = %[2]s UNION ALL
		SELECT 'target', %[3]s FROM differing JOIN target.%[1]s ON digest = %[2]s ORDER BY 2, 1 LIMIT %[4]d`,
		of.name, "SHA2(CONCAT("+strings.Join(values, ", ")+"), 256)",
		"CONCAT_WS(',', "+strings.Join(key, ", ")+"), "+strings.Join(values, ", "), maxShownDifferences))

	for _, row := range rows {
		other := slices.IndexFunc(rows, func(other []string) bool { return other[0] != row[0] && other[1] == row[1] })
		for i, value := range row[2:] {
			if other < 0 || rows[other][2+i] != value {
				differences = append(differences, []string{row[0], row[1], names[i], value})
			}
		}
	}
	return differences[:min(len(differences), maxShownDifferences)]
}

type mysqlDialect struct {
	columnTypes []columnType
	mysql       bool // as opposed to MariaDB
}

func (d mysqlDialect) types() []columnType { return d.columnTypes }

func (mysqlDialect) quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func (mysqlDialect) largeText(salt, bytes int) string {
	return fmt.Sprintf("REPEAT(SHA2('%d', 256), %d)", salt, bytes/64)
}

func (mysqlDialect) schema(g *generator) []string {
	related := g.newForeignKey()
	plain, quoted, counted := g.newTable("plain", 1), g.newTable("`Quoted é`", 2), g.newTable("counted", 0)
	parted, links := g.newTable("parted", g.IntN(2)), g.newTable("links", 2)
	parted.partitioned, links.columns = true, nil
	parted.columns = slices.DeleteFunc(parted.columns, func(c column) bool { return !parted.accepts(c) })

	return append(related,
		g.createTable(plain, "doubled BIGINT AS (id * 2) STORED", "negated BIGINT AS (-id) VIRTUAL", "hidden INT DEFAULT 3 INVISIBLE",
			"updated TIMESTAMP(6) DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)", "widened SMALLINT DEFAULT 7"),
		g.createTable(counted, "counter BIGINT NOT NULL AUTO_INCREMENT", "KEY (counter)"),
		g.createTable(quoted), g.createTable(links), g.createTable(parted)+" PARTITION BY HASH (id) PARTITIONS 2",
	)
}

func (d mysqlDialect) write(g *generator, t *table) string {
	insert := g.insert(t, g.IntN(hotIDs), 3)
	switch choice := g.IntN(5); {
	case choice == 0 && !d.mysql:
		// From here on, MariaDB logs the rows that the transaction rolls back.
		return fmt.Sprintf("CREATE TEMPORARY TABLE scratch%d (n INT)", g.next())
	case choice == 1:
		return fmt.Sprintf("UPDATE %s SET id = id + 1 WHERE id BETWEEN 0 AND %d ORDER BY id DESC", t.name, g.IntN(hotIDs))
	case choice == 2 && (!d.mysql || t.name != "owners"):
		// MySQL 9.6 lets REPLACE delete a row that a foreign key refers to, and its own replica then fails.
		return strings.Replace(insert, "INSERT", "REPLACE", 1)
	default:
		return insert + " ON DUPLICATE KEY UPDATE " + g.assignments(t.columns, true)
	}
}

func (mysqlDialect) truncate(g *generator, t *table) []string {
	if t.name == "owners" {
		return []string{"TRUNCATE belongings", "SET foreign_key_checks = 0", "TRUNCATE owners", "SET foreign_key_checks = 1"}
	}
	return []string{pick(g, "TRUNCATE ", "truncate /* links */ table ", "/*!40000 TRUNCATE */ ") + t.name}
}

func (mysqlDialect) migration(g *generator) string {
	name := pick(g, g.tables...).name
	return pick(g,
		"ALTER TABLE parted ADD PARTITION PARTITIONS 1",
		"ALTER TABLE plain MODIFY widened BIGINT DEFAULT 9007199254740993 "+pick(g, "FIRST", "AFTER id"),
		fmt.Sprintf("ALTER TABLE %s ADD filled%d CHAR(1) NOT NULL DEFAULT 'a' FIRST", name, g.next()),
		"ALTER TABLE "+name+" COMMENT 'TRUNCATE PARTITION p0'",
		"OPTIMIZE TABLE "+name,
		"FLUSH BINARY LOGS",
	)
}

func (mysqlDialect) twoPhase(name string, body []string, outcome string) (prepare []string, finish string) {
	xid := " '" + name + "'"
	return slices.Concat([]string{"XA START" + xid}, body, []string{"XA END" + xid, "XA PREPARE" + xid}), "XA " + outcome + xid
}
