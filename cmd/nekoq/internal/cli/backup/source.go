package backup

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// tool returns the machinery for backups. Its progress lines end with verb.
func (a *app) tool(verb string) *recovery.Tool {
	return a.Recovery(a.Stderr, a.progressPrinter(verb), a.Notef)
}

// sourceFlags opens the backups at a URL.
type sourceFlags struct{ key, cluster string }

func (f *sourceFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.key, "key", "", "file with the cluster keys: a copy of secrets/cluster.key; required for a URL")
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "ID of the cluster, if the URL has several that were not replaced, or to select a replaced one")
}

// readKeys reads a key file. It returns nil for "".
func (a *app) readKeys(file string) (*seal.Keyring, error) {
	if file == "" {
		return nil, nil
	}
	if _, err := seal.ParseKey(file); err == nil {
		return nil, errs.New(errs.InvalidArgument, "--key: pass the name of a file with the cluster key, not the key itself")
	}

	text, err := a.ReadTextFile("--key", file)
	if err != nil {
		return nil, err
	}
	keys, err := seal.Parse(string(text))
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "--key: %s is not a copy of secrets/cluster.key: %v", file, err)
	}
	return keys, nil
}

var errNoKey = errs.New(errs.InvalidArgument, "--key: backups at a URL are encrypted; pass a copy of the cluster's secrets/cluster.key")

func (a *app) withStore(url, keyFile string, fn func(objectstore.Store, *seal.Keyring) error) error {
	store, err := a.tool("").OpenStore(url)
	if err != nil {
		return err
	}
	defer store.Close()
	if keyFile == "" {
		return errNoKey
	}
	keys, err := a.readKeys(keyFile)
	if err != nil {
		return err
	}
	return fn(store, keys)
}

func (a *app) withRepo(ctx context.Context, url string, src *sourceFlags, fn func(*backuprepo.Repo) error) error {
	return a.withStore(url, src.key, func(store objectstore.Store, keys *seal.Keyring) error {
		repo, err := backuprepo.Find(ctx, store, src.cluster, keys)
		if err != nil {
			return err
		}
		return fn(repo)
	})
}

// rejectForFile rejects flags that apply only to a URL.
func rejectForFile(cmd *cobra.Command, file string, flags ...string) error {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			return errs.New(errs.InvalidArgument, "--%s needs a URL (s3://… or file:///…), but %q names a backup file", name, file)
		}
	}
	return nil
}

// momentFlags selects a past state.
type momentFlags struct {
	cmd            *cobra.Command
	at             string
	beforeRevision uint64
}

func (f *momentFlags) register(cmd *cobra.Command) {
	f.cmd = cmd
	cmd.Flags().StringVar(&f.at, "at", "", "moment, such as 2026-12-24T18:00:00Z, or 10m for ten minutes ago")
	cmd.Flags().Uint64Var(&f.beforeRevision, "before-revision", 0, "the moment just before this store revision, as the audit log shows it")
	cmd.MarkFlagsMutuallyExclusive("at", "before-revision")
}

// parse rejects an empty value, as of an unset variable, which would select the newest state.
func (f *momentFlags) parse() (m recovery.Moment, err error) {
	m.BeforeRevision = f.beforeRevision
	m.At, err = syntax.ParseTime("--at", f.at)
	switch {
	case err == nil && f.cmd.Flags().Changed("at") && m.At.IsZero():
		err = errs.Invalid("--at", f.at, "a time such as 2026-12-24T18:00:00Z")
	case f.cmd.Flags().Changed("before-revision") && m.BeforeRevision == 0:
		err = errs.Invalid("--before-revision", 0, "a store revision of 1 or more")
	}
	m.At = m.At.UTC()
	return m, err
}

// withStateAt calls fn with the state of a past moment, which it builds in a temporary file in scratch.
func (a *app) withStateAt(ctx context.Context, url string, src *sourceFlags, at *momentFlags, scratch string,
	fn func(past *state.View, keys *seal.Keyring, moment time.Time) error,
) error {
	moment, err := at.parse()
	if err != nil {
		return err
	}
	return a.withRepo(ctx, url, src, func(repo *backuprepo.Repo) error {
		return a.tool("read").WithStateAt(ctx, repo, moment, scratch, func(past *state.View, t time.Time) error { return fn(past, repo.Keys, t) })
	})
}
