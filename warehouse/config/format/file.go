package format

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"nekoq/warehouse/config/api"
)

// MaxFileBytes limits a user's file, such as settings, jobs or an item's content. The largest content
// fits even as UTF-16.
const MaxFileBytes = 32 << 20

// ReadAll reads r to its end. It fails if r has more than limit bytes.
func ReadAll(r io.Reader, limit int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err == nil && len(b) > limit {
		return nil, fmt.Errorf("the file is larger than the limit of %d bytes", limit)
	}
	return b, err
}

// ReadFile is ReadAll for a file, which may be a pipe.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return ReadAll(f, limit)
}

// FileText returns the text of a file as UTF-8 with line feeds, however it was saved. It is for
// files that are parsed. Contents that are stored keep their line ends: see api.PlainText.
func FileText(b []byte) ([]byte, error) {
	// UTF-16 without a byte order mark is detected by its first character, which is ASCII in all formats.
	switch {
	case len(b) < 4:
	case b[0] != 0 && b[1] == 0 && b[3] == 0:
		b = append([]byte{0xff, 0xfe}, b...)
	case b[0] == 0 && b[1] != 0 && b[2] == 0:
		b = append([]byte{0xfe, 0xff}, b...)
	}
	b, err := api.PlainText(b)
	if err != nil {
		return nil, err
	}

	b = bytes.TrimLeft(b, "\ufeff")     // a file may have several byte order marks
	b = bytes.TrimSuffix(b, []byte{26}) // Ctrl-Z, which the copy command of Windows appends
	if !bytes.Contains(b, []byte("\n")) {
		return bytes.ReplaceAll(b, []byte("\r"), []byte("\n")), nil
	}
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), nil
}
