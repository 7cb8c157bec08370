package configs

import (
	"bufio"
	"fmt"
	"io"
	"reflect"
	"strings"
)

const (
	hidden    = "(hidden)"
	lineWidth = 100
)

// Print writes the configuration as TOML, each key with its documentation and,
// with withOrigin, where its value came from. Secrets are hidden.
func (l *Loaded) Print(w io.Writer, withOrigin bool) error {
	out := bufio.NewWriter(w)
	for _, s := range schema {
		if s.name != "" {
			fmt.Fprintln(out)
			writeComment(out, s.doc)
			fmt.Fprintf(out, "[%s]\n", s.name)
		}

		for _, f := range s.fields {
			writeComment(out, f.doc)
			_, name, _ := cutLast(f.key)
			if f.nonEmpty && l.displayValue(&f) == `""` {
				fmt.Fprint(out, "# ") // Load would reject an empty secret
			}
			fmt.Fprintf(out, "%s = %s", name, l.displayValue(&f))
			if withOrigin {
				fmt.Fprintf(out, " # %s", l.Origin(f.key))
			}
			fmt.Fprintln(out)
		}
	}

	return out.Flush()
}

// FileName is the name of the configuration file in the data directory of a node that the CLI has set up.
const FileName = "nekoq.toml"

// PrintSet writes the keys that were given with --set, or inherited from a backup, as loadable TOML. It includes secrets.
func (l *Loaded) PrintSet(w io.Writer) error {
	out := bufio.NewWriter(w)
	for _, s := range schema {
		headerWritten := s.name == ""
		for _, f := range s.fields {
			if origin := l.Origin(f.key); origin != "--set" && origin != originBackup {
				continue
			}
			if !headerWritten {
				fmt.Fprintf(out, "\n[%s]\n", s.name)
				headerWritten = true
			}
			_, name, _ := cutLast(f.key)
			fmt.Fprintf(out, "%s = %s\n", name, tomlLiteral(reflect.ValueOf(&l.Config).Elem().FieldByIndex(f.index)))
		}
	}
	return out.Flush()
}

// displayValue returns the value of f as a TOML literal, hiding secrets.
func (l *Loaded) displayValue(f *field) string {
	v := reflect.ValueOf(&l.Config).Elem().FieldByIndex(f.index)
	if f.secret && !v.IsZero() {
		return quote(hidden)
	}
	return tomlLiteral(v)
}

// writeComment writes text as comment lines of at most lineWidth bytes.
func writeComment(w io.Writer, text string) {
	line := "#"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > lineWidth {
			fmt.Fprintln(w, line)
			line = "#"
		}
		line += " " + word
	}
	if line != "#" {
		fmt.Fprintln(w, line)
	}
}
