package serve

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/reload"
	"nekoq/services/errs"
)

// settingsReload returns the ExecReload of the systemd unit.
func (a *app) settingsReload() *cobra.Command {
	return &cobra.Command{
		Use:   "reload PID",
		Short: "Reload the settings of a server on this machine, and wait for the outcome",
		Long: `Reload the settings of the server with this process ID, as SIGHUP does. The command fails if they are
invalid, and names the changed settings that need a restart. "systemctl reload nekoq" runs it.

On another system than Linux, the server gets SIGHUP instead. Then only its log has the outcome.`,
		Example: "  nekoq settings reload 4711",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			pid, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil || pid < 1 {
				return errs.Invalid("PID", args[0], "the process ID of a server")
			}

			restart, err := reload.Request(cmd.Context(), int(pid))
			if errors.Is(err, reload.ErrNotListening) {
				return a.sendHangup(int(pid))
			}
			return a.PrintResponse(err, map[string]any{"confirmed": true, "need_a_restart": restart}, func(*output.Table) {
				fmt.Fprintln(a.Stdout, "The settings were reloaded.")
				if len(restart) > 0 {
					fmt.Fprintf(a.Stdout, "These changes need a restart: %s.\n", strings.Join(restart, ", "))
				}
			})
		},
	}
}

func (a *app) sendHangup(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
		return errs.New(errs.FailedPrecond, "cannot signal process %d: %v; pass the ID of a running server, as its user or as root", pid, err).Wrap(err)
	}
	return a.Print(map[string]any{"confirmed": false}, func(*output.Table) {
		fmt.Fprintf(a.Stdout, "Process %d does not confirm reloads, and got SIGHUP. Its log has the outcome.\n", pid)
	})
}
