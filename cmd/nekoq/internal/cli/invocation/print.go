package invocation

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"golang.org/x/time/rate"

	"nekoq/cmd/nekoq/internal/cli/output"
)

// PrintJSONLine prints v as one line of JSON. It is for commands that stream their output.
func (s *State) PrintJSONLine(v any) error { return s.WriteJSONLine(s.Stdout, v) }

// WriteJSONLine is PrintJSONLine for another writer.
func (s *State) WriteJSONLine(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// PrintJSONOrText prints v as one line with --output json, and otherwise text.
func (s *State) PrintJSONOrText(v any, text string) error {
	if s.Output == "json" {
		return s.PrintJSONLine(v)
	}
	_, err := io.WriteString(s.Stdout, text)
	return err
}

// Print prints v with --output json, and otherwise calls printTable.
func (s *State) Print(v any, printTable func(t *output.Table)) error {
	if s.Output == "json" {
		enc := json.NewEncoder(s.Stdout)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "  ")
		return enc.Encode(v)
	}
	t := output.NewTable(s.Stdout)
	printTable(t)
	return t.Flush()
}

// PrintResponse returns err if the request failed, and otherwise prints its response.
func (s *State) PrintResponse(err error, v any, printTable func(t *output.Table)) error {
	if err != nil {
		return err
	}
	return s.Print(v, printTable)
}

// Notef prints a notice or warning to standard error.
func (s *State) Notef(text string, args ...any) { fmt.Fprintf(s.Stderr, "nekoq: "+text+"\n", args...) }

// WarnIfFiltered says that permissions hide part of a list. The client calls it for responses that embed operation.Part.
func (s *State) WarnIfFiltered(filtered bool) {
	if filtered {
		s.Notef("the result is incomplete: items that you have no permission to read are omitted")
	}
}

// NoteLimit says that --limit has ended a list early.
func (s *State) NoteLimit(limit int) {
	s.Notef("the list ends at --limit %d, and there may be more; --limit 0 lists all", limit)
}

// RetryDenials makes a denial of background work a warning. A slip in a role must not stop a service.
func (s *State) RetryDenials() {
	warnings := rate.Sometimes{Interval: time.Minute}
	s.OnDenied = func(err error) { warnings.Do(func() { s.Notef("retrying: %v", err) }) }
}

// Progressf prints a progress message to standard error if s.Terminal is set.
func (s *State) Progressf(text string, args ...any) {
	if s.Terminal {
		s.Notef(text, args...)
	}
}

// PrintCreated is PrintResponse for a command that creates something, which it confirms in one line.
func (s *State) PrintCreated(err error, v any, kind, name string) error {
	return s.PrintResponse(err, v, func(t *output.Table) { t.Confirm("created "+kind, name) })
}

// PrintSaved is PrintCreated for a command that may also replace or update.
func (s *State) PrintSaved(err error, v any, kind, name string) error {
	return s.PrintResponse(err, v, func(t *output.Table) { t.Confirm("saved "+kind, name) })
}

// PrintDeleted returns err if the request failed, and otherwise confirms the deletion.
func (s *State) PrintDeleted(name string, err error) error {
	return s.PrintResponse(err, map[string]any{"name": name, "deleted": true}, func(t *output.Table) { t.Row("deleted " + name) })
}

// WriteUntrusted writes text from another machine to w, which is s.Stdout or s.Stderr. It neutralises
// control characters for a terminal, and keeps them for a pipe or file.
func (s *State) WriteUntrusted(w io.Writer, text string) error {
	if isTerminal(w) || (s.Terminal && w == s.Stdout) {
		text = output.Neutralize(text)
	}
	_, err := io.WriteString(w, text)
	return err
}
