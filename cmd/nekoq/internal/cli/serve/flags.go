package serve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

// Flags are the flags of every command that loads a configuration.
type Flags struct {
	file           string
	set            []string
	shortcutValues [3]string
	insecure       bool
}

// shortcuts lists the flags that abbreviate --set for one setting. Flags.shortcutValues has the same order.
var shortcuts = [3]struct{ flag, key, usage string }{
	{"data-dir", "node.data_dir", "data `DIRECTORY` of the node (setting node.data_dir)"},
	{"mode", "mode", "server `MODE`: localswitch or cluster (setting mode)"},
	{"node-id", "node.id", "unique `ID` of this node (setting node.id)"},
}

// Add registers the flags and their shell completions on cmd.
func (f *Flags) Add(a *invocation.State, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVarP(&f.file, "config", "c", a.Getenv("NEKOQ_CONFIG", ""),
		"TOML `FILE` with the settings; defaults to nekoq.toml in the data directory (env NEKOQ_CONFIG)")
	flags.StringArrayVar(&f.set, "set", nil, "`SETTING` as key=value, which overrides the file and the environment; can be repeated")
	for i, s := range shortcuts {
		flags.StringVar(&f.shortcutValues[i], s.flag, "", s.usage)
	}
	flags.BoolVar(&f.insecure, "insecure", false, "run a cluster node without certificates, for tests only (setting insecure)")
	_ = cmd.MarkFlagFilename("config", "toml")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions(
		[]string{configs.ModeLocalSwitch, configs.ModeCluster}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("set", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		keys := configs.Keys()
		for i := range keys {
			keys[i] += "="
		}
		return keys, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	})
}

// Load loads the settings from the file, the environment and the flags. Without --config, it looks for
// the file in the data directory.
func (f *Flags) Load(a *invocation.State, cmd *cobra.Command) (*configs.Loaded, error) {
	src := f.source(a, cmd)
	if src.File == "" {
		src.File = invocation.SettingsFile(f.dataDir(a, cmd))
	}
	return configs.Load(src)
}

// checkDirReadable fails if Load would look for the file in a directory that this user cannot enter, and so miss it.
func (f *Flags) checkDirReadable(a *invocation.State, cmd *cobra.Command) error {
	dir := f.dataDir(a, cmd)
	if f.file != "" || dir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, configs.FileName)); errors.Is(err, fs.ErrPermission) {
		return errs.DataFile("the data directory "+dir, err, "")
	}
	return nil
}

// source returns the settings that the flags and the environment give.
func (f *Flags) source(a *invocation.State, cmd *cobra.Command) configs.Source {
	src := configs.Source{File: f.file, Environ: a.Environ, Set: f.set, Memory: memory.Detect()}
	for i, s := range shortcuts {
		if cmd.Flags().Changed(s.flag) {
			src.Flags = append(src.Flags, configs.Flag{Name: "--" + s.flag, Key: s.key, Value: f.shortcutValues[i]})
		}
	}
	if cmd.Flags().Changed("insecure") {
		src.Flags = append(src.Flags, configs.Flag{Name: "--insecure", Key: "insecure", Value: fmt.Sprint(f.insecure)})
	}
	return src
}

// dataDir returns the data directory selected by the flags and the environment. "nekoq cluster init" and
// "nekoq cluster join" store the node's settings there.
func (f *Flags) dataDir(a *invocation.State, cmd *cobra.Command) string {
	dir := a.DataDir()
	for _, s := range f.set {
		if value, ok := strings.CutPrefix(s, "node.data_dir="); ok {
			dir = value
		}
	}
	if cmd.Flags().Changed("data-dir") {
		dir = f.shortcutValues[0]
	}
	return dir
}
