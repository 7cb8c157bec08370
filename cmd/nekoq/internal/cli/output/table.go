// Package output formats tables and values for the terminal.
//
// It holds no state. Only the command line imports it.
package output

import (
	"cmp"
	"fmt"
	"io"
	"strings"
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
	texts := make([]string, len(cells))
	for i, c := range cells {
		texts[i] = OrDash(Printable([]byte(fmt.Sprint(c)), 0))
	}
	t.Text(strings.Join(texts, "\t") + "\n")
}

// Confirm writes one line that says what was done to the named thing.
func (t *Table) Confirm(done, name string) { t.Row(done + " " + Printable([]byte(name), 0)) }

// OptionalRow writes a row with a name and its value, unless the value is empty.
func (t *Table) OptionalRow(name, value string) {
	if value != "" {
		t.Row(name, value)
	}
}

// Text writes lines without quoting them. Tabs still separate columns.
func (t *Table) Text(lines string) {
	_, err := io.WriteString(t.w, lines)
	t.err = cmp.Or(t.err, err)
}

// Flush writes the table and returns the first error.
func (t *Table) Flush() error {
	if t.err != nil {
		return t.err
	}
	return t.w.Flush()
}
