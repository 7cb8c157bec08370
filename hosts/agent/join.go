package agent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"nekoq/hosts/agent/internal/journal"
	"nekoq/hosts/agent/internal/machine"
	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

// JoinOptions configure Join.
type JoinOptions struct {
	Options
	// Token comes from `nekoq host invite`.
	Token string
	// Name of the host. It defaults to the host name of the machine.
	Name string
	// AllowApps has the patterns for a first agent.toml, which lets those apps run as the current user.
	AllowApps []string
	// Force replaces the key of a host that was enrolled before, such as a removed or cloned one.
	Force bool
}

// Join enrols this machine, stores its key in the directory and returns its name. After a failure it
// can be repeated with the same token.
func Join(ctx context.Context, o JoinOptions) (name string, err error) {
	token, err := pki.ParseHostToken(o.Token)
	if err != nil {
		return "", errs.New(errs.InvalidArgument, "%v", err).Wrap(err)
	}
	hostname, _ := os.Hostname() // an empty one is rejected below
	name = cmp.Or(o.Name, strings.ToLower(hostname))
	if err := api.CheckName("--name", name); err != nil {
		return "", err
	}

	// Apps that run as other users must reach their files below the directory.
	if err := os.MkdirAll(o.Dir, 0o711); err != nil {
		return "", errs.FileIn("--dir", o.Dir, err, "choose another directory with --dir")
	}
	lock, err := lockDir(o.Dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if old, err := loadIdentity(o.Dir); err == nil && !o.Force {
		return "", errs.New(errs.AlreadyExists,
			"%s belongs to the enrolled host %q; start it with `nekoq agent`, or replace its key with --force", o.Dir, old.Host)
	}

	if err := o.writeInitialPolicy(); err != nil {
		return "", err
	}
	rules, err := o.loadPolicy()
	if err != nil {
		return "", err
	}
	hardware, err := machine.Hardware(rules.MachineIDFile)
	if err != nil {
		return "", err
	}
	secret, err := joiningSecret(o.Dir, name, hardware)
	if err != nil {
		return "", err
	}

	id := identity{Address: machine.LocalAddress(ctx, token.Addresses)}
	request := api.EnrolRequest{
		HostRequest: api.HostRequest{Host: name},
		Hardware:    hardware,
		Facts:       machine.Facts(cmp.Or(rules.Address, id.Address), o.Version),
	}
	if id.Credentials, err = enrol.Join(ctx, o.Token, secret, request); err != nil {
		return "", err
	}
	if err := createJournal(filepath.Join(o.Dir, journalDir)); err != nil {
		return "", err
	}
	if err := id.save(o.Dir); err != nil {
		return "", err
	}
	return name, os.Remove(filepath.Join(o.Dir, joiningFile))
}

// createJournal records that a new host has begun no task, so that it runs those that await its first start.
func createJournal(dir string) error {
	j, err := journal.Open(dir)
	if err == nil {
		err = j.MarkComplete(nil)
	}
	if err != nil {
		return errs.FileIn("--dir", dir, err, "make the directory writable")
	}
	return nil
}

// joiningSecret stores a new secret before the cluster hears of it, or returns that of an unfinished
// attempt, which the cluster may have accepted.
func joiningSecret(dir, host, hardware string) (string, error) {
	var key api.HostKey
	path := filepath.Join(dir, joiningFile)
	if datafile.LoadJSON(path, &key) == nil && key.Host == host && key.Hardware == hardware {
		return key.Secret, nil
	}

	key = api.HostKey{Host: host, Hardware: hardware, Secret: enrol.NewSecret()}
	if err := datafile.SaveJSON(path, key); err != nil {
		return "", errs.FileIn("--dir", path, err, "make the directory writable")
	}
	return key.Secret, nil
}

// writeInitialPolicy honours AllowApps. It never overwrites a file.
func (o *JoinOptions) writeInitialPolicy() error {
	if len(o.AllowApps) == 0 {
		return nil
	}
	text, err := policy.Initial(o.AllowApps)
	if err != nil {
		return err
	}

	path := o.configPath()
	existing, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = datafile.Replace(path, text)
	case err == nil && !bytes.Equal(existing, text):
		return errs.New(errs.AlreadyExists, "%s exists already; leave out --allow-apps, and edit [apps] in that file", path)
	}
	if err != nil {
		return errs.FileIn("--dir or --config", path, err, "choose another file with --config")
	}
	return nil
}
