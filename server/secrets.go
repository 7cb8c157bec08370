package server

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"nekoq/configs"
	"nekoq/services/console"
	"nekoq/services/reseal"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// resealService seals secrets with the newest cluster key after a change.
var resealService = service{
	name:     "reseal",
	register: func(reg *state.Registry, _ parts) { reseal.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		loop := reseal.New(reseal.Deps{Replica: a.replica, Keys: a.keys, Sources: a.sealedSources, Logger: a.log})
		return running{instance: loop, rules: []console.Rule{{Code: codeKeyMissing, Judge: a.judgeKeys}}}, nil
	},
}

const codeKeyMissing = "cluster_key_missing"

func (a *App) judgeKeys(context.Context) []console.Notice {
	missing := Find[*reseal.Loop](a).MissingKey()
	if missing == nil {
		return nil
	}
	return []console.Notice{{
		Code: codeKeyMissing, Severity: console.Bad, Subject: a.cfg.Node.ID, Link: "/portal/cluster",
		Text:   "Secrets cannot be decrypted: " + missing.Message,
		Remedy: "After a restore, install the old cluster's key on every node. If the key is lost, delete and recreate the secrets that it encrypted",
	}}
}

func (a *App) sealedSources() []reseal.Source {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.sealed)
}

// startSecrets reads the cluster keys, which seal what must not lie readable. Others get the ring
// by Find[*seal.Keyring], or as a.keys. A LocalSwitch makes a key at its first start; a
// cluster gets one when it is made, and seals nothing without.
func (a *App) startSecrets(ctx context.Context) (err error) {
	if a.keys, err = a.cfg.Secrets.Open(ctx, a.secretsFolder(), !a.cluster()); err != nil {
		return err
	}
	a.protectKeyFile()
	a.provide(a.keys)
	a.access.UseKeys(a.keys)
	return nil
}

// protectKeyFile closes a cluster key that was copied into the data folder to other users. A link is
// left alone: its file belongs to somebody else.
func (a *App) protectKeyFile() {
	if a.temporary {
		return
	}
	path := filepath.Join(a.secretsFolder(), seal.FileName)
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 == 0 {
		return
	}

	if err := os.Chmod(path, 0o600); err != nil {
		a.log.Warn("the cluster key file is accessible to other users; set its mode to 0600", "file", path, "error", err)
		return
	}
	a.log.Warn("the cluster key file was accessible to other users; changed its mode to 0600", "file", path)
}

// secretsFolder is where a node keeps what nobody else may read; "" where nothing is kept.
func (a *App) secretsFolder() string {
	if a.temporary {
		return ""
	}
	return filepath.Join(a.dataDir, "secrets")
}

// refreshKeys takes over keys that were added in the setting, the file or the command.
func (a *App) refreshKeys(cfg *configs.Config) {
	if a.keys == nil {
		return // not started yet
	}
	if err := a.keys.Refresh(context.Background(), cfg.Secrets, a.secretsFolder(), a.cluster() && !a.insecure()); err != nil {
		a.log.Error("failed to reload the cluster keys; keeping the loaded ones", "error", err)
	}
}
