// Package journal records on disk which tasks an agent has begun, so that it executes none twice, and
// keeps their results until the cluster has them.
//
// Each task has a file named after its key. Begin creates it with the command ID on the first line,
// Started appends the process, Finish appends the result, and Reported empties it. Only Begin syncs: a
// result that a power failure destroys turns into the outcome lost, never into a second execution.
//
// A marker file tells a journal without tasks from one whose files were deleted.
//
// Calls for different keys may run concurrently. Only the agent imports the package.
package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
	"nekoq/services/datafile"
)

const (
	markerFile    = "complete" // not hidden, so that `rm *` deletes it too
	processPrefix = "process "
	maxHeadBytes  = 8 << 10 // more than the lines before the result
)

// ErrBegun is the error of Begin for a task that was begun before.
var ErrBegun = errors.New("the task was begun before")

// Journal is a directory of task files.
type Journal struct {
	dir string
	// finishing lets one result be encoded at a time, which takes several times its size in memory.
	finishing sync.Mutex
}

// Open creates the directory if it is missing.
func Open(dir string) (*Journal, error) {
	switch err := os.Mkdir(dir, 0o700); {
	case errors.Is(err, fs.ErrExist):
		return &Journal{dir: dir}, nil
	case err != nil:
		return nil, err
	}
	return &Journal{dir: dir}, datafile.SyncDir(filepath.Dir(dir))
}

// Complete reports whether the journal has every task that the host may have begun.
func (j *Journal) Complete() bool {
	_, err := os.Stat(j.path(markerFile))
	return err == nil
}

// MarkComplete durably records the given tasks as begun, and then the journal as complete.
func (j *Journal) MarkComplete(begun []string) error {
	for _, key := range begun {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	if err := j.touch(begun...); err != nil {
		return err
	}
	return j.touch(markerFile)
}

func (j *Journal) touch(names ...string) error {
	for _, name := range names {
		f, err := os.OpenFile(j.path(name), os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return datafile.SyncDir(j.dir)
}

func checkKey(key string) error {
	if !filepath.IsLocal(key) || key != filepath.Base(key) || key == markerFile {
		return fmt.Errorf("the key %q is not a file name for a task", key)
	}
	return nil
}

// Begin durably records a task. The task may be executed only if it returns nil.
func (j *Journal) Begin(key string, id uint64) error {
	if err := checkKey(key); err != nil {
		return err
	}
	f, err := os.OpenFile(j.path(key), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return ErrBegun
	}
	if err != nil {
		return err
	}

	if _, err = fmt.Fprintln(f, id); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return datafile.SyncDir(j.dir)
}

// Started stores the process of a task that was begun.
func (j *Journal) Started(key string, process supervise.Identity) error {
	return j.appendLine(key, processPrefix, process)
}

// Finish stores the result of a task that was begun.
func (j *Journal) Finish(result *api.ResultReport) error {
	j.finishing.Lock()
	defer j.finishing.Unlock()
	return j.appendLine(result.Key, "", result)
}

func (j *Journal) appendLine(key, prefix string, value any) error {
	f, err := os.OpenFile(j.path(key), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(prefix); err == nil {
		err = json.NewEncoder(f).Encode(value)
	}
	return errors.Join(err, f.Close())
}

// Result reads the result of a task. It returns nil if none was stored, or it cannot be read.
func (j *Journal) Result(key string) *api.ResultReport {
	content, _ := os.ReadFile(j.path(key))
	content = bytes.TrimSuffix(content, []byte("\n"))

	var result api.ResultReport
	if json.Unmarshal(content[bytes.LastIndexByte(content, '\n')+1:], &result) != nil {
		return nil
	}
	return &result
}

// Reported discards the result of a task. The task stays begun.
func (j *Journal) Reported(key string) error { return os.Truncate(j.path(key), 0) }

// Entry is a task that was begun.
type Entry struct {
	ID  uint64
	Key string
	// Process is set if the agent died while the task's program ran.
	Process *supervise.Identity
}

// Unreported returns the tasks whose results the cluster has not confirmed, without reading the results.
func (j *Journal) Unreported() (entries []Entry, err error) {
	err = j.each(func(info fs.FileInfo) error {
		if info.Size() == 0 {
			return nil
		}
		head, err := j.readHead(info.Name())
		if err != nil {
			return err
		}

		first, rest, _ := bytes.Cut(head, []byte("\n"))
		entry := Entry{Key: info.Name()}
		if entry.ID, err = strconv.ParseUint(string(first), 10, 64); err != nil { // Begin did not complete
			return j.Reported(entry.Key)
		}

		// Decoding fails if any part of a result follows.
		var process supervise.Identity
		if text, ok := bytes.CutPrefix(rest, []byte(processPrefix)); ok && json.Unmarshal(text, &process) == nil {
			entry.Process = &process
		}
		entries = append(entries, entry)
		return nil
	})
	return entries, err
}

func (j *Journal) readHead(key string) ([]byte, error) {
	f, err := os.Open(j.path(key))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxHeadBytes))
}

// Prune forgets the tasks that were reported before a time.
func (j *Journal) Prune(before time.Time) error {
	return j.each(func(info fs.FileInfo) error {
		if info.Size() > 0 || !info.ModTime().Before(before) {
			return nil
		}
		return os.Remove(j.path(info.Name()))
	})
}

func (j *Journal) each(visit func(fs.FileInfo) error) error {
	entries, err := os.ReadDir(j.dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil && info.Mode().IsRegular() && info.Name() != markerFile {
			err = visit(info)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *Journal) path(key string) string { return filepath.Join(j.dir, key) }
