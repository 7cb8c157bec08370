// Package manifestfile reads and writes the files of "nekoq apply" and "nekoq export". A file gives exactly
// the items that it describes, or an error with file, line and field.
//
// Files is not safe for concurrent use. The command line and the demo import the package.
package manifestfile

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nekoq/hosts/appfile"
	"nekoq/internal/filevalue"
	"nekoq/manifest/api"
	"nekoq/services/dirtree"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	confapi "nekoq/warehouse/config/api"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Files is a manifest with the places of its items. The zero value is empty.
type Files struct {
	api.Manifest
	// Source is the path after which the set is named, or "" if the name was given.
	Source string

	places map[string]place // by position, such as queues[2]
	apps   []*appfile.File  // parallel to Manifest.Apps
	bytes  int
	values filevalue.Reader
}

type place struct {
	file  string
	lines bind.Lines
}

// Read reads files, directories and, for "-", stdin. Unless a file names the set, a single path does.
//
// It resolves the secrets that are written as {env: NAME} or {file: PATH}, so the files can read every variable
// of getenv and every file that the process can. For a text that must not, use Parse on the zero value.
func Read(paths []string, stdin io.Reader, getenv func(name string) string) (*Files, error) {
	f := &Files{}
	f.values.Getenv = getenv
	seen := map[string]bool{}
	for _, path := range paths {
		names, err := filesAt(path)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			resolved, err := dirtree.RealPath(name)
			if err == nil && seen[resolved] { // links may lead to a file twice
				continue
			}
			seen[resolved] = true
			if err := f.readFile(name, stdin); err != nil {
				return nil, err
			}
		}
	}

	if f.Set == "" && len(paths) == 1 && !filevalue.IsDescriptor(paths[0]) {
		source, err := filepath.Abs(paths[0])
		f.Source = source
		f.Set = filepath.Base(source)
		if isManifest(source) {
			f.Set = strings.TrimSuffix(f.Set, filepath.Ext(source))
		}
		return f, err
	}
	return f, nil
}

// Warnings returns the warnings about secrets, such as a password that looks like a variable.
func (f *Files) Warnings() []string { return f.values.Warnings() }

// BareNumbers says how each duration without a unit was read.
func (f *Files) BareNumbers() []string { return f.values.BareNumbers() }

func isManifest(name string) bool {
	return slices.Contains([]string{confapi.YAML, confapi.JSON, confapi.TOML}, format.TypeOf(name))
}

// filesAt returns the manifests below a directory, apart from hidden ones. Any other path stands for itself.
func filesAt(path string) (names []string, err error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, nil
	}
	files, err := dirtree.Files(path, func(name string) bool {
		return strings.HasPrefix(name, ".") || format.IsLitter(name) || strings.HasSuffix(name, ".schema.json")
	})
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "cannot read %s: %v", path, err)
	}

	for _, file := range files {
		if isManifest(file.Name) && !file.Regular {
			return nil, errs.New(errs.InvalidArgument, "%s is not a regular file", file.Path)
		} else if isManifest(file.Name) {
			names = append(names, file.Path)
		}
	}
	if len(names) == 0 {
		return nil, errs.New(errs.InvalidArgument, "%s contains no manifest: want files that end in .yaml, .yml, .json or .toml", path)
	}
	return names, nil
}

func (f *Files) readFile(name string, stdin io.Reader) (err error) {
	var b []byte
	if name == "-" {
		name = "standard input"
		b, err = format.ReadAll(stdin, format.MaxFileBytes)
	} else {
		b, err = format.ReadFile(name, format.MaxFileBytes)
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "cannot read %s: %v", name, err)
	}
	return f.Parse(name, b)
}

// Parse adds the items of b, the content of the named file.
func (f *Files) Parse(name string, b []byte) (err error) {
	var docs []*format.Node
	if b, err = format.FileText(b); err == nil {
		docs, err = format.Documents(format.TypeOf(name), b)
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "%s: %v", name, err)
	}

	// A failed export leaves an empty file, which must not prune everything.
	docs = slices.DeleteFunc(docs, func(n *format.Node) bool {
		return n.Kind == format.Null || (format.TypeOf(name) == confapi.TOML && len(n.Fields) == 0)
	})
	if len(docs) == 0 {
		return errs.New(errs.InvalidArgument, "%s is empty: want lists such as topics or jobs; for no items, write an empty list", name)
	}
	for _, doc := range docs {
		if err := f.addDocument(name, doc); err != nil {
			return err
		}
	}
	return nil
}

// locate adds the file and the line to an error of the server that is about an item.
func (f *Files) locate(err error) error {
	e := *errs.From(err)
	for _, d := range slices.Backward(e.Details) {
		position, field, _ := strings.Cut(d.Field, ".")
		if at, known := f.places[position]; known {
			e.Message = fmt.Sprintf("%s: line %d: %s", at.file, max(at.lines.Of(field), at.lines.Within(field)), e.Message)
			if first, twice := f.places[e.Details[0].Value]; twice {
				e.Message += fmt.Sprintf(", first in %s, line %d", first.file, first.lines.Of("name"))
			}
			return &e
		}
	}
	return err
}

// YAML encodes the lists of a manifest as a file that Parse reads back. It goes item by item, because the
// encoder takes a hundred times the memory of its output.
func YAML(m *api.Manifest) (string, error) {
	var out strings.Builder
	for name, list := range m.Lists() {
		for i := range list.Len() {
			docs, err := format.Documents(confapi.JSON, []byte(fielddiff.Text(map[string]any{name: list.Slice(i, i+1).Interface()})))
			if err != nil {
				return "", err
			}
			writeDurations(name, docs[0].Get(name).Items[0])
			text, err := format.YAML(docs[0])
			if err != nil {
				return "", err
			}

			if i > 0 {
				text = strings.TrimPrefix(text, name+":\n")
			}
			out.WriteString(text)
		}
	}
	return cmp.Or(out.String(), "{}\n"), nil
}
