package tlsdoor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"nekoq/services/errs"
)

// watchedFiles is a group of files that are reloaded together when any of them changes. Empty names are ignored.
type watchedFiles struct {
	names []string
	stats []os.FileInfo // from the last recordStats; an entry is nil for a missing file
}

func (w *watchedFiles) stat() []os.FileInfo {
	out := make([]os.FileInfo, len(w.names))
	for i, name := range w.names {
		if name != "" {
			out[i], _ = os.Stat(name) // read reports a missing file
		}
	}
	return out
}

// recordStats saves the files' metadata. Call it before reading them, so that a concurrent change is detected.
func (w *watchedFiles) recordStats() { w.stats = w.stat() }

// invalidate makes the files that were read appear changed.
func (w *watchedFiles) invalidate() { clear(w.stats) }

// haveChanged reports whether a file was modified or replaced since the last recordStats. It follows
// symbolic links, which Kubernetes uses for mounted files.
func (w *watchedFiles) haveChanged() bool {
	if w.stats == nil {
		return false
	}
	for i, current := range w.stat() {
		prev := w.stats[i]
		if (current == nil) != (prev == nil) {
			return true
		}
		if current != nil && (!os.SameFile(current, prev) || !current.ModTime().Equal(prev.ModTime()) || current.Size() != prev.Size()) {
			return true
		}
	}
	return false
}

// read returns the content of the i-th file. An error names the given setting.
func (w *watchedFiles) read(i int, setting string) ([]byte, error) {
	content, err := os.ReadFile(w.names[i])
	if err != nil {
		reason := err
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			reason = pathErr.Err
		}
		if advice := errs.AccessAdvice(err); advice != "" {
			reason = fmt.Errorf("%w; %s", reason, advice)
		}
		return nil, errs.New(errs.InvalidArgument, "%s = %q cannot be read: %v", setting, w.names[i], reason).
			With(errs.Detail{Field: setting, Value: w.names[i]}).Wrap(err)
	}
	return content, nil
}
