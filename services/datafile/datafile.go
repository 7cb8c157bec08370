// Package datafile writes the small files of a data directory atomically, so that a crash leaves either
// the old or the new content. Its JSON files have a checksum that detects modification.
//
// The package is stateless. Callers must not write the same file concurrently.
package datafile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Replace atomically creates or replaces the file at path. On success both the content and the directory
// entry are synced.
func Replace(path string, content []byte) error {
	return ReplaceFunc(path, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// ReplaceFunc is Replace for content that is too large for memory: write fills the new file.
func ReplaceFunc(path string, write func(*os.File) error) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return Commit(f, path, write(f))
}

// Commit syncs and closes the temporary file f, and durably renames it to path. err is the result of
// writing f. After any error, f is removed, because the disk may be full.
func Commit(f *os.File, path string, err error) error {
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Copy copies a file and syncs the copy, but is not atomic. ifExists is os.O_TRUNC or os.O_EXCL.
func Copy(from, to string, ifExists int) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|ifExists, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// SyncDir syncs a directory, which makes its entries durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// checksumField introduces the checksum, which is the last field of the JSON object and covers all bytes
// before this string.
const checksumField = ",\n  \"checksum\": "

// SaveJSON atomically writes v as a JSON object with an added checksum field.
func SaveJSON(path string, v any) error {
	object, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	object = bytes.TrimSuffix(object, []byte("\n}"))
	content := fmt.Appendf(object, "%s\"%08x\"\n}\n", checksumField, crc32.Checksum(object, castagnoli))
	if err := checkJSONSize(int64(len(content))); err != nil {
		return fmt.Errorf("%s cannot be written: %w", path, err)
	}
	return Replace(path, content)
}

// maxJSONBytes keeps a damaged file from exhausting the memory. It is far above what any caller stores.
const maxJSONBytes = 256 << 20

func checkJSONSize(size int64) error {
	if size > maxJSONBytes {
		return fmt.Errorf("it has %d bytes, but the limit is %d", size, maxJSONBytes)
	}
	return nil
}

// LoadJSON verifies the checksum of a file written by SaveJSON, and decodes it into v.
func LoadJSON(path string, v any) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := checkJSONSize(info.Size()); err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	offset := bytes.LastIndex(content, []byte(checksumField))
	if offset < 0 {
		return errors.New("it has no checksum")
	}
	if trailer := fmt.Sprintf("%s\"%08x\"\n}\n", checksumField,
		crc32.Checksum(content[:offset], castagnoli)); trailer != string(content[offset:]) {
		return errors.New("its content does not match its checksum")
	}
	return json.Unmarshal(content, v)
}
