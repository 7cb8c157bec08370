package invocation

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// ReadValue returns the value from the argument, from standard input for -, or from file.
func (s *State) ReadValue(args []string, file string) ([]byte, error) {
	switch {
	case file != "" && len(args) > 0:
		return nil, errs.New(errs.InvalidArgument, "the value is given twice: as an argument and with --file")
	case file != "":
		return s.ReadFile("--file", file)
	case len(args) == 0:
		return nil, errs.New(errs.InvalidArgument, "missing value: pass it as an argument, with --file, or on standard input with -")
	case args[0] == "-":
		return s.ReadFile("", "-")
	case IsFile(args[0]):
		// Only warn, because a file name can be the intended value.
		s.Notef("the value is the literal text %q; to use the content of that file, pass --file %s", args[0], args[0])
	}
	return []byte(args[0]), nil
}

// IsFile reports whether name is a regular file.
func IsFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// ReadFile reads the named file, or standard input if name is "-". label is the flag that named the file,
// for error messages, or "" for an argument.
func (s *State) ReadFile(label, name string) ([]byte, error) {
	return s.ReadFileUpTo(label, name, format.MaxFileBytes)
}

// ReadFileUpTo is ReadFile for a file with its own limit.
func (s *State) ReadFileUpTo(label, name string, maxBytes int) ([]byte, error) {
	if name == "-" {
		b, err := format.ReadAll(s.Stdin, maxBytes)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "cannot read standard input: %v", err).Wrap(err)
		}
		return b, nil
	}
	b, err := format.ReadFile(name, maxBytes)
	if err != nil {
		return nil, FileError(label, name, err)
	}
	return b, nil
}

// FileError returns err as a usage error that names the file once.
func FileError(label, name string, err error) error {
	if name == "-" {
		name = "standard input"
	}
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		err = pathErr.Err
	}
	return errs.New(errs.InvalidArgument, "%s: %v", strings.TrimSpace(label+" "+name), err).Wrap(err)
}

// ReadTextFile is ReadFile for text, which it converts to UTF-8.
func (s *State) ReadTextFile(label, name string) ([]byte, error) {
	b, err := s.ReadFile(label, name)
	if err != nil {
		return nil, err
	}
	if b, err = confapi.PlainText(b); err != nil {
		return nil, FileError(label, name, err)
	}
	return b, nil
}

// ReadPassword reads a non-empty line from standard input. If that is a terminal, it prompts on standard
// error and hides the input.
func (s *State) ReadPassword(prompt string) (string, error) {
	line, err := s.readHiddenLine(prompt + ": ")
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", errs.New(errs.InvalidArgument, "%s: missing on standard input", prompt).Wrap(err)
	}
	return line, nil
}

// IsInteractive reports whether a person runs the command. Terminal alone is also true for output to /dev/null.
func (s *State) IsInteractive() bool {
	f, isFile := s.Stdin.(*os.File)
	return s.Terminal && (!isFile || term.IsTerminal(int(f.Fd())))
}

func (s *State) readHiddenLine(prompt string) (string, error) {
	f, ok := s.Stdin.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return readLine(s.Stdin)
	}

	// In raw mode Ctrl-C ends the read. term.ReadPassword would keep waiting, because main handles SIGINT.
	previous, err := term.MakeRaw(int(f.Fd()))
	if err != nil {
		return "", err
	}
	defer func() { _ = term.Restore(int(f.Fd()), previous) }()
	return term.NewTerminal(unbufferedTerminal{f, s.Stderr}, "").ReadPassword(prompt)
}

// unbufferedTerminal reads one byte at a time, so that input typed ahead remains for the next prompt.
type unbufferedTerminal struct {
	in io.Reader
	io.Writer
}

func (t unbufferedTerminal) Read(b []byte) (int, error) { return t.in.Read(b[:min(len(b), 1)]) }

// readLine reads one line without buffering, so that the rest of r remains for later reads.
func readLine(r io.Reader) (string, error) {
	var line []byte
	var b [1]byte
	for {
		if _, err := io.ReadFull(r, b[:]); err != nil || b[0] == '\n' {
			return string(line), err
		}
		line = append(line, b[0])
	}
}

// Confirm prints prompt and reports whether the user enters want.
func (s *State) Confirm(prompt, want string) bool {
	fmt.Fprint(s.Stderr, prompt)
	line, err := bufio.NewReader(s.Stdin).ReadString('\n')
	if err != nil {
		fmt.Fprintln(s.Stderr)
	}
	return strings.TrimSpace(line) == want
}
