package agent

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/hosts/agent"
	"nekoq/services/errs"
)

const unitFormat = `[Unit]
Description=NekoQ agent
Wants=network-online.target
# Units stop in the reverse order. An agent that is not root learns of a shutdown through D-Bus.
After=network-online.target dbus.service

[Service]
Type=notify
%sExecStart=%s
LimitNOFILE=65536

# A restart does not fix invalid settings. Their usual exit code is 2, but so is that of a crash.
Restart=always
RestartSec=2s
Environment=NEKOQ_INVALID_EXIT_CODE=78
RestartPreventExitStatus=78

# Apps outlive the agent, so that it can be restarted and upgraded without disturbing them. It stops them
# only when the machine shuts down.
KillMode=process
OOMPolicy=continue
# The agent gives each app a cgroup.
Delegate=yes

[Install]
WantedBy=multi-user.target
`

func (a *app) unit() *cobra.Command {
	return &cobra.Command{
		Use: "unit", Short: "Print a systemd unit for the agent", Args: cobra.NoArgs,
		Long: `Print a systemd unit that runs this binary as the current user, with the current --dir and --config.
To upgrade the agent, replace the binary and restart the unit; apps keep running.`,
		Example: "  nekoq agent unit > /etc/systemd/system/nekoq-agent.service\n  systemctl enable --now nekoq-agent",
		RunE: func(*cobra.Command, []string) error {
			opts, err := a.options()
			if err != nil {
				return err
			}
			binary, err := os.Executable()
			if err != nil {
				return err
			}

			if err := agent.CheckEnrolled(opts.Dir); err != nil {
				fmt.Fprintln(a.Stderr, "warning:", errs.From(err).Message)
			}

			command := quoteForSystemd(binary) + " agent --dir " + quoteForSystemd(opts.Dir)
			if opts.Config != "" {
				command += " --config " + quoteForSystemd(opts.Config)
			}
			var user string
			if os.Geteuid() != 0 {
				user = fmt.Sprintf("User=%d\n", os.Geteuid())
			}

			unit := fmt.Sprintf(unitFormat, user, command)
			return a.PrintJSONOrText(map[string]string{"unit": unit}, unit)
		},
	}
}

// quoteForSystemd escapes a path so that systemd treats it as one literal argument.
func quoteForSystemd(path string) string {
	path = strings.NewReplacer("%", "%%", "$", "$$").Replace(path)
	if quoted := strconv.Quote(path); quoted != `"`+path+`"` || strings.ContainsAny(path, " '") {
		return quoted
	}
	return path
}
