package commands

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// output returns the whole output from the node that received it.
func (s *Service) output(ctx context.Context, r *api.OutputRequest) (*api.Output, error) {
	if _, err := s.Get(ctx, &r.CommandRequest); err != nil {
		return nil, err
	}

	var key string
	var res *table.Result
	err := s.Read(ctx, replica.Stale, func(view *state.View) error {
		c, err := table.GetCommand(view, r.Command)
		if err != nil {
			return err
		}
		if res, err = table.GetResult(view, r.Command, r.Host); err != nil {
			return err
		}
		key, res.Stdout, res.Stderr = c.TaskKey(), slices.Clone(res.Stdout), slices.Clone(res.Stderr)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := s.requireToSee(ctx, api.HostResource(res.Host.Area, res.Host.Name)); err != nil {
		return nil, err
	}

	switch {
	case !api.IsFinal(res.State):
		return nil, errs.New(errs.FailedPrecond, "command %d is still %s on host %q; output is available when it has ended",
			r.Command, res.State, r.Host)
	case !res.Partial:
		return &api.Output{Stdout: res.Stdout, Stderr: res.Stderr}, nil
	case res.Node != "" && res.Node != s.Replica.NodeID():
		forwarded := *r
		forwarded.Node = res.Node
		return operation.CallNode(ctx, s.Nodes, res.Node, &api.GetOutput, &forwarded)
	}

	out, err := s.outputs.get(key, res.Host.Name)
	if err != nil {
		return nil, errs.New(errs.NotFound,
			"the whole output of command %d on host %q is no longer stored (hosts.output_bytes, or a full disk); its result has the last 1 KiB",
			r.Command, r.Host).Wrap(err)
	}
	return out, nil
}

// storedOutput is the content of an output file.
type storedOutput api.Output

// Fields is the stored form.
func (o *storedOutput) Fields(c *record.Codec) {
	c.Bytes(&o.Stdout)
	c.Bytes(&o.Stderr)
	c.Bool(&o.Truncated)
}

// outputWriter is the name of the files in the disk account.
const outputWriter = "command output"

// outputFiles keeps one file for each long output, and deletes the oldest to stay within a size.
// The files are not synced: the replicated result has the outcome.
type outputFiles struct {
	dir      string
	maxBytes int64
	disk     *disk.Account

	mu    sync.Mutex
	files []outputFile // oldest first
	bytes int64
}

type outputFile struct {
	name    string
	size    int64
	written time.Time
}

func newOutputFiles(dir string, maxBytes int64, account *disk.Account) *outputFiles {
	o := &outputFiles{dir: dir, maxBytes: maxBytes, disk: account}
	entries, _ := os.ReadDir(dir) // it is created with the first file
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			o.files = append(o.files, outputFile{e.Name(), info.Size(), info.ModTime()})
			o.bytes += info.Size()
		}
	}
	slices.SortFunc(o.files, func(a, b outputFile) int { return a.written.Compare(b.written) })
	account.Register(outputWriter, o)
	return o
}

func outputName(key, host string) string { return key + "_" + host }

func (o *outputFiles) put(key, host string, out *api.Output, now time.Time) error {
	name, content := outputName(key, host), record.Encode((*storedOutput)(out))
	release, err := o.disk.Claim(outputWriter, disk.Expendable, int64(len(content)))
	if err != nil {
		return err
	}
	defer release()

	o.mu.Lock()
	defer o.mu.Unlock()
	o.makeRoom(int64(len(content)), time.Time{}) // Run deletes by age
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return errs.DataFile("the output of commands in "+o.dir, err, "")
	}

	path := filepath.Join(o.dir, name)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) { // a repeated report
		return nil
	} else if err != nil {
		return errs.DataFile("the output of commands in "+o.dir, err, "")
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(path)
		return err
	}

	o.files = append(o.files, outputFile{name, int64(len(content)), now})
	o.bytes += int64(len(content))
	return nil
}

// makeRoom deletes the files that have outlived their commands, and older ones until size more bytes fit.
func (o *outputFiles) makeRoom(size int64, now time.Time) {
	for len(o.files) > 0 && (o.bytes+size > o.maxBytes || len(o.files) >= api.MaxResults || now.Sub(o.files[0].written) > api.KeepCommands) {
		o.removeOldest()
	}
}

func (o *outputFiles) removeOldest() (freed int64) {
	oldest := o.files[0]
	_ = os.Remove(filepath.Join(o.dir, oldest.name))
	o.files, o.bytes = o.files[1:], o.bytes-oldest.size
	return oldest.size
}

// Bytes implements disk.Store.
func (o *outputFiles) Bytes() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes
}

// Shrink implements disk.Store.
func (o *outputFiles) Shrink() (freed int64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.files) == 0 {
		return 0, false
	}
	return o.removeOldest(), true
}

func (o *outputFiles) get(key, host string) (*api.Output, error) {
	content, err := os.ReadFile(filepath.Join(o.dir, outputName(key, host)))
	if err != nil {
		return nil, err
	}
	out, err := record.Decode[storedOutput](content)
	return (*api.Output)(&out), err
}

// Run deletes old output files until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for s.Sleep(ctx, time.Hour) {
		s.outputs.mu.Lock()
		s.outputs.makeRoom(0, replica.RetentionTime(ctx, s.Replica, s.Clock.Now()))
		s.outputs.mu.Unlock()
	}
}
