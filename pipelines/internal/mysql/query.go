package mysql

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/go-mysql-org/go-mysql/replication"
)

// loggedQuery is a statement of the binary log.
type loggedQuery struct {
	database, sql string
	variables     []byte
}

func (e event) isQuery() bool {
	t := e.eventType()
	return t == replication.QUERY_EVENT || t == replication.MARIADB_QUERY_COMPRESSED_EVENT || t == replication.EXECUTE_LOAD_QUERY_EVENT
}

// parseQuery returns up to maxEventBytes of a statement. The library decodes neither LOAD DATA nor a
// truncated event, and decompresses without a limit.
func (f *logFormat) parseQuery(e event) (loggedQuery, error) {
	le, body := binary.LittleEndian, f.body(e)
	if end := replication.EventHeaderSize + len(body); end < len(e) && crc32.ChecksumIEEE(e[:end]) != le.Uint32(e[end:]) {
		return loggedQuery{}, replication.ErrChecksumMismatch
	}

	variables := 13
	if e.eventType() == replication.EXECUTE_LOAD_QUERY_EVENT {
		variables = 26
	}
	database := variables + int(le.Uint16(body[11:]))
	end := database + int(body[8])
	sql := body[end+1:]

	if e.eventType() == replication.MARIADB_QUERY_COMPRESSED_EVENT {
		r, err := zlib.NewReader(bytes.NewReader(sql[1+sql[0]&7:])) // skips the length
		if err == nil {
			sql, err = io.ReadAll(io.LimitReader(r, maxEventBytes))
		}
		if err != nil && !e.truncated() {
			return loggedQuery{}, err
		}
	}
	return loggedQuery{string(body[database:end]), string(sql), body[variables:database]}, nil
}

// settings returns the session's sql_mode, and a collation of its character_set_client or 0.
func (q loggedQuery) settings() (sqlMode, collation uint64) {
	// The codes of the variables that servers write first.
	const flags, mode, autoIncrement, charset, catalog = 0, 1, 3, 4, 6

	for v := q.variables; len(v) > 0; {
		switch v[0] {
		case flags, autoIncrement:
			v = v[5:]
		case mode:
			sqlMode, v = binary.LittleEndian.Uint64(v[1:]), v[9:]
		case catalog:
			v = v[2+int(v[1]):]
		case charset:
			return sqlMode, uint64(binary.LittleEndian.Uint16(v[1:]))
		default:
			return sqlMode, 0
		}
	}
	return sqlMode, 0
}
