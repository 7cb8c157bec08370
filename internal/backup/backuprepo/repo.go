// Package backuprepo defines how the backups of a cluster are laid out in an object store.
//
//	CLUSTER/base/INDEX-TIME-REVISION       a full backup: a backup file without the content of packages
//	CLUSTER/log/…/…/LAST-TIME-FIRST-BYTES  a segment: the applied log entries from FIRST to LAST
//	CLUSTER/packages/HASH                  the package of an app
//	CLUSTER/forks/AFTER-TIME-LAST          marks indexes at which a copy of a server has uploaded too
//	CLUSTER/promoted                       exists once a standby has taken over
//
// Segments are ordered by their last index, so that listing after an index finds all that follows it, even
// where the segments of two leaders overlap. Its leading digits are directories, which keeps each one small.
//
// Every object is an age file. Its file key is encrypted with the cluster key and bound to the object's
// name, so an object that was altered, renamed or copied from another cluster does not open.
package backuprepo

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"filippo.io/age"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Repo is the part of a store that belongs to one cluster. It is safe for concurrent use.
type Repo struct {
	Store   objectstore.Store
	Cluster string
	Keys    *seal.Keyring
	// UsedKeys may be nil. It receives the keys of the objects that are read.
	UsedKeys *KeyIDs
	// Others has the IDs of the replaced and outdated clusters that Find has passed over.
	Others []string
	// Pending has the IDs of the clusters that Find has passed over because they have no full backup yet.
	Pending []string
}

// CheckPresent returns an error unless the store has a full backup of the cluster. Without one, as in a directory
// that is not mounted, it is not the store that the other site sees.
func (r *Repo) CheckPresent(ctx context.Context) error { return r.CheckPresentAt(ctx, time.Time{}) }

// CheckPresentAt is CheckPresent for the store in which a marker was seen at a time, unless that is zero. Later
// backups prove nothing, since a leader also uploads into a directory that is not mounted.
func (r *Repo) CheckPresentAt(ctx context.Context, seenAt time.Time) error {
	switch bases, _, err := r.Bases(ctx); {
	case err != nil:
		return err
	case len(bases) == 0:
		return r.ErrNoBase()
	case !seenAt.IsZero() && bases[0].Time.After(seenAt):
		return errs.New(errs.NotFound, "the URL has no full backup of cluster %s from before the promotion of its standby, at %s; check the mount",
			r.Cluster, FormatTime(seenAt))
	}
	return nil
}

// ErrNoBase returns the error for a store without a full backup of the cluster.
func (r *Repo) ErrNoBase() error {
	return errs.New(errs.NotFound, "the URL has no full backup of cluster %s", r.Cluster)
}

// Path returns the name of an object in the store.
func (r *Repo) Path(name string) string { return r.Cluster + "/" + name }

// Stream stores what write produces, which is about size bytes.
func (r *Repo) Stream(ctx context.Context, name string, size int64, write func(io.Writer) error) error {
	in, out := io.Pipe()
	stored := make(chan error)
	go func() {
		err := r.Store.Put(ctx, r.Path(name), in, size)
		in.CloseWithError(err)
		stored <- err
	}()

	err := r.encrypt(name, out, write)
	if err != nil {
		out.CloseWithError(errs.From(err)) // a store could take a bare io.ErrUnexpectedEOF for the end
		<-stored
		return err
	}
	_ = out.Close()
	return <-stored
}

func (r *Repo) encrypt(name string, out io.Writer, write func(io.Writer) error) error {
	w, err := age.Encrypt(out, r.keyOf(name))
	if err != nil {
		return err
	}
	if err := write(w); err != nil {
		return err
	}
	return w.Close()
}

// Read passes the content of an object to read. Its errors name the object.
func (r *Repo) Read(ctx context.Context, name string, read func(io.Reader) error) error {
	stored, err := r.Store.Get(ctx, r.Path(name))
	if err != nil {
		return err
	}
	defer func() { _ = stored.Close() }()

	content := &authenticated{ctx: ctx}
	content.plain, content.err = age.Decrypt(stored, r.keyOf(name))
	if content.err == nil {
		err = read(content)
	}

	switch known, ok := errors.AsType[*errs.Error](content.err); {
	case ok:
		return known
	case content.err != nil:
		return errs.New(errs.Corrupt, "object %s is damaged or truncated, or is no part of a backup", r.Path(name))
	case errs.Has(err, errs.Corrupt):
		return errs.New(errs.Corrupt, "object %s: %s", r.Path(name), errs.From(err).Message)
	}
	return err
}

// authenticated remembers why decryption failed, which the readers above it may reword.
type authenticated struct {
	ctx   context.Context
	plain io.Reader
	err   error
}

func (a *authenticated) Read(p []byte) (int, error) {
	n, err := a.plain.Read(p)
	if a.ctx.Err() != nil {
		err = errs.From(a.ctx.Err())
	}
	if err != nil && err != io.EOF {
		a.err = err
	}
	return n, err
}

// Check reads a whole object, which proves that it is intact.
func (r *Repo) Check(ctx context.Context, name string) error {
	return r.Read(ctx, name, func(content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}

// clusterKey is the age.Recipient and age.Identity of one object.
type clusterKey struct {
	keys   *seal.Keyring
	object string
	used   *KeyIDs
}

func (r *Repo) keyOf(name string) clusterKey {
	return clusterKey{keys: r.Keys, object: r.Path(name), used: r.UsedKeys}
}

const stanzaType = "nekoq-cluster-key"

func (k clusterKey) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	keys := k.keys.Keys()
	if len(keys) == 0 {
		return nil, errs.New(errs.FailedPrecond, "backups to backup.url are encrypted, but this cluster has no cluster key: "+
			"give all nodes the same key (secrets.key_file), or secure the cluster with `nekoq cluster secure`")
	}
	active := keys[len(keys)-1]
	body, err := seal.NewKeyring(active).Seal("backup/"+k.object, fileKey)
	return []*age.Stanza{{Type: stanzaType, Args: []string{active.ID()}, Body: body}}, err
}

func (k clusterKey) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 1 || stanzas[0].Type != stanzaType || len(stanzas[0].Args) != 1 {
		return nil, age.ErrIncorrectIdentity
	}
	fileKey, err := k.keys.Open("backup/"+k.object, stanzas[0].Body)
	switch {
	case errors.Is(err, seal.ErrNoKey):
		return nil, errs.New(errs.FailedPrecond, "object %s is encrypted with cluster key %.8s, which the key file lacks: "+
			"use the current secrets/cluster.key of that cluster", k.object, stanzas[0].Args[0])
	case err != nil:
		return nil, errs.New(errs.Corrupt, "object %s is damaged, was renamed, or belongs to another cluster", k.object)
	}
	k.used.Add(stanzas[0].Args[0])
	return fileKey, nil
}

// put encrypts content and stores it. It reuses the memory of scratch.
func (r *Repo) put(ctx context.Context, name string, content, scratch []byte) error {
	object := bytes.NewBuffer(scratch[:0])
	err := r.encrypt(name, object, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
	if err != nil {
		return err
	}
	return r.Store.Put(ctx, r.Path(name), bytes.NewReader(object.Bytes()), int64(object.Len()))
}
