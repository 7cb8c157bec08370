package invocation

import (
	"errors"
	"io/fs"
	"os"

	"nekoq/cmd/nekoq/internal/dirowner"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/services/errs"
)

// NodeFiles names the files by which a data directory shows that a server or a standby has run in it.
var NodeFiles = []string{"state.db", "standby.json"}

// NodeOwner returns the user who runs the node in a data directory, or false if the directory does not exist.
func NodeOwner(dir string) (dirowner.Owner, bool) {
	if systemd.Serves(dir) { // files of root's are a mistake there
		return dirowner.Of(dir)
	}
	return dirowner.Of(dir, NodeFiles...)
}

// EnterDataDir prepares a command for working in a data directory, which need not exist. Root continues as the
// node's user; see ActAs for inputs. Every command that uses a data directory without a server calls it first.
func (s *State) EnterDataDir(dir string, inputs ...string) error {
	owner, found := NodeOwner(dir)
	if !found {
		return nil
	}
	if err := s.ActAs(owner, inputs...); err != nil {
		return err
	}

	// Otherwise the command would take the node's files for missing.
	if _, err := os.Stat(dir + "/."); errors.Is(err, fs.ErrPermission) {
		return errs.DataFile("the data directory "+dir, err, "")
	}
	if owner.UID != 0 && owner.UID != os.Geteuid() && owner.Path != dir {
		s.Notef("warning: %[1]s belongs to user %[2]s, who may be unable to read the files that this command writes; run it with `sudo -u %[2]s`",
			owner.Path, owner.Name())
	}
	return nil
}

// ActAs makes root continue as another user until ResumeOwnUser. The command opens its other files before,
// or lists them in inputs. For a user other than root, ActAs does nothing.
func (s *State) ActAs(owner dirowner.Owner, inputs ...string) error {
	if os.Geteuid() != 0 || owner.UID == 0 {
		return nil
	}

	restore, err := owner.Become(inputs...)
	if errors.Is(err, dirowner.ErrUnsupported) {
		s.Notef("warning: the files that this command writes belong to root; give them to user %s with chown", owner.Name())
		return nil
	}
	if err != nil {
		return errs.New(errs.FailedPrecond, "%[1]s belongs to user %[2]s, and root cannot act as that user: %[3]v; run the command as %[2]s",
			owner.Path, owner.Name(), err).Wrap(err)
	}
	s.restoreUser = restore
	return nil
}

// ResumeOwnUser ends ActAs, so that the command can use the contexts of the user who has started it.
func (s *State) ResumeOwnUser() {
	if s.restoreUser == nil {
		return
	}
	if err := s.restoreUser(); err != nil {
		s.Notef("warning: cannot continue as root: %v", err)
	}
	s.restoreUser = nil
}
