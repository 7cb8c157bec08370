package agent

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/enrol"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// ConfigFile is the default name of the agent's settings in its directory.
const ConfigFile = "agent.toml"

// IdentityFile is the name of the file with the host's key.
const IdentityFile = "host.json"

// The other entries of the directory.
const (
	joiningFile  = "joining.json"
	lockFile     = "agent.lock"
	journalDir   = "journal"
	discoveryDir = "discovery" // instances that the sidecar uses while the cluster is down
)

// identity is what enrolment leaves on the host.
type identity struct {
	enrol.Credentials
	// Address is the local address at enrolment, for a start without a route to the cluster.
	Address string `json:"address"`
}

func loadIdentity(dir string) (id identity, err error) {
	path := filepath.Join(dir, IdentityFile)
	switch err := datafile.LoadJSON(path, &id); {
	case errors.Is(err, fs.ErrNotExist):
		return id, errs.New(errs.FailedPrecond,
			"this host is not enrolled (%s has no key); run `nekoq agent join TOKEN` with a token from `nekoq host invite`", dir)
	case err != nil:
		return id, errs.FileIn("--dir", path, err, "enrol the host again with `nekoq agent join --force`")
	}
	return id, nil
}

// CheckEnrolled returns an error unless dir has the key of a host.
func CheckEnrolled(dir string) error {
	_, err := loadIdentity(dir)
	return err
}

func (id *identity) save(dir string) error {
	path := filepath.Join(dir, IdentityFile)
	if err := datafile.SaveJSON(path, id); err != nil {
		return errs.FileIn("--dir", path, err, "make the directory writable")
	}
	return nil
}

// lockDir keeps a second agent out of a directory until the file is closed.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.FileIn("--dir", dir, err, "run the agent as the owner of the directory, or choose another with --dir")
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, errs.New(errs.Conflict, "another agent is using %s; stop it first, or choose another directory with --dir", dir)
		}
		return nil, errs.FileIn("--dir", f.Name(), err, "use a directory on a local file system")
	}
	return f, nil
}

// loadPolicy reads the settings. Only the default file may be missing, and then nothing is allowed.
func (o *Options) loadPolicy() (*policy.Policy, error) {
	p, err := policy.Load(o.configPath())
	if errors.Is(err, fs.ErrNotExist) && o.Config == "" {
		return policy.Default(), nil
	}
	return p, err
}

func (o *Options) configPath() string {
	return cmp.Or(o.Config, filepath.Join(o.Dir, ConfigFile))
}
