package pages

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"io"
	"os"
)

// metaSize is the size of the record in each of the two meta pages at the start of a file. The record has
// the page size at offset 8, and is followed by its FNV-1a checksum.
const metaSize = 56

// CheckHeaders returns an error if exactly one of the file's two meta pages is damaged. Transactions
// write them alternately, within one sector, so a crash cannot tear them. If the newer page is damaged,
// bbolt silently uses the older one and loses the newest transaction.
//
// If neither page is valid, the file may have another format, and the decision is left to bbolt.
func CheckHeaders(file io.ReaderAt) error {
	pageSize, firstValid, err := readMeta(file, 0)
	if err != nil {
		return err
	}
	if !firstValid {
		pageSize = int64(os.Getpagesize())
	}

	_, secondValid, err := readMeta(file, pageSize)
	if err == nil && firstValid != secondValid {
		err = errors.New("one of its two headers does not match its checksum, so the newest writes may be missing")
	}
	return err
}

func readMeta(file io.ReaderAt, offset int64) (pageSize int64, valid bool, err error) {
	var b [headerSize + metaSize + 8]byte
	if _, err := file.ReadAt(b[:], offset); err != nil {
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return 0, false, err
	}

	meta := b[headerSize : headerSize+metaSize]
	sum := fnv.New64a()
	_, _ = sum.Write(meta)
	return int64(binary.NativeEndian.Uint32(meta[8:])), sum.Sum64() == binary.NativeEndian.Uint64(b[headerSize+metaSize:]), nil
}
