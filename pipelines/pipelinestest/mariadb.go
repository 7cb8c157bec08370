package pipelinestest

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-mysql-org/go-mysql/client"
	"github.com/go-mysql-org/go-mysql/mysql"
)

// MySQLServerVariable names the environment variable with the path of MariaDB's mariadbd or MySQL's
// mysqld. Without it, mariadbd is taken from the PATH or /usr/sbin.
const MySQLServerVariable = "NEKOQ_TEST_MYSQLD"

// MariaDB is a MariaDB or MySQL server on loopback, with the binary log that a source needs. Its root
// has no password. It stops when this process ends, at the latest.
type MariaDB struct {
	Addr    string // host:port
	Version string
	MySQL   bool // whether it is MySQL

	server    *server
	databases atomic.Int64
}

var (
	sharedMariaDB = sync.OnceValues(func() (*MariaDB, error) { return StartMariaDB() })
	sharedMySQL   = sync.OnceValues(func() (*MariaDB, error) { return StartMySQL() })
)

// SharedMariaDB returns the server that all tests of the process share. It skips the test under -short.
func SharedMariaDB(t testing.TB) *MariaDB {
	t.Helper()
	return need(t, "MariaDB", sharedMariaDB)
}

// SharedMySQL is SharedMariaDB with MySQL 9.6.
func SharedMySQL(t testing.TB) *MariaDB {
	t.Helper()
	return need(t, "MySQL", sharedMySQL)
}

// MariaDBDatabase returns the URL of a new database on the shared server.
func MariaDBDatabase(t testing.TB) string {
	t.Helper()
	return SharedMariaDB(t).Database(t)
}

// StartMariaDB starts a server with more command-line options, and waits until it accepts connections.
func StartMariaDB(options ...string) (*MariaDB, error) {
	program := os.Getenv(MySQLServerVariable)
	if program == "" {
		var err error
		if program, err = exec.LookPath("mariadbd"); err != nil {
			program = "/usr/sbin/mariadbd"
		}
	}
	return startMySQLServer(program, options)
}

// StartMySQL is StartMariaDB with MySQL 9.6, which make deps installs from conda-forge.
func StartMySQL(options ...string) (*MariaDB, error) {
	program, err := condaProgram("mysql-server-9.6", "mysqld")
	if err != nil {
		return nil, err
	}
	return startMySQLServer(program, options)
}

func startMySQLServer(program string, options []string) (*MariaDB, error) {
	version, err := exec.Command(program, "--no-defaults", "--version").Output()
	if err != nil {
		return nil, fmt.Errorf("MariaDB is not installed: install it, or set %s to the path of a server: %w", MySQLServerVariable, err)
	}

	s, err := newServer("mariadb")
	if err != nil {
		return nil, err
	}
	m := &MariaDB{Addr: s.addr, MySQL: !strings.Contains(string(version), "MariaDB"), server: s}
	args, err := m.initialize(program, s.dir)
	if err != nil {
		return nil, err
	}

	err = s.start(slices.Concat([]string{program}, args, options), "KILL", func() error {
		rows, err := MariaDBQuery(m.URL(""), "SELECT VERSION()")
		if err == nil {
			m.Version = rows[0][0]
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

// initialize creates a data directory, and returns the options for a server that uses it.
func (m *MariaDB) initialize(program, dir string) ([]string, error) {
	args := []string{
		"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir, "--innodb-buffer-pool-size=32M",
		"--innodb-flush-method=nosync", "--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0", "--innodb-use-native-aio=0",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=root")
	}

	var err error
	if m.MySQL {
		args = append(args, "--innodb-redo-log-capacity=32M", "--performance-schema=0")
		err = m.server.prepare(program, append(args, "--initialize-insecure")...)
		args = append(args, "--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--loose-mysqlx=0")
	} else {
		args = append(args, "--innodb-log-file-size=32M", "--debug-no-sync")
		installer := filepath.Join(filepath.Dir(program), "..", "bin", "mariadb-install-db")
		err = m.server.prepare(installer,
			append(args, "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")...)
	}
	if err != nil {
		return nil, err
	}

	host, port, _ := net.SplitHostPort(m.Addr)
	return append(args, "--bind-address="+host, "--port="+port, "--socket=server.sock", "--character-set-server=utf8mb4",
		"--server-id=1", "--log-bin=binlog", "--sync-binlog=0", "--binlog-format=ROW", "--binlog-row-metadata=FULL"), nil
}

// Stop ends the server and removes its files.
func (m *MariaDB) Stop() { m.server.stop() }

// URL returns root's URL of a database.
func (m *MariaDB) URL(database string) string {
	return "mysql://root@" + m.Addr + "/" + database + "?ssl-mode=DISABLED"
}

// Database returns the URL of a new database.
func (m *MariaDB) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test%d", m.databases.Add(1))
	MariaDBExec(t, m.URL(""), "CREATE DATABASE "+name)
	return m.URL(name)
}

// MariaDBQuery runs statements on a new connection, and returns the rows of the last one as text. NULL
// becomes "NULL".
func MariaDBQuery(databaseURL, sql string) (rows [][]string, err error) {
	u, err := url.Parse(databaseURL)
	if err != nil {
		return nil, err
	}
	password, _ := u.User.Password()
	conn, err := client.Connect(u.Host, u.User.Username(), password, strings.TrimPrefix(u.Path, "/"), func(c *client.Conn) error {
		c.ReadTimeout = serverTimeout
		return errors.Join(c.SetCapability(mysql.CLIENT_MULTI_STATEMENTS),
			c.SetCapability(mysql.CLIENT_MULTI_RESULTS), c.SetCollation("utf8mb4_general_ci"))
	})
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Quit() }()

	var failed error
	_, err = conn.ExecuteMultiple(sql, func(result *mysql.Result, err error) {
		rows, failed = nil, err
		if err != nil || result.Resultset == nil {
			return
		}
		for i, values := range result.Values {
			row := make([]string, len(values))
			for j := range values {
				text, _ := result.GetString(i, j)
				row[j] = strings.Clone(text)
				if values[j].Type == mysql.FieldValueTypeNull {
					row[j] = "NULL"
				}
			}
			rows = append(rows, row)
		}
	})
	return rows, errors.Join(err, failed)
}

// MariaDBExec is MariaDBQuery that fails the test on an error.
func MariaDBExec(t testing.TB, databaseURL, sql string) [][]string {
	t.Helper()
	rows, err := MariaDBQuery(databaseURL, sql)
	if err != nil {
		t.Fatalf("%.200s: %v", sql, err)
	}
	return rows
}
