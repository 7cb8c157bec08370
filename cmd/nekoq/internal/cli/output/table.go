// Package output formats tables and values for the terminal.
//
// It holds no state. Only the command line imports it.
package output

import (
	"fmt"
	"io"
	"text/tabwriter"
)

// Table writes human-readable output in aligned columns.
type Table struct {
	w   *tabwriter.Writer
	err error
}

// NewTable returns a table that writes to w when it is flushed.
func NewTable(w io.Writer) *Table {
	return &Table{w: tabwriter.NewWriter(w, 0, 8, 2, ' ', tabwriter.StripEscape)}
}

// Row writes one row, with "-" for empty cells. Cells may hold untrusted text, so a cell with control
// characters is quoted to keep it from breaking the row or controlling the terminal.
func (t *Table) Row(cells ...any) {
	for i, c := range cells {
		text := Printable([]byte(fmt.Sprint(c)), 0)
		if text == "" {
			text = "-"
		}
		if i > 0 {
			text = "\t" + text
		}
		if _, err := io.WriteString(t.w, text); err != nil && t.err == nil {
			t.err = err
		}
	}
	_, _ = io.WriteString(t.w, "\n")
}

// Text writes lines without quoting them. Tabs still separate columns.
func (t *Table) Text(lines string) {
	if _, err := io.WriteString(t.w, lines); err != nil && t.err == nil {
		t.err = err
	}
}

// Flush writes the table and returns the first error.
func (t *Table) Flush() error {
	if t.err != nil {
		return t.err
	}
	return t.w.Flush()
}
