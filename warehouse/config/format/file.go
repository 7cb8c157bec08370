package format

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"nekoq/internal/textfile"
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
	b, err := textfile.ToUTF8(b)
	if err != nil {
		return nil, err
	}

	if nul := bytes.IndexByte(b, 0); nul >= 0 {
		return nil, fmt.Errorf("a NUL byte at %s; save it as UTF-8", textfile.PlaceOf(b, nul))
	}

	b = textfile.TrimMark(b)            // a tool may have added a second one
	b = bytes.TrimSuffix(b, []byte{26}) // Ctrl-Z, which the copy command of Windows appends
	if !bytes.Contains(b, []byte("\n")) {
		return bytes.ReplaceAll(b, []byte("\r"), []byte("\n")), nil
	}
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), nil
}
