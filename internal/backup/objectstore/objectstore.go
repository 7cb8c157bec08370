// Package objectstore stores named objects in an S3-compatible bucket or in a directory. It uses only what
// all such stores have: atomic puts and ordered listing, but no conditional writes.
package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"nekoq/services/disk"
	"nekoq/services/errs"
)

// Store holds objects, whose names are paths with slashes. It is safe for concurrent use, and its errors are *errs.Error.
type Store interface {
	// Put stores an object, which appears only when it is complete. size is exact if content is an io.Seeker,
	// and otherwise an estimate.
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Get returns not_found for a missing object.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List yields the objects below dir whose names are greater than after, in the order of their names.
	List(ctx context.Context, dir, after string) iter.Seq2[Object, error]
	// Dirs returns the top-level directories.
	Dirs(ctx context.Context) ([]string, error)
	// Delete ignores an object that does not exist.
	Delete(ctx context.Context, name string) error
	// Prepare creates a directory that does not exist yet. From then on, its absence is an outage.
	Prepare()
	// Close closes idle connections.
	Close()
}

// Object describes a stored object.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // by the store's clock
}

const maxURLBytes = 2048

var scheme = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9]*://`)

// IsURL distinguishes the URL of a store, even an invalid one, from a file name.
func IsURL(text string) bool { return scheme.MatchString(text) }

// Open returns the store at a URL, without contacting it. A directory claims its space from account, which may be nil.
func Open(text string, account *disk.Account) (Store, error) {
	u, want := parse(text)
	switch {
	case want != "":
		return nil, errs.Invalid("url", Redact(text), want)
	case u.Scheme == "file":
		return &directory{root: u.Path, account: account}, nil
	}
	return openBucket(u)
}

// CheckExists returns an error if a URL names a directory that does not exist, which a Store takes for an empty one.
// A bucket reports that itself.
func CheckExists(text string) error {
	u, want := parse(text)
	if want != "" || u.Scheme != "file" {
		return nil
	}
	if _, err := os.Stat(u.Path); errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.NotFound, "the backup directory %s does not exist; mount it, or compare the URL with backup.url", u.Path)
	}
	return nil
}

// Check returns what an invalid URL should be, or "" for a valid one.
func Check(text string) (want string) {
	_, want = parse(text)
	return want
}

// Redact returns an invalid URL without the parts in which someone may have put a secret. A valid one has none.
func Redact(text string) string {
	if at := strings.LastIndex(text, "@"); at >= 0 {
		text = scheme.FindString(text) + "…" + text[at:]
	}
	if before, _, hasQuery := strings.Cut(text, "?"); hasQuery {
		return before + "?…"
	}
	return text
}

func parse(text string) (_ *url.URL, want string) {
	if len(text) > maxURLBytes {
		return nil, "a URL of at most 2048 bytes"
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Fragment != "" || (u.Scheme != "s3" && u.Scheme != "file"):
		return nil, "s3://BUCKET/PREFIX?endpoint=URL or file:///PATH"
	case u.User != nil:
		return nil, "no credentials in the URL; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the option credentials_file"
	case u.Scheme == "s3":
		return u, checkBucketURL(u)
	case u.Host != "" || u.RawQuery != "" || !strings.HasPrefix(u.Path, "/"):
		return nil, "an absolute path without options, such as file:///mnt/backups"
	}
	return u, ""
}

func notFound(name string) error { return errs.New(errs.NotFound, "object %s is missing", name) }
