// Package credfile reads the files with certificates, keys and other credentials that flags name.
package credfile

import (
	"bytes"

	"nekoq/internal/textfile"
	"nekoq/warehouse/config/format"
)

// maxBytes is many times the size of a system's CA bundle.
const maxBytes = 4 << 20

// Read returns a file as UTF-8 lines, without the byte order marks and spaces that editors, PowerShell and
// pasting add. A PEM decoder would silently skip a block that starts with one of them.
func Read(path string) ([]byte, error) {
	content, err := format.ReadFile(path, maxBytes)
	if err != nil {
		return nil, err
	}
	if text, err := format.FileText(content); err == nil { // comments may be in any encoding
		content = text
	}

	var lines []byte
	for line := range bytes.FieldsFuncSeq(content, func(r rune) bool { return r == '\r' || r == '\n' }) {
		lines = append(append(lines, bytes.TrimSpace(textfile.TrimMark(line))...), '\n')
	}
	return lines, nil
}
