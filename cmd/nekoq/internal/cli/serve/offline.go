package serve

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/configs"
	"nekoq/services/errs"
)

const dataDirKey = "node.data_dir"

// EnterNode is Load for a command that works in the data directory of an existing node. It falls back to the
// directory of the systemd service, and calls EnterDataDir.
func (f *Flags) EnterNode(a *invocation.State, cmd *cobra.Command) (*configs.Loaded, error) {
	src := f.source(a, cmd)
	dir := f.dataDir(a, cmd)
	if f.selectsNoDir(a, cmd) && fallsBackToService(a) {
		dir = systemd.DataDir
	}
	if systemd.Serves(dir) {
		src = withServiceSettings(a, src)
	}
	if src.File == "" {
		src.File = invocation.SettingsFile(dir)
	}

	// A directory that cannot be entered explains the errors of the settings, so it comes first.
	loaded, loadErr := configs.Load(src)
	if err := a.EnterDataDir(loaded.Node.DataDir); err != nil {
		return nil, err
	}
	return loaded, loadErr
}

func (f *Flags) selectsNoDir(a *invocation.State, cmd *cobra.Command) bool {
	loaded, _ := configs.Load(f.source(a, cmd)) // the caller reports the errors
	return f.file == "" && loaded.Origin(dataDirKey) == "default"
}

// withServiceSettings adds what the systemd unit passes to the server. The command's own settings take precedence.
func withServiceSettings(a *invocation.State, src configs.Source) configs.Source {
	variables, err := systemd.ReadEnvironment(systemd.EnvironmentFile)
	switch {
	case errors.Is(err, fs.ErrPermission):
		a.Notef("note: only root can read %s; if that has settings of this node, run the command with sudo", systemd.EnvironmentFile)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		a.Notef("warning: the settings in the environment of the service are ignored: %v", err)
	}

	exportMissing(variables)
	src.File = cmp.Or(src.File, os.Getenv("NEKOQ_CONFIG"))
	src.Environ = slices.Concat(variables, src.Environ)
	src.Flags = slices.Insert(src.Flags, 0, configs.Flag{Name: "nekoq.service", Key: dataDirKey, Value: systemd.DataDir})
	return src
}

// exportMissing sets the variables that the process lacks. They may have the credentials for backup.url.
func exportMissing(variables []string) {
	for _, variable := range slices.Backward(variables) { // the last assignment applies
		name, value, _ := strings.Cut(variable, "=")
		if _, isSet := os.LookupEnv(name); !isSet {
			_ = os.Setenv(name, value) // systemd also skips an invalid name
		}
	}
}

// fallsBackToService reports whether a command that is given no directory uses that of the systemd service,
// and tells the user if so.
func fallsBackToService(a *invocation.State) bool {
	if _, err := os.Stat(a.DataDir()); err == nil || !systemd.IsInstalled() {
		return false
	}
	a.Notef("using %s, the data directory of nekoq.service", systemd.DataDir)
	return true
}

// DirFlags are the flags of a command that needs a node's data directory, but no other setting.
type DirFlags struct{ dir, file string }

// Add registers the flags on cmd. what describes the directory.
func (f *DirFlags) Add(cmd *cobra.Command, what string) {
	cmd.Flags().StringVar(&f.dir, "data-dir", "", what+DirDefault)
	cmd.Flags().StringVarP(&f.file, "config", "c", "", "TOML `FILE` whose node.data_dir names the data directory (env NEKOQ_CONFIG)")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagFilename("config", "toml")
}

// DirDefault ends the description of a flag that FindDir completes.
const DirDefault = " (default: that of nekoq serve, or else that of the systemd service)"

// IsGiven reports whether one of the flags selects the directory.
func (f *DirFlags) IsGiven(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("data-dir") || cmd.Flags().Changed("config")
}

// Find returns the data directory.
func (f *DirFlags) Find(a *invocation.State, cmd *cobra.Command) (string, error) {
	if !cmd.Flags().Changed("data-dir") {
		return FindDir(a, f.file, nil /* set */)
	}
	if f.dir == "" { // usually an unset shell variable
		return "", errs.Invalid("--data-dir", "", "a directory")
	}
	return f.dir, nil
}

// FindDir returns the data directory that "nekoq serve" would use with these values of --config and --set. If nothing
// selects one and the default does not exist, it returns that of the systemd service.
func FindDir(a *invocation.State, file string, set []string) (string, error) {
	dir, isSelected, err := SelectedDir(a, file, set)
	if err == nil && !isSelected && fallsBackToService(a) {
		return systemd.DataDir, nil
	}
	return dir, err
}

// SelectedDir is FindDir without the systemd service. It tolerates errors in other settings, so that they do not
// stand in the way of a recovery.
func SelectedDir(a *invocation.State, file string, set []string) (dir string, isSelected bool, err error) {
	src := configs.Source{Environ: a.Environ, Set: set}
	loaded, err := configs.Load(src)
	if loaded.Origin(dataDirKey) == "default" {
		src.File = cmp.Or(file, a.Getenv("NEKOQ_CONFIG", ""), invocation.SettingsFile(a.DataDir()))
		loaded, err = configs.Load(src)
	}

	problems, _ := errors.AsType[configs.Problems](err)
	for _, problem := range problems {
		if problem.Key == "" { // a whole file or assignment is unusable
			return "", false, configs.Problems{problem}
		}
	}
	if loaded.Node.DataDir == "" {
		return "", false, errs.New(errs.InvalidArgument, "%s is empty (%s), so there is no data directory; pass one with --data-dir",
			dataDirKey, loaded.Origin(dataDirKey))
	}
	return loaded.Node.DataDir, src.File != "" || loaded.Origin(dataDirKey) != "default", nil
}

// CheckHasNode fails unless dir holds a node, which has run or is ready to.
func CheckHasNode(dir string) error {
	for _, name := range []string{"state.db", configs.FileName} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return nil
		}
	}
	return errs.New(errs.NotFound, "%s is not a node's data directory; pass the node's --data-dir or --config", dir)
}

// warnOfRootInServiceDir warns before root's server leaves files that the systemd service cannot read.
func (a *app) warnOfRootInServiceDir(dir string) {
	owner, found := invocation.NodeOwner(dir)
	if found && owner.UID != 0 && os.Geteuid() == 0 && systemd.Serves(dir) {
		a.Notef("warning: the server runs as root, so nekoq.service will be unable to read its new files; "+
			"run it with `sudo -u %[1]s`, or afterwards run `chown -R %[1]s: %[2]s`", owner.Name(), systemd.DataDir)
	}
}
