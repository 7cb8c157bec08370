package mysql

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"math"
	"slices"
	"strconv"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// anchor identifies the history that the pipeline has seen. GTIDs do not, because a restored server issues
// the lost ones again. It does so in a new file, so the anchor's file is then missing, shorter or different.
type anchor struct {
	Server string `json:"server"`
	// The file has at least End bytes, and an event with the fingerprint at the offset.
	File        string `json:"file"`
	End         uint64 `json:"end"`
	Offset      uint32 `json:"offset"`
	Fingerprint uint32 `json:"fingerprint"`
}

func (e event) fingerprint() uint32 {
	if e.eventType() == replication.FORMAT_DESCRIPTION_EVENT { // its other fields change
		return e.timestamp()
	}
	return crc32.ChecksumIEEE(e[:len(e)-replication.BinlogChecksumLength])
}

// reachedBy reports whether a place in the log is at or after the anchor.
func (a anchor) reachedBy(file string, offset uint64) bool {
	return cmp.Or(cmp.Compare(len(file), len(a.File)), cmp.Compare(file, a.File), cmp.Compare(offset, a.End)) >= 0
}

// advance moves to another anchor on the same server, unless that is earlier.
func (a *anchor) advance(to anchor) {
	if a.reachedBy(to.File, to.End) {
		*a = to
	}
}

// serverIdentity tells apart the servers that replicate each other.
func serverIdentity(ctx context.Context, c *conn) (string, error) {
	values, err := showMap(ctx, c,
		"SHOW GLOBAL VARIABLES WHERE variable_name IN ('server_uuid', 'server_id', 'wsrep_on', 'wsrep_node_name')")
	identity := cmp.Or(values["server_uuid"], values["server_id"])
	if values["wsrep_on"] == "ON" { // the nodes of a Galera cluster may share an ID
		identity += " " + values["wsrep_node_name"]
	}
	return identity, err
}

// extend moves the anchor to the end of the log, where it covers all that queries have returned.
func (a *anchor) extend(ctx context.Context, s server, c *conn) error {
	status, err := logStatus(ctx, c)
	if err != nil {
		return err
	}
	if len(status) == 0 || len(status[0]) < 2 {
		return errors.New("the server has no binary log: restart it with --log-bin")
	}

	if file := status[0][0]; file != a.File {
		fingerprint, err := s.fingerprintAt(ctx, file, firstOffset)
		if err != nil {
			return err
		}
		a.File, a.Offset, a.Fingerprint = file, firstOffset, fingerprint
	}
	a.End, err = strconv.ParseUint(status[0][1], 10, 64)
	return err
}

// holds reports whether the anchor's server still has the history with the transactions that were seen.
func (a anchor) holds(ctx context.Context, s server, c *conn, seen protocol.GTIDSet) (bool, error) {
	files, err := listLogFiles(ctx, c)
	if err != nil {
		return false, err
	}

	switch i := indexOfFile(files, a.File); {
	case i < 0: // if it was only purged, then so were these transactions
		purged, err := purgedGTIDs(ctx, c, files[0].name)
		return err == nil && purged.Contain(seen), err
	case files[i].size < a.End:
		return false, nil
	case files[i].size > math.MaxUint32: // its offsets are ambiguous
		return true, nil
	}

	fingerprint, err := s.fingerprintAt(ctx, a.File, a.Offset)
	if isLogMissing(err) {
		return false, nil
	}
	return fingerprint == a.Fingerprint, err
}

func (s server) fingerprintAt(ctx context.Context, file string, offset uint32) (fingerprint uint32, err error) {
	c, err := s.dumpFile(ctx, file, offset)
	if err != nil {
		return 0, err
	}
	defer c.close()

	err = c.call(ctx, func() error {
		for {
			e, err := readEvent(c, nil)
			if err != nil {
				return err
			}
			// Every dump starts with the file's name and its first events.
			if (offset == firstOffset && e.eventType() == replication.FORMAT_DESCRIPTION_EVENT) || e.end() > offset {
				fingerprint = e.fingerprint()
				return nil
			}
		}
	})
	return fingerprint, err
}

type logFile struct {
	name string
	size uint64
}

// listLogFiles returns at least one file, and the oldest first.
func listLogFiles(ctx context.Context, c *conn) ([]logFile, error) {
	rows, err := c.query(ctx, "SHOW BINARY LOGS")
	if len(rows) == 0 || len(rows[0]) < 2 {
		if err != nil {
			return nil, err
		}
		return nil, errors.New("SHOW BINARY LOGS returned no result")
	}

	files := make([]logFile, len(rows))
	for i, row := range rows {
		files[i].name = row[0]
		if files[i].size, err = strconv.ParseUint(row[1], 10, 64); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func indexOfFile(files []logFile, name string) int {
	return slices.IndexFunc(files, func(f logFile) bool { return f.name == name })
}

// logStatus returns a row with the current file, its size and the filters, if the log is on.
func logStatus(ctx context.Context, c *conn) ([][]string, error) {
	status, err := c.query(ctx, "SHOW MASTER STATUS")
	if errorCode(err) == protocol.ER_PARSE_ERROR {
		return c.query(ctx, "SHOW BINARY LOG STATUS")
	}
	return status, err
}
