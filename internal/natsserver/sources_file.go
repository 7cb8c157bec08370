package natsserver

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"

	"nekoq/services/datafile"
)

// sourcesFile is where a stream with file storage keeps its positions in its sources. It has a version, a count and
// asOf+1, followed by the sources.
type sourcesFile struct {
	asOf    uint64 // the server takes newer positions from the headers of the messages after this one
	sources []storedSource
}

type storedSource struct {
	key      string // as in Positions
	position uint64 // 0 if nothing was read
	identity string // of the origin, or "" for any stream of its name
}

const sourcesVersion, sourcesHeadBytes = 1, 17

func sourcesPath(store, stream string) string {
	return filepath.Join(StreamDir(store, stream), "sources.db")
}

func (f *sourcesFile) write(store, stream string) error {
	file := binary.LittleEndian.AppendUint64([]byte{sourcesVersion}, uint64(len(f.sources)))
	file = binary.LittleEndian.AppendUint64(file, f.asOf+1)
	for _, s := range f.sources {
		file = append(binary.AppendUvarint(file, uint64(len(s.key))), s.key...)
		file = binary.AppendUvarint(file, s.position)
		file = append(binary.AppendUvarint(file, uint64(len(s.identity))), s.identity...)
	}
	return datafile.Replace(sourcesPath(store, stream), file)
}

func readSourcesFile(store, stream string) (*sourcesFile, error) {
	path := sourcesPath(store, stream)
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(file) < sourcesHeadBytes || file[0] != sourcesVersion {
		return nil, fmt.Errorf("%s is damaged", path)
	}

	f := &sourcesFile{asOf: binary.LittleEndian.Uint64(file[9:]) - 1}
	fields := varintReader{rest: file[sourcesHeadBytes:]}
	for range binary.LittleEndian.Uint64(file[1:]) {
		f.sources = append(f.sources, storedSource{key: fields.text(), position: fields.number(), identity: fields.text()})
		if fields.isDamaged {
			return nil, fmt.Errorf("%s is damaged", path)
		}
	}
	return f, nil
}

// varintReader reads numbers, and texts that follow their lengths.
type varintReader struct {
	rest      []byte
	isDamaged bool
}

func (r *varintReader) number() uint64 {
	number, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.isDamaged = true
		return 0
	}
	r.rest = r.rest[size:]
	return number
}

func (r *varintReader) text() string {
	size := r.number()
	if size > uint64(len(r.rest)) {
		r.isDamaged = true
		return ""
	}
	text := string(r.rest[:size])
	r.rest = r.rest[size:]
	return text
}
