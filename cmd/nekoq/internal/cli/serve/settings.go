package serve

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
)

// SettingsCommand returns "nekoq settings".
func SettingsCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{Use: "settings", Short: "Check, print and reload the settings of a server", Args: cobra.NoArgs, RunE: syntax.ShowHelp}

	var checkFlags Flags
	check := &cobra.Command{
		Use:     "check",
		Short:   "Validate the settings without starting a server",
		Example: "  nekoq settings check --config nekoq.toml",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkFlags.checkDirReadable(a.State, cmd); err != nil {
				return err
			}
			loaded, err := checkFlags.Load(a.State, cmd)
			if err != nil {
				return err
			}
			for _, w := range append(loaded.Warnings(), loaded.Misconfigured()...) {
				fmt.Fprintln(a.Stderr, "warning:", w)
			}
			return a.Print(map[string]any{"valid": true, "mode": loaded.Mode, "node_id": loaded.Node.ID}, func(*output.Table) {
				fmt.Fprintf(a.Stdout, "The configuration is valid: mode %s, node %s.\n", loaded.Mode, loaded.Node.ID)
			})
		},
	}
	checkFlags.Add(a.State, check)

	var printFlags Flags
	var origin bool
	show := &cobra.Command{
		Use:   "print",
		Short: "Print all settings with their descriptions, as TOML",
		Long: `Print all settings with their descriptions, as a loadable TOML file. Secrets are hidden. Any errors
follow on standard error.`,
		Example: "  nekoq settings print --origin",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			loaded, err := printFlags.Load(a.State, cmd)
			return cmp.Or(loaded.Print(a.Stdout, origin), err)
		},
	}
	printFlags.Add(a.State, show)
	show.Flags().BoolVar(&origin, "origin", false, "show where each value was set")

	cmd.AddCommand(check, show, a.settingsReload())
	return cmd
}
