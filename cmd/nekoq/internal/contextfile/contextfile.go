// Package contextfile stores the named contexts of the command line in the user's configuration
// directory.
//
// Processes may read and update the file concurrently. Only the command line imports it.
package contextfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"nekoq/internal/lazyregexp"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	confapi "nekoq/warehouse/config/api"
)

// Default is the name of the built-in context: the node in ./nekoq-data, or the default endpoint.
const Default = "default"

// Context holds the endpoints and credentials for one cluster. Its paths are absolute once it is stored.
type Context struct {
	Endpoints []string `json:"endpoints"`
	CA        string   `json:"ca,omitempty"`
	Cert      string   `json:"cert,omitempty"`
	CertKey   string   `json:"cert_key,omitempty"`
	User      string   `json:"user,omitempty"` // NAME or NAME:PASSWORD
	Token     string   `json:"token,omitempty"`
	// SessionOf is the user who logged in, if Token is a session token from a login.
	SessionOf string `json:"session_of,omitempty"`
	// DataDir is set if CA is in a node's data directory. The context is valid as long as that
	// directory belongs to ClusterID.
	DataDir   string `json:"data_dir,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
}

// HasCredentials reports whether the context has a token or a user.
func (c Context) HasCredentials() bool { return c.Token != "" || c.User != "" }

// HasEndpoint reports whether endpoint is one of the context's.
func (c Context) HasEndpoint(endpoint string) bool {
	return slices.ContainsFunc(c.Endpoints, func(own string) bool {
		return strings.TrimPrefix(own, "tls://") == strings.TrimPrefix(endpoint, "tls://")
	})
}

// File is the content of contexts.json.
type File struct {
	Current string `json:"current,omitempty"`
	// Implicit is set if a command other than `context use` chose Current. A data directory in the
	// working directory takes precedence then.
	Implicit bool               `json:"current_is_implicit,omitempty"`
	Contexts map[string]Context `json:"contexts"`
}

// Names returns the names of the contexts, sorted.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

// Get returns a context, or an error that lists the existing ones.
func (f *File) Get(name string) (Context, error) {
	c, ok := f.Contexts[name]
	if !ok {
		return c, errs.New(errs.NotFound, "context %q not found; available contexts: %s", name, strings.Join(append(f.Names(), Default), ", "))
	}
	return c, nil
}

// Put stores a context, with its paths made absolute.
func (f *File) Put(name string, c Context) (err error) {
	if err := CheckName(name); err != nil {
		return err
	}
	for _, path := range []*string{&c.CA, &c.Cert, &c.CertKey, &c.DataDir} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	f.Contexts[name] = c
	return nil
}

// validName leaves the length to CheckName: compiling a bounded repetition of these classes would take 10
// MB at each start.
var validName = lazyregexp.New(`^[^\pZ\pC-][^\pZ\pC]*$`)

// CheckName validates the name of a new context.
func CheckName(name string) error {
	if name == Default {
		return errs.New(errs.InvalidArgument, "context %q is built in and cannot be changed; choose another name", name)
	}
	if !utf8.ValidString(name) || utf8.RuneCountInString(name) > 255 || !validName().MatchString(name) {
		return errs.Invalid("context", name, "1 to 255 characters without spaces, not starting with -")
	}
	return nil
}

// IsEndpoint reports whether text has the form host:port or tls://host:port.
func IsEndpoint(text string) bool {
	host, port, err := net.SplitHostPort(strings.TrimPrefix(text, "tls://"))
	return err == nil && host != "" && port != ""
}

// Store reads and updates contexts.json in Dir. Dir is "" if the user has no configuration directory.
type Store struct{ Dir string }

// Path returns the path of the file.
func (s Store) Path() string { return filepath.Join(s.Dir, "contexts.json") }

// Load reads the file. A missing file has no contexts.
func (s Store) Load() (*File, error) {
	f := &File{}
	if s.Dir != "" {
		content, err := readBounded(s.Path())
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return nil, errs.New(errs.InvalidArgument, "cannot read the contexts: %v", err).Wrap(err)
		}
		if err := f.decode(content); err != nil {
			return nil, errs.New(errs.InvalidArgument, "%s is not valid: %v; fix or remove the file", s.Path(), err)
		}
	}

	if f.Contexts == nil {
		f.Contexts = map[string]Context{}
	}
	return f, nil
}

// maxFileBytes is enough for thousands of contexts.
const maxFileBytes = 4 << 20

func readBounded(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > maxFileBytes {
		return nil, fmt.Errorf("%s has %d bytes, and the maximum is %d; fix or remove the file", path, info.Size(), maxFileBytes)
	}
	return os.ReadFile(path)
}

// decode parses and validates the file, which a text editor may have saved in another encoding.
func (f *File) decode(content []byte) error {
	text, err := confapi.PlainText(content)
	if err != nil || len(bytes.TrimSpace(text)) == 0 {
		return err
	}

	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	err = d.Decode(f)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", 1+bytes.Count(text[:syntax.Offset], []byte("\n")), err)
	}
	if err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("unexpected text after the JSON object")
	}
	return f.validate()
}

func (f *File) validate() error {
	for _, name := range f.Names() {
		if err := CheckName(name); err != nil {
			return errors.New(errs.From(err).Message)
		}
		endpoints := f.Contexts[name].Endpoints
		if len(endpoints) == 0 || slices.ContainsFunc(endpoints, func(e string) bool { return !IsEndpoint(e) }) {
			return fmt.Errorf("context %q has the endpoints %q: want one or more host:port", name, endpoints)
		}
	}
	if _, ok := f.Contexts[f.Current]; !ok && f.Current != "" {
		return fmt.Errorf("the current context %q is not defined", f.Current)
	}
	return nil
}

// Update applies change to the file under a lock, and replaces it atomically with mode 0600.
func (s Store) Update(change func(*File) error) error {
	if s.Dir == "" {
		return errs.New(errs.InvalidArgument, "cannot save contexts: neither XDG_CONFIG_HOME nor HOME is set")
	}
	unlock, err := s.lock()
	if err != nil {
		return fmt.Errorf("cannot save contexts: %w", err)
	}
	defer unlock()

	f, err := s.Load()
	if err != nil {
		return err
	}
	if err := change(f); err != nil {
		return err
	}

	path := s.Path()
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // replacing a link would leave the old tokens in its target
	}
	content, err := json.MarshalIndent(f, "", "  ")
	if err == nil {
		err = datafile.Replace(path, append(content, '\n'))
	}
	if err != nil {
		return fmt.Errorf("cannot save contexts: %w", err)
	}
	return nil
}

// lock creates the directory if needed, and locks it against other updates.
func (s Store) lock() (unlock func(), err error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(s.Path()+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := lockFile(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() { _ = file.Close() }, nil
}
