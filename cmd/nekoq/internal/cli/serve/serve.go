// Package serve implements "nekoq serve", "nekoq settings" and "nekoq components".
package serve

import (
	"os"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	"nekoq/services/errs"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq serve".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var f Flags
	var demo bool
	var manifests []string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `Run a server. Without arguments, it runs LocalSwitch: a single process with all services, reachable
only from this machine. After "nekoq cluster init" or "nekoq cluster join", it runs a node of that
cluster, with the settings in the data directory.

SIGTERM or SIGINT shuts it down gracefully, and a second signal stops it immediately. SIGHUP reloads
the settings and logs the changes that need a restart.

With --demo, a small shop runs on a temporary LocalSwitch and fills the portal. The demo uses no
existing data directory, and deletes its own when it stops, which it also does on SIGHUP. The shop
has no credentials, so it stands still while authentication is enabled.`,
		Example: `  nekoq serve
  nekoq serve --demo
  nekoq serve --data-dir "" --apply shop.yaml
  nekoq serve --data-dir "" --set http.listen=127.0.0.1:8080
  nekoq serve --insecure --config configs/samples/n1.toml      # a node of a test cluster`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if demo {
				return a.serveDemo(cmd, &f)
			}

			loaded, err := f.Load(a.State, cmd)
			if err != nil {
				return err
			}
			a.warnOfRootInServiceDir(loaded.Node.DataDir)

			reload := func() (*configs.Loaded, error) {
				// This function reloads the settings. A pipe can be read only once: a second read would
				// block forever, or return nothing and so reset the settings to their defaults.
				if file, err := os.Stat(f.file); err == nil && !file.Mode().IsRegular() {
					return nil, errs.New(errs.InvalidArgument,
						"configuration file %s is not a regular file and cannot be read again; restart the server to change its settings", f.file)
				}
				return f.Load(a.State, cmd)
			}
			if len(manifests) == 0 {
				return a.Serve(cmd.Context(), loaded, reload, nil /* prepare */)
			}

			prepare, err := a.prepareApply(&loaded.Config, manifests)
			if err != nil {
				return err
			}
			return a.Serve(cmd.Context(), loaded, reload, prepare)
		},
	}
	f.Add(a.State, cmd)
	cmd.Flags().BoolVar(&demo, "demo", false, "run a small shop on a temporary LocalSwitch, to explore the portal and the CLI")
	cmd.Flags().StringArrayVar(&manifests, "apply", nil, "apply a manifest `FILE` or directory before LocalSwitch becomes ready (repeatable)")
	cmd.MarkFlagsMutuallyExclusive("demo", "apply")
	return cmd
}
