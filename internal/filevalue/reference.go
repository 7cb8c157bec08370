package filevalue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"nekoq/internal/lazyregexp"
	"nekoq/internal/textfile"
	"nekoq/services/outgoing"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// Limits of references.
const (
	maxFileBytes  = 10 << 20 // the largest content of a configuration item
	maxTotalBytes = 16 << 20 // more than any request holds; YAML aliases can repeat a reference many times
)

const (
	appSecretRemedy = "put the secret into a configuration item with secret: true, and write ${GROUP/KEY}"
	// literalBraces is how a job's template writes {{.
	literalBraces = `{{raw "{{"}}`
)

var (
	variableName = lazyregexp.New(`^[A-Za-z_][\w.-]{0,255}$`)
	descriptor   = lazyregexp.New(`^(-|/dev/stdin|/(dev|proc/\w+)/fd/\d+)$`)
)

// IsDescriptor reports whether a path stands for standard input or for a shell's pipe. Such a file has neither a
// name nor a directory.
func IsDescriptor(path string) bool { return descriptor().MatchString(path) }

// resolve returns the value that the reference v stands for.
func (r *Reader) resolve(v bind.Value) (*format.Node, error) {
	if r.Getenv == nil {
		return v.Node, nil // package bind rejects it
	}
	if err := r.checkDestination(v); err != nil {
		return nil, err
	}

	text, err := r.lookUp(v)
	if err != nil {
		return nil, v.Error(err.Error())
	}
	r.bytes += len(text)
	if r.bytes > maxTotalBytes {
		return nil, v.Error(fmt.Sprintf("the secrets exceed the limit of %d bytes in total; apply fewer items at a time", maxTotalBytes))
	}

	// A text of several lines, such as a certificate, may well end with a line end.
	if trimmed := strings.TrimSpace(text); trimmed != text && !strings.Contains(trimmed, "\n") {
		r.warnings.add(v, "the value begins or ends with a space or a line end, which becomes a part of the secret; remove it unless that is meant")
	}

	if v.Tag.Get("template") != "" {
		text = strings.ReplaceAll(text, "{{", literalBraces)
	}
	r.resolved.add(text)
	if isHTTPURL(v) {
		text = outgoing.DeclareSecret(text)
		r.resolved.add(text)
	}
	return &format.Node{Kind: format.Scalar, Line: v.Node.Line, Text: text, Quoted: true}, nil
}

// isHTTPURL knows the URL of a pipeline's sink by its path, because all credentials of a pipeline share one tag.
func isHTTPURL(v bind.Value) bool {
	return v.Tag.Get("secret") == HTTPURL || strings.HasSuffix(v.Path, "sink.http.url.value")
}

// checkDestination keeps a secret from being stored unencrypted without its sender's knowledge.
func (r *Reader) checkDestination(v bind.Value) error {
	switch v.Tag.Get("secret") {
	case InConfig:
		return v.Error("takes no reference, because everyone who may read the app sees its variables; " + appSecretRemedy)
	case ByFlag:
		if flag := bind.Lookup(v.Struct, "secret"); flag == nil || flag.Kind == format.Null {
			return v.Error("a reference needs secret: true, or secret: false to store its value unencrypted")
		}
	}
	return nil
}

// lookUp returns the value of a reference. Its errors do not contain the value.
func (r *Reader) lookUp(v bind.Value) (string, error) {
	source := v.Node.Fields[0]
	if len(v.Node.Fields) > 1 || source.Value.Kind != format.Scalar || source.Value.Text == "" {
		return "", errors.New("want either {env: NAME} or {file: PATH}")
	}

	if strings.EqualFold(source.Name, "env") {
		return r.readVariable(source.Value.Text)
	}
	return r.readFile(besideFile(v.File, source.Value.Text))
}

func (r *Reader) readVariable(name string) (string, error) {
	if !variableName().MatchString(name) { // it is not quoted, because a template may have put the secret here
		return "", errors.New("env: want only the name of a variable, such as {env: ADMIN_PASSWORD}")
	}

	text := r.Getenv(name)
	switch {
	case text == "":
		return "", fmt.Errorf("the environment variable %s is unset or empty; export it", name)
	case !utf8.ValidString(text):
		return "", fmt.Errorf("the environment variable %s is not UTF-8 text", name)
	}
	return text, nil
}

// besideFile returns a path that is relative to the directory of file.
func besideFile(file, path string) string {
	if filepath.IsAbs(path) || IsDescriptor(file) {
		return path
	}
	dir, _ := filepath.Split(file)
	return dir + path // filepath.Join would resolve a ".." after a link wrongly
}

// readFile returns the text of a file without what editors add: a byte order mark, and one final line end.
func (r *Reader) readFile(path string) (string, error) {
	if text, known := r.files[path]; known {
		return text, nil
	}

	b, err := format.ReadFile(path, maxFileBytes)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return "", fmt.Errorf("cannot read %.300s: %w; a relative path starts at the directory of this file", path, e.Err)
	}
	if err != nil {
		return "", fmt.Errorf("cannot read %s: %w", path, err)
	}

	b, err = textfile.ToUTF8(b)
	if err != nil || bytes.ContainsRune(b, 0) {
		return "", fmt.Errorf("the file %s is not UTF-8 text; save it as UTF-8, or encode binary data in base64", path)
	}

	text := string(b)
	if line, ok := strings.CutSuffix(text, "\n"); ok {
		text = strings.TrimSuffix(line, "\r")
	}
	if text == "" {
		return "", fmt.Errorf("the file %s is empty; write the secret into it", path)
	}

	if r.files == nil {
		r.files = map[string]string{}
	}
	r.files[path] = text
	return text, nil
}
