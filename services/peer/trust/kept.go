package trust

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// keptFile holds the storedTrust of a restored cluster, until a Founder takes its CAs.
const keptFile = "kept-ca.json"

// KeepAuthorities makes the next cluster that is founded in dataDir use the CAs of the state r, so that clients
// need no new files. It reports whether r has any. The directory's key file must have keys by then.
// The original's nodes stay out, because their certificates name another cluster ID.
func KeepAuthorities(r state.Reader, dataDir string, keys *seal.Keyring) (kept bool, err error) {
	old, err := table.Read(r)
	if err != nil || len(old.Trust.Authorities) == 0 {
		return false, err
	}
	if _, err := inheritTrust(old.Trust, old.ClusterID, old.ClusterID, keys); err != nil {
		return false, err
	}

	dir := filepath.Join(dataDir, Folder)
	stored := storedTrust{ClusterID: old.ClusterID, Trust: record.Encode(&old.Trust)}
	if err := errors.Join(os.MkdirAll(dir, 0o700), datafile.SaveJSON(filepath.Join(dir, keptFile), stored)); err != nil {
		return false, errs.DataFile(filepath.Join(dir, keptFile), err, "")
	}
	return true, nil
}

func (f *Founder) keptPath() string { return filepath.Join(f.DataDir, Folder, keptFile) }

// authorities returns the CAs of a new cluster: those that a restore has kept, or else a single one.
func (f *Founder) authorities(cluster string, keys *seal.Keyring) (t table.Trust, kept bool, err error) {
	var stored storedTrust
	err = datafile.LoadJSON(f.keptPath(), &stored)
	if errors.Is(err, fs.ErrNotExist) {
		authority, pin, err := NewAuthority(cluster, f.Authority, keys, f.Now)
		return table.Trust{Authorities: []table.Authority{authority}, Signer: pin}, false, err
	}

	if err == nil {
		t, err = record.Decode[table.Trust](stored.Trust)
	}
	if err != nil {
		return t, false, errs.DataFile(f.keptPath(), err, "restore again, or delete it to get a new CA")
	}
	t, err = inheritTrust(t, stored.ClusterID, cluster, keys)
	return t, true, err
}

// inheritTrust returns the CAs of the cluster from, with their keys encrypted for the cluster to. A rotation
// of the CA continues there.
func inheritTrust(old table.Trust, from, to string, keys *seal.Keyring) (table.Trust, error) {
	t := table.Trust{Signer: old.Signer, KeepOld: old.KeepOld, Identities: old.Identities}
	for _, a := range old.Authorities {
		if !a.IsOutside() {
			key, err := keys.Open(caKeyPurpose(from), a.Key)
			if err != nil {
				return t, errs.New(errs.FailedPrecond, "the CA of cluster %s cannot be kept, because its key cannot be decrypted: %v; "+
					"use that cluster's %s, with the key %s and all earlier ones", from, err, seal.FileName, old.Key).Wrap(err)
			}
			if a.Key, err = keys.Seal(caKeyPurpose(to), key); err != nil {
				return t, err
			}
		}
		t.Authorities = append(t.Authorities, a)
	}
	return t, nil
}
