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
	for i, s := range schema {
		if s.name != "" {
			if i > 0 {
				fmt.Fprintln(out)
			}
			comment(out, s.doc)
			fmt.Fprintf(out, "[%s]\n", s.name)
		}

		for _, f := range s.fields {
			comment(out, f.doc)
			_, name, _ := cutLast(f.key)
			if f.needed && l.shown(&f) == `""` {
				fmt.Fprint(out, "# ") // an empty secret is refused
			}
			fmt.Fprintf(out, "%s = %s", name, l.shown(&f))
			if withOrigin {
				fmt.Fprintf(out, " # %s", l.Origin(f.key))
			}
			fmt.Fprintln(out)
		}
	}

	return out.Flush()
}

// FileName is that of the settings in the data folder of a node that the command line has made.
const FileName = "nekoq.toml"

// PrintSet writes the keys that --set has given, secrets too, as TOML that can be loaded.
func (l *Loaded) PrintSet(w io.Writer) error {
	out := bufio.NewWriter(w)
	for _, s := range schema {
		begun := s.name == ""
		for _, f := range s.fields {
			if l.Origin(f.key) != "--set" {
				continue
			}
			if !begun {
				fmt.Fprintf(out, "\n[%s]\n", s.name)
				begun = true
			}
			_, name, _ := cutLast(f.key)
			fmt.Fprintf(out, "%s = %s\n", name, literal(reflect.ValueOf(&l.Config).Elem().FieldByIndex(f.index)))
		}
	}
	return out.Flush()
}

func (l *Loaded) shown(f *field) string {
	v := reflect.ValueOf(&l.Config).Elem().FieldByIndex(f.index)
	if f.secret && !v.IsZero() {
		return quote(hidden)
	}
	return literal(v)
}

// comment writes text as comment lines of at most lineWidth bytes.
func comment(w io.Writer, text string) {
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
