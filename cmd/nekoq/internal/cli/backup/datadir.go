package backup

import (
	"net/url"
	"os"
	"path/filepath"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/services/errs"
)

// storeFiles returns the local files that reading from a store needs: its directory, or the options that name a file.
func storeFiles(storeURL string) []string {
	u, err := url.Parse(storeURL)
	switch {
	case err != nil:
		return nil // opening the store reports it
	case u.Scheme == "file":
		return []string{u.Path}
	default:
		return []string{u.Query().Get("credentials_file"), u.Query().Get("ca_file")}
	}
}

// enterForDrill is EnterDataDir for a drill, whose copy belongs to the user of the standby.
func (a *app) enterForDrill(standbyDir, into string) error {
	owner, found := invocation.NodeOwner(standbyDir)
	if found && owner.UID != 0 && os.Geteuid() == 0 {
		if err := owner.Mkdir(into); err != nil {
			return errs.FileIn("--drill-dir", "the directory for the copy "+into, err, "")
		}
	}

	absolute, err := filepath.Abs(into)
	if err != nil {
		return err
	}
	return a.EnterDataDir(standbyDir, filepath.Dir(absolute))
}
